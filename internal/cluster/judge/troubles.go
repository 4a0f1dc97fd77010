// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/notify"
	"tandem/internal/cluster/registry"
)

// Troubles turns the conditions into the items of messages, and updates the ledger's list of guarded VMs. A VM is guarded once
// it has had a backup since its start. Before that, it has no protection to lose.
func (v *View) Troubles(l *notify.Ledger, outages []registry.ComponentOutage, p Plans) (list []notify.Item) {
	for _, o := range outages {
		if o.To.IsZero() {
			list = append(list, v.outageItems(l, o, p)...)
		}
	}
	var guarded []string
	for _, i := range v.VMs {
		if i.Deleted {
			continue
		}
		if ShouldRun(&i) {
			isGuarded := i.FT && hasBeenPaired(&i, l)
			if isGuarded {
				guarded = append(guarded, i.Name)
			}
			list = append(list, p.vmItems(&i, l, isGuarded)...)
		}
		list = append(list, otherItems(i.Conditions, p.now)...)
	}
	l.Guarded = guarded
	list = append(list, otherItems(v.Conditions, p.now)...)
	for _, item := range l.Open {
		item.Withdrawn = v.whyUnwatched(l, item)
		if item.Withdrawn != "" {
			item.Repeats = item.Repeats || v.vm(item.Subject).Conditions.Unmuted().Has(condition.PoweredOff) // the item for PoweredOff reports this, and it is no good news
			list = append(list, item)
		}
	}
	return list
}

// vm returns an empty VM for a name that is unknown.
func (v *View) vm(name string) (i registry.VMInfo) {
	if at := slices.IndexFunc(v.VMs, func(i registry.VMInfo) bool { return i.Name == name && !i.Deleted }); at >= 0 {
		i = v.VMs[at]
	}
	return i
}

// All lists the conditions of the cluster and of all VMs.
func (v *View) All() client.Conditions {
	all := slices.Clone(v.Conditions)
	for _, i := range v.VMs {
		all = append(all, i.Conditions...)
	}
	return all
}

// reportedAs returns the conditions that a kind of message reports.
func reportedAs(kind notify.Kind, list client.Conditions) client.Conditions {
	return list.Where(func(c client.Condition) bool { return condition.Of(c.Kind).Message == kind })
}

// allMuted reports whether there are conditions, and all of them are muted.
func allMuted(list client.Conditions) bool { return len(list) > 0 && len(list.Unmuted()) == 0 }

// aboutComponent returns the conditions that a component's outage consists of.
func (v *View) aboutComponent(subject string) client.Conditions {
	return v.All().Where(func(c client.Condition) bool {
		return c.Component == subject && c.Severity != client.SeverityInfo && c.Kind != condition.LowSpace
	})
}

func (v *View) outageItems(l *notify.Ledger, o registry.ComponentOutage, p Plans) []notify.Item {
	c, known := v.subjects[o.Subject]
	told, was := l.Told(notify.Outage, o.Subject)
	about := v.aboutComponent(o.Subject)
	switch {
	case !known, allMuted(about):
		return nil
	case c.Failed() && !isMachine(c, p.Self):
	case was: // only a test that passes ends an outage that was reported
		return notify.Unconfirmed(told)
	default:
		return nil
	}
	item := p.OutageItem(c, o.From)
	item.About = about[:min(len(about), 1)]
	return []notify.Item{item}
}

func hasBeenPaired(i *registry.VMInfo, l *notify.Ledger) bool {
	if _, told := l.Told(notify.Unprotected, i.Name); told || i.Protected || slices.Contains(l.Guarded, i.Name) {
		return true
	}
	inLockstep := i.Backup != nil && i.Backup.State == cluster.Protected.String()
	return inLockstep && !IsStarting(i) && !i.Conditions.Has(condition.NoArbiter)
}

// vmItems reports that a VM which should run is down, lacks protection, or has a doubt. A reported trouble ends only when a test passes again.
func (p Plans) vmItems(i *registry.VMInfo, l *notify.Ledger, guarded bool) (list []notify.Item) {
	guest := i.GuestAnswers
	told, wasDown := l.Told(notify.Down, i.Name)
	unproven := guest.Verdict == client.NotKnown && guest.Doubt != client.DoubtUnasked && !guest.Accepted
	switch {
	case IsDown(i):
		list = append(list, p.DownItem(i))
	case wasDown && unproven:
		told.Text, told.GuestAnswers = i.Name+" has been down, and may still be: "+guest.Detail, string(guest.Verdict)
		list = append(list, told)
	}

	awaitsAnswer := guest.Verdict == client.NotKnown && !guest.Doubt.Lasting()
	if told, wasOff := l.Told(notify.PoweredOff, i.Name); wasOff && (awaitsAnswer || isNotRunning(i)) {
		list = append(list, told)
	}

	var covered client.Conditions
	told, wasUnprotected := l.Told(notify.Unprotected, i.Name)
	switch {
	case !guarded:
	case len(i.Conditions.Unmuted().Where(condition.Withholds)) > 0:
		item := p.UnprotectedItem(i)
		list = append(list, item)
		if !item.Repeats {
			covered = item.About
		}
	case wasUnprotected && told.GuestAnswers != string(client.Yes) && awaitsAnswer:
		list = append(list, told)
	}

	for _, c := range reportedAs(notify.Unknown, i.Conditions.Unmuted()) {
		if !slices.Contains(covered, c) && p.ofDown(i) == notify.NotSuppressed {
			list = append(list, p.unknownItem(i, c))
		}
	}
	return list
}

