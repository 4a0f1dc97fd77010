// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/registry"
)

// dataRules find what is wrong with a VM's disks and snapshots.
func dataRules(i *registry.VMInfo, f Facts) (list []condition.Finding) {
	add := func(kind client.ConditionKind, summary, evidence string) {
		list = append(list, condition.Finding{Kind: kind, Summary: summary, Evidence: evidence})
	}
	switch fill := i.Filling; {
	case fill == nil:
		reachable := func(c client.DiskCopy) bool { return c.State == client.DiskCurrent && !c.HostDown }
		hasDisks := i.Epoch > 0 && !i.Deleted
		switch {
		case !hasDisks || f.away == "" || slices.ContainsFunc(i.DiskCopies, reachable):
		case f.lost:
			add(condition.DisksLost, "its current disks are lost", f.away)
		default:
			add(condition.DisksAway, "its disks are out of reach", f.away)
		}
	case fill.Over == "":
		add(condition.DisksFilling, "its disks are being filled from "+fill.From, fmt.Sprintf("%d %% of %d MiB", fill.Done*100/max(fill.Size, 1), fill.Size>>20))
	case fill.Intact:
		add(condition.FillingFailed, "its disks are unchanged, because they could not be filled from "+fill.From, fill.Over)
	default:
		add(condition.FillingFailed, "its disks are incomplete, because they could not be filled from "+fill.From, fill.Over)
	}
	if a := i.Arrival; a != nil && !i.Deleted {
		add(condition.DisksArriving, strings.TrimSpace("its disks still depend on the archive "+a.Archive), a.String())
		if a.Trouble != "" {
			add(condition.ArrivalStalled, "the rest of its disks can't be fetched", a.Trouble)
		}
	}
	if c, pending := i.PendingChange(); pending {
		add(condition.ChangePending, "a change is pending: "+c.String(), "")
	}
	if f.setAside != "" {
		add(condition.DiskSetAside, f.setAside, "")
	}
	if v := cmp.Or(i.Verification, &client.Verification{}).Completed; v != nil && v.Unresolved > 0 {
		add(condition.DiskDamaged, fmt.Sprintf("%d sectors of its disks are damaged or differ between the hosts", v.Unresolved), "")
	}
	list = slices.Concat(list, repairRule(i), damageRule(i.Name, f.damage))
	if i.Schedule != nil && i.Schedule.Trouble != "" {
		add(condition.SnapshotFailed, "its last scheduled snapshot has failed", i.Schedule.Trouble)
	}
	return list
}

// repairRule finds the hosts whose copy of the disks had damage that the last verification repaired.
func repairRule(i *registry.VMInfo) (list []condition.Finding) {
	v := cmp.Or(i.Verification, &client.Verification{}).Completed
	for _, c := range i.DiskCopies {
		if v != nil && v.Repaired[c.Host] > 0 {
			list = append(list, condition.Finding{Kind: condition.DiskRepaired, Subject: c.Host, Host: c.Host,
				Summary: "a drive of " + c.Host + " may be failing", Evidence: fmt.Sprintf("damaged sectors that the last verification repaired there: %d", v.Repaired[c.Host])})
		}
	}
	return list
}

// archiveRules find what is wrong with a VM's archive.
func archiveRules(a *client.ArchiveStatus) (list []condition.Finding) {
	if a == nil {
		return nil
	}
	if a.Behind {
		loss := "all since " + a.Saved.UTC().Format(time.DateTime) + " UTC would be lost with the cluster"
		if a.Saved.IsZero() {
			loss = "no moment is known to be in the archive " + a.Name
		}
		list = append(list, condition.Finding{Kind: condition.ArchiveBehind, Summary: "its archive is behind", Evidence: client.Joined(loss, a.Trouble)})
	}
	if a.VerifyError != "" {
		list = append(list, condition.Finding{Kind: condition.ArchiveUnproven, Summary: "the rehearsal of a restore has failed", Evidence: a.VerifyError})
	}
	for _, r := range a.Risks {
		list = append(list, condition.Finding{Kind: condition.ArchiveAtRisk, Subject: string(r.Kind), Summary: "its archive needs attention", Evidence: r.Text})
	}
	if !a.KeyConfirmed {
		list = append(list, condition.Finding{Kind: condition.ArchiveKey, Subject: a.Name, Summary: "only the cluster is known to have the key of the archive " + a.Name})
	}
	return list
}

// replacedRule finds a VM whose work another site has taken over.
func replacedRule(i *registry.VMInfo) []condition.Finding {
	r := i.Succession.Replaced
	if r == nil {
		return nil
	}
	summary := "another site has replaced it"
	switch {
	case r.Stale:
		summary = "its original has newer work"
	case !i.Off():
		summary += ", and both may be serving"
	case r.Stopped:
		summary += ", so it is kept off"
	}
	var variant condition.Variant
	if r.Beside && !i.Off() {
		variant = condition.AfterDrill
	}
	return []condition.Finding{{Kind: condition.Replaced, Variant: variant, Summary: summary, Evidence: "it " + r.String(), Values: map[string]string{"archive": i.Spec.Archive().Name}}}
}
