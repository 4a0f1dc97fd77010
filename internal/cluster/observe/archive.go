// SPDX-License-Identifier: Apache-2.0

package observe

import (
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/registry"
)

// behindTime is how far an archive may lag, and how long it may have trouble, before it counts as behind.
const behindTime = time.Minute

// secondWriterTime is how long a second writer is reported after its last upload.
const secondWriterTime = 15 * time.Minute

// ArchiveOf returns the status of a VM's archive, or nil if the VM has none. An archive that is working on its first base since
// the VM has started is not behind.
func ArchiveOf(s *registry.Snapshot, v registry.VM, now time.Time) *client.ArchiveStatus {
	name := v.Spec.Archive().Name
	if name == "" {
		return nil
	}
	record, exists := s.Archives[name]
	check, host := s.ArchiveChecks[v.Name], s.Claims[v.Name].Node
	a := &client.ArchiveStatus{Name: name, KeyConfirmed: record.Confirmed || !exists, Verified: check.Ended, VerifyError: check.Error}
	alive, up := s.Alive[host]
	switch r, runs := alive.Archived[v.Name], s.Copies[v.Name][host].Alive; {
	case !exists:
		a.Trouble, a.Behind = "the cluster has no such archive: add it with tandem archive add", runs
	case !runs || !up:
		for _, n := range s.Nodes {
			if left := s.Alive[n.Name].Archived[v.Name]; left.Archive == record.ID && !left.Waiting.IsZero() {
				a.Trouble, a.Behind = n.Name+" has log that it has not uploaded yet", a.Behind || now.Sub(left.Waiting) > behindTime
			}
		}
	case r.Archive == record.ID:
		a.Saved, a.Base, a.Copied, a.Trouble = r.Saved, r.Base, r.Copied, r.Trouble
		a.Proven, a.Traffic, a.Risks = r.Proven, r.Traffic, risksOf(s, v.Name, r, now)
		limit := behindTime + record.UploadEvery()
		fails := r.Trouble != "" && now.Sub(r.Since) > behindTime
		lags := r.Last != 0 && now.Sub(r.Saved) > limit
		damaged := r.Damage != "" && now.Sub(r.Proven) > limit
		a.Behind = fails || lags || damaged
	}
	if check.Lacks != "" {
		a.Risks = append(a.Risks, client.ArchiveRisk{Kind: client.RiskLostMoments, Text: check.Lacks})
	}
	if check.Failing != "" {
		a.Risks = append(a.Risks, client.ArchiveRisk{Kind: client.RiskFailedChecks, Text: "the archive is undamaged, but the VM's copy from it has failed checks that the VM passes: " + check.Failing})
	}
	return a
}

// risksOf lists what the rehearsals of the primary's host and of the other servers have found.
func risksOf(s *registry.Snapshot, vm string, r registry.Archived, now time.Time) (list []client.ArchiveRisk) {
	add := func(applies bool, kind client.RiskKind, text string) {
		if applies {
			list = append(list, client.ArchiveRisk{Kind: kind, Text: text})
		}
	}
	add(r.Damage != "", client.RiskDamage, "the latest moment can't be restored: "+r.Damage)
	add(now.Sub(r.Rival) < secondWriterTime, client.RiskSecondWriter, "another VM with this name has written to the archive too: make sure that only one runs, and see tandem archive history "+vm)
	add(r.Clock != "", client.RiskClock, r.Clock)
	works := r.Trouble == "" && r.Damage == ""
	for _, host := range s.Nodes {
		other := s.Alive[host.Name].Archived[vm]
		add(works && other.Archive == r.Archive && other.Unready != "", client.RiskUnreadyHost,
			host.Name+" could not continue the history after a failover: "+other.Unready)
	}
	return list
}

// HasOnlyDefinition reports whether a VM was recovered from a cluster backup, and no host has any of its replicated disks.
func HasOnlyDefinition(s *registry.Snapshot, v registry.VM) bool {
	disks := v.Spec.ReplicatedDisks()
	recovered := s.States[v.Name].Epoch == 0 && s.Claims[v.Name].Epoch >= RestoreEpochs && s.Provisioning(v) == nil
	return recovered && !v.Deleted && len(disks) > 0 && !slices.ContainsFunc(disks, func(d string) bool { return len(HoldersOf(s, d)) > 0 })
}
