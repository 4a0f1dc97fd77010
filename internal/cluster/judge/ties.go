// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"fmt"
	"math"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/notify"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
)

// tieRules find what follows from a primary's tie-breaker.
func (sv Survey) tieRules(i *registry.VMInfo, f Facts) []condition.Finding {
	if sv.snapshot == nil || !sv.snapshot.Claims[i.Name].Reserved {
		return nil
	}
	switch holder := sv.snapshot.Claims[i.Name].Node; {
	case !sv.alive[holder] && !backupHearsPrimary(f):
		return []condition.Finding{{Kind: condition.WaitsForProof, Host: holder, Summary: "the VM waits for " + holder + ", which holds the tie-breaker and may have continued alone"}}
	case sv.snapshot.IsPair() && f.Plan.Word == cluster.IsProtected:
		return []condition.Finding{{Kind: condition.NoWitness, Summary: "there is no witness, so the backup takes over only once " + holder + " is known to be off"}}
	}
	return nil
}

// backupHearsPrimary reports whether a backup still hears its primary.
func backupHearsPrimary(f Facts) bool {
	for _, c := range f.copies {
		if c.Alive && c.State == control.Replaying {
			return true
		}
	}
	return false
}

// survives says which failures of a server a running VM would survive now.
func (sv Survey) survives(i *registry.VMInfo, f Facts) string {
	runs := i.Primary != nil && i.Primary.State == cluster.Running.String() && sv.alive[i.Primary.Node]
	if !i.FT || !runs || sv.snapshot == nil {
		return ""
	}
	primary := i.Primary.Node
	forwarded := i.Conditions.Where(func(c client.Condition) bool {
		return c.Kind == condition.AddressMoving || c.Kind == condition.AddressElsewhere
	})
	_, routed := i.Spec.Route()
	faults := i.Conditions.Where(func(c client.Condition) bool {
		addressMayNotFollow := routed && c.Kind == condition.Unrehearsed && !condition.Accepted(c)
		hindersFailover := condition.Withholds(c) && condition.Of(c.Kind).Affects&condition.Failover != 0
		return addressMayNotFollow || hindersFailover && c.Kind != condition.NoArbiter
	})
	switch {
	case f.Plan.Backups == 0 || i.Backup == nil:
		return "not the loss of " + primary + ", because no backup is ready"
	case len(forwarded) > 0:
		return "perhaps not the loss of the server that forwards " + forwarded[0].Subject + " to " + primary
	case len(faults) > 0:
		return "perhaps not the loss of " + primary + ": " + faults[0].Summary
	case sv.snapshot.Claims[i.Name].Reserved:
		text := "the loss of " + i.Backup.Node + " by itself, and that of " + primary
		if sv.canBeFenced(primary) {
			text += " by itself if its fence device still has power, or else"
		}
		text += " after tandem cluster dead"
		if pause := sv.snapshot.Alive[i.Backup.Node].Fence.Pause; pause > 0 {
			text += fmt.Sprintf("; because of the fence device, clients may wait for up to about %.0f s", math.Ceil(pause.Seconds()))
		}
		return text
	case i.Conditions.Has(condition.NoArbiter):
		return "the loss of a server only after tandem cluster dead"
	case len(i.SinglePoints) > 0:
		return "the loss of any one machine by itself, apart from those that it depends on"
	}
	return "the loss of any one machine by itself"
}

// fenceProof says how a backup would take over from a primary that holds the tie-breaker. It is empty if that needs an operator.
func (sv Survey) fenceProof(vm string) string {
	if sv.snapshot == nil {
		return ""
	}
	if cl := sv.snapshot.Claims[vm]; cl.Reserved && sv.canBeFenced(cl.Node) {
		return "takes over once the fence device confirms that " + cl.Node + " is off"
	}
	return ""
}

// canBeFenced reports whether the other server would switch a server off if it lost contact with it now.
func (sv Survey) canBeFenced(host string) bool {
	trouble, _ := sv.snapshot.FenceTrouble(host)
	return trouble == "" && !sv.hasVMWithoutTieBreaker(host)
}

// hasVMWithoutTieBreaker reports whether a server runs a VM with fault tolerance that has no tie-breaker. Such a server is never switched off.
func (sv Survey) hasVMWithoutTieBreaker(host string) bool {
	s := sv.snapshot
	return slices.ContainsFunc(s.VMs, func(v registry.VM) bool {
		primaryHere := s.Copies[v.Name][host].Alive && s.Claims[v.Name].Node == host
		return v.FT && primaryHere && !s.Claims[v.Name].Reserved
	})
}

// OrderRule finds what a server has done through the other's fence device. It needs no etcd.
func OrderRule(by string, o registry.FenceOrder) []condition.Finding {
	if o.Host == "" {
		return nil
	}
	f := condition.Finding{Kind: condition.FenceUnconfirmed, Subject: o.Host, Summary: o.Text(by), Evidence: o.Trouble}
	if o.Off {
		f.Kind = condition.Fenced
	}
	return []condition.Finding{f}
}

// OrderItems is OrderRule for the messages of a server that can't use etcd.
func OrderItems(by string, o registry.FenceOrder, now time.Time) (items []notify.Item) {
	for _, c := range condition.List("", OrderRule(by, o)) {
		items = append(items, otherItem(c, now))
	}
	return items
}

func (sv Survey) orderRules() (list []condition.Finding) {
	for _, h := range sv.nodes {
		if r := sv.reports[h.Name]; r != nil && (!r.Order.Off || !sv.alive[r.Order.Host]) {
			list = append(list, OrderRule(h.Name, r.Order)...)
		}
	}
	return list
}

// fenceRule finds the fence devices that would not be used. A device that nobody has asked recently keeps its last state.
func (sv Survey) fenceRule() (list []condition.Finding) {
	for _, h := range sv.nodes {
		_, exists := sv.snapshot.FenceDevices[h.Name]
		trouble, pending := sv.snapshot.FenceTrouble(h.Name)
		known := !pending || sv.hadCondition(condition.FenceFailing, h.Name)
		if exists && trouble != "" && known {
			list = append(list, condition.Finding{Kind: condition.FenceFailing, Subject: h.Name, Summary: "the fence device of " + h.Name + " is not ready", Evidence: trouble})
		}
	}
	return list
}

// pulseRule finds the servers whose pulses do not arrive, unless a failed uplink explains that.
func (sv Survey) pulseRule(v *View) (list []condition.Finding) {
	if slices.ContainsFunc(v.Components, func(c client.Component) bool { return client.LeadsToLAN(c.Kind) && c.Failed() }) {
		return nil
	}
	for _, h := range sv.nodes {
		if partner, _ := sv.snapshot.Partner(h.Name); sv.alive[h.Name] && (partner.MissesPulses || sv.snapshot.Alive[partner.Name].MissesPulses) && !h.Witness {
			list = append(list, condition.Finding{Kind: condition.NoPulses, Subject: h.Name, Summary: "the pulses of " + h.Name + " do not reach " + partner.Name})
		}
	}
	return list
}
