// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/condition"
	"tandem/internal/host/control"
)

// tieRules find what follows from a primary's tie-breaker.
func (y Survey) tieRules(i *client.VMInfo, f Facts) []condition.Finding {
	if y.snapshot == nil || !y.snapshot.Claims[i.Name].Reserved {
		return nil
	}
	switch holder := y.snapshot.Claims[i.Name].Node; {
	case !y.alive[holder] && !isFollowed(f):
		return []condition.Finding{{Kind: condition.WaitsForProof, Host: holder, Summary: "the VM waits for " + holder + ", which holds the tie-breaker and may have continued alone"}}
	case y.snapshot.IsPair() && f.Plan.Word == cluster.IsProtected:
		return []condition.Finding{{Kind: condition.NoWitness, Summary: "there is no witness, so the backup takes over only once " + holder + " is known to be off"}}
	}
	return nil
}

// isFollowed reports whether a backup still hears its primary.
func isFollowed(f Facts) bool {
	for _, c := range f.copies {
		if c.Alive && c.State == control.Replaying {
			return true
		}
	}
	return false
}

// survives says which failures of a server a running VM would survive now.
func (y Survey) survives(i *client.VMInfo, f Facts) string {
	if !i.FT || i.Primary == nil || i.Primary.State != cluster.Running.String() || y.snapshot == nil || !y.alive[i.Primary.Node] {
		return ""
	}
	primary := i.Primary.Node
	faults := i.Conditions.Where(func(c client.Condition) bool {
		return condition.Withholds(c) && condition.Of(c.Kind).Affects&condition.Failover != 0 && c.Kind != condition.NoArbiter
	})
	switch {
	case f.Plan.Backups == 0 || i.Backup == nil:
		return "not the loss of " + primary + ", because no backup is ready"
	case len(faults) > 0:
		return "perhaps not the loss of " + primary + ": " + faults[0].Summary
	case y.snapshot.Claims[i.Name].Reserved:
		text := "the loss of " + i.Backup.Node + " by itself, and that of " + primary
		if trouble, _ := y.snapshot.FenceTrouble(primary); trouble == "" {
			text += " by itself if its fence device still has power, or else"
		}
		return text + " after tandem cluster dead"
	case i.Conditions.Has(condition.NoArbiter):
		return "the loss of a server only after tandem cluster dead"
	case len(i.SinglePoints) > 0:
		return "the loss of any one machine by itself, apart from those that it depends on"
	}
	return "the loss of any one machine by itself"
}

// fenceRule finds the fence devices that would not be used. One that nobody has asked lately stays as it was.
func (y Survey) fenceRule() (list []condition.Finding) {
	for _, h := range y.nodes {
		_, exists := y.snapshot.FenceDevices[h.Name]
		trouble, pending := y.snapshot.FenceTrouble(h.Name)
		if exists && trouble != "" && (!pending || y.wasNoted(condition.FenceFailing, h.Name)) {
			list = append(list, condition.Finding{Kind: condition.FenceFailing, Subject: h.Name, Summary: "the fence device of " + h.Name + " is not ready", Evidence: trouble})
		}
	}
	return list
}