// otherItems reports the conditions that cost no VM its protection, and have no event of their own.
func otherItems(list client.Conditions, now time.Time) (items []notify.Item) {
	for _, c := range list.Unmuted() {
		item := otherItem(c, now)
		if item.Kind.IsOther() {
			items = append(items, item)
		}
	}
	return items
}

func otherItem(c client.Condition, now time.Time) notify.Item {
	item := notify.ItemOf(condition.Of(c.Kind).Message, cmp.Or(c.VM, c.Subject), c.Text(), now)
	item.About, item.Conditions = client.Conditions{c}, []string{c.ID}
	if c.VM != "" {
		item.Text = c.VM + ": " + item.Text
	}
	switch item.Kind {
	case notify.ArchiveKey:
		item.Subject = c.Subject
	case notify.Attention:
		item.Condition, item.Title = c.ID, c.VM+": "+c.Summary
	case notify.ClusterAttention:
		item.Condition, item.Title = c.ID, c.Summary
	}
	return item
}

// whyUnwatched says why a reported trouble is no longer watched, although nothing shows that it has ended. The result is empty if it is still watched.
func (v *View) whyUnwatched(l *notify.Ledger, item notify.Item) string {
	if _, known := l.Target(item.Subject); item.Kind == notify.TargetFailing && !known {
		return "the notification target " + item.Subject + " was removed"
	}
	lasts := slices.ContainsFunc(v.Conditions, func(c client.Condition) bool { return c.ID == item.Condition })
	if !lasts && item.Condition == client.ConditionID(condition.TokenExpiring, "", item.Subject) {
		return "the API token " + item.Subject + " was replaced or revoked, or has expired"
	}
	if item.Kind == notify.Outage {
		if _, known := v.subjects[item.Subject]; !known && client.KindOf(item.Subject) != client.KindEtcd {
			return item.Subject + " is no longer checked"
		}
		return whenMuted(item, v.aboutComponent(item.Subject))
	}
	i := v.vm(item.Subject)
	ofRunningVM := slices.Contains([]notify.Kind{notify.Down, notify.Unprotected, notify.ArchiveBehind, notify.ArchiveAtRisk}, item.Kind)
	switch {
	case !ofRunningVM && item.Kind != notify.Attention && item.Kind != notify.PoweredOff:
	case i.Name == "":
		return item.Subject + " was deleted"
	case i.Conditions.Has(condition.PoweredOff) && ofRunningVM:
		return item.Subject + " has powered off"
	case i.Conditions.Has(condition.Off):
		return item.Subject + " was stopped"
	case item.Kind == notify.Unprotected && !i.FT:
		return "the fault tolerance of " + item.Subject + " was switched off"
	case item.Kind == notify.Unprotected:
		return whenMuted(item, i.Conditions.Where(func(c client.Condition) bool { return condition.Of(c.Kind).Status != "" }))
	case item.Kind == notify.Down && i.GuestAnswers.Accepted && i.GuestAnswers.Doubt != client.DoubtUnasked:
		return "it is accepted that " + item.Subject + " is not known to answer"
	case item.Kind == notify.Down:
		return whenMuted(item, reportedAs(notify.Down, i.Conditions))
	}
	return whenMuted(item, v.All().Where(func(c client.Condition) bool { return otherItem(c, time.Time{}).Is(item) }))
}

func whenMuted(item notify.Item, list client.Conditions) string {
	if allMuted(list) {
		return fmt.Sprintf("%q was muted", item.Summary())
	}
	return ""
}

// ShouldRun reports whether a VM is expected to serve. That includes a VM that has powered off and can't be started again.
func ShouldRun(i *registry.VMInfo) bool { return i.Power && (!i.Off() || isNotRunning(i)) }

// IsDown reports whether a VM should run and serves nobody, and nobody has muted that.
func IsDown(i *registry.VMInfo) bool {
	return i.Power && i.Conditions.Level() == client.SeverityCritical
}

// IsStarting reports whether a VM lacks protection only because it or its backup is starting.
func IsStarting(i *registry.VMInfo) bool {
	return condition.StatusOf(i.Conditions) == condition.StatusStarting
}

func isNotRunning(i *registry.VMInfo) bool { return i.Conditions.Has(condition.NotRunning) }
