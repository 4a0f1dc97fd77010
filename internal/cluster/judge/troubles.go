// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/notify"
	"tandem/internal/cluster/registry"
)

// Troubles lists what is wrong, for notifications, and keeps the ledger's list of guarded VMs. A VM that has had no
// backup since it was started has lost no protection.
func (v *View) Troubles(l *notify.Ledger, outages []registry.Outage, p Plans) (list []notify.Item) {
	for _, o := range outages {
		if c, known := v.subjects[o.Subject]; known && o.To.IsZero() {
			item := p.OutageItem(c, o.From)
			if told, was := l.Told(notify.Outage, o.Subject); was && !c.Failed() {
				item = told
			} else if !was && (!c.Failed() || isMachine(c, p.Self)) {
				continue
			}
			list = append(list, item)
		}
	}
	var guarded []string
	for _, i := range v.VMs {
		if !i.Power || i.Deleted || i.Off() {
			continue
		}
		told, wasDown := l.Told(notify.Down, i.Name)
		switch g := i.GuestAnswers; {
		case IsDown(&i):
			list = append(list, p.DownItem(&i))
		case wasDown && g.Verdict != client.Yes && g.Doubt != client.DoubtUnasked && !g.Accepted:
			told.Text, told.GuestAnswers = i.Name+" has been down, and may still be: "+g.Detail, string(g.Verdict)
			list = append(list, told)
		}
		paired := !IsStarting(&i) && i.Status != cluster.NoArbiter.String() && i.Backup != nil && i.Backup.State == cluster.Protected.String()
		told, wasUnprotected := l.Told(notify.Unprotected, i.Name)
		if i.FT && (i.Protected || paired || wasUnprotected || slices.Contains(l.Guarded, i.Name)) {
			if guarded = append(guarded, i.Name); !i.Protected {
				list = append(list, p.UnprotectedItem(&i))
			} else if wasUnprotected && told.GuestAnswers != string(client.Yes) && awaitsAnswer(i.GuestAnswers) {
				list = append(list, told)
			}
		}
		list = append(list, p.unknownItems(&i, l)...)
	}
	l.Guarded = guarded
	list = slices.Concat(list, v.shortOfSpace(l.Open, p.now), archiveTroubles(v.VMs, p.now))
	return append(list, v.withdrawn(l.Open)...)
}

// awaitsAnswer reports whether an answer is unknown for the moment only, as after a start. That is no evidence for an all-clear.
func awaitsAnswer(a client.Answer) bool {
	return a.Verdict == client.NotKnown && !a.Accepted && !a.Doubt.Lasting()
}

// withdrawn lists the troubles that were told, and are no longer watched. Nothing shows that they have ended.
func (v *View) withdrawn(open []notify.Item) (list []notify.Item) {
	for _, item := range open {
		at := slices.IndexFunc(v.VMs, func(i client.VMInfo) bool { return i.Name == item.Subject && !i.Deleted })
		switch _, known := v.subjects[item.Subject]; {
		case item.Kind == notify.Outage && !known && client.KindOf(item.Subject) != client.KindEtcd:
			item.Withdrawn = item.Subject + " is no longer checked"
		case !slices.Contains([]notify.Kind{notify.Down, notify.Unprotected, notify.ArchiveBehind, notify.ArchiveAtRisk}, item.Kind):
			continue
		case at < 0:
			item.Withdrawn = item.Subject + " was deleted"
		case !v.VMs[at].Power || v.VMs[at].Off():
			item.Withdrawn = item.Subject + " was stopped"
		case item.Kind == notify.Unprotected && !v.VMs[at].FT:
			item.Withdrawn = "the fault tolerance of " + item.Subject + " was switched off"
		case item.Kind == notify.Down && v.VMs[at].GuestAnswers.Accepted && v.VMs[at].GuestAnswers.Doubt != client.DoubtUnasked:
			item.Withdrawn = "it is accepted that " + item.Subject + " is not known to answer"
		default:
			continue
		}
		list = append(list, item)
	}
	return list
}

// unknownItems describes an answer that stays unknown, unless the message about the VM's status says the same.
func (p Plans) unknownItems(i *client.VMInfo, l *notify.Ledger) []notify.Item {
	a, title := i.GuestAnswers, "it is not known whether "+i.Name+" answers"
	if !a.NeedsAttention() {
		a, title = i.FailoverWorks, "it is not known whether "+i.Name+" could fail over"
	}
	told, was := l.Told(notify.Unprotected, i.Name)
	covered := i.Status == StatusUnproven && (!was || told.GuestAnswers == string(i.GuestAnswers.Verdict))
	if !a.NeedsAttention() || covered || p.ofDown(i) != notify.NoExcuse {
		return nil
	}
	item := p.vmItem(notify.Unknown, i, client.Joined(title+": "+a.Detail, howToAccept(i)))
	item.Title, item.Doubt = title, a.Doubt
	return []notify.Item{item}
}

// IsDown reports whether a VM should run and serves nobody.
func IsDown(i *client.VMInfo) bool {
	return i.Power && !i.Off() && i.GuestAnswers.Verdict == client.No
}

// IsStarting reports whether a VM or its backup is starting.
func IsStarting(i *client.VMInfo) bool { return i.Status == cluster.IsStarting.String() }

func notRunning(i *client.VMInfo) bool { return i.Status == cluster.NotRunning.String() }

// OutageItem describes a component that has failed.
func (p Plans) OutageItem(c client.Component, since time.Time) notify.Item {
	item := notify.ItemOf(notify.Outage, c.Subject(), c.String(), since)
	item.Excuse, item.Repeats = p.ofComponent(c), c.Kind == client.KindService // its VM is down
	if c.Kind == client.KindAddress {
		item.Title = "two machines use the " + c.Subject()
	}
	return item
}

// PastOutageItem describes an outage of which only the record is left.
func (p Plans) PastOutageItem(o registry.Outage) notify.Item {
	item := notify.ItemOf(notify.Outage, o.Subject, o.Subject+" was down", o.From)
	item.Excuse, item.Repeats = p.machines[o.Subject], client.KindOf(o.Subject) == client.KindService
	return item
}

// DownItem describes a VM that is down, and says whether it could fail over.
func (p Plans) DownItem(i *client.VMInfo) notify.Item {
	text := i.Name + " is down: " + i.GuestAnswers.Detail
	switch {
	case notRunning(i):
		text = client.Joined(text, i.Detail)
	case !i.FT:
		text += "; it has no fault tolerance"
	case i.FailoverWorks.Verdict == client.Yes:
		text += "; its backup could take over"
	}
	item := p.vmItem(notify.Down, i, text)
	item.Excuse = p.ofDown(i)
	return item
}

// WaitingItem describes a VM of which a host without etcd knows only that its own copy waits for a claim.
func (p Plans) WaitingItem(i *client.VMInfo, host string) notify.Item {
	item := p.vmItem(notify.Down, i, i.Name+" is down unless another host runs it: its copy on "+host+" is waiting for etcd's permission to continue")
	item.Title, item.Excuse = i.Name+" may be down", p.ofDown(i)
	return item
}

// UnprotectedItem describes a VM that lacks protection, and says whether its guest answers.
func (p Plans) UnprotectedItem(i *client.VMInfo) notify.Item {
	down, lacksFailover := IsDown(i), i.FailoverWorks.Verdict == client.No
	lacksBackup := i.Status == cluster.NeedsBackup.String() || IsStarting(i) && lacksFailover
	repeats := down && (notRunning(i) || !lacksFailover)
	status := i.Name + " is " + i.Status
	title, text := "", client.Joined(status, i.Detail)
	switch {
	case repeats:
	case down:
		title, text = i.Name+" cannot fail over", i.Name+" cannot fail over: "+i.FailoverWorks.Detail
	case i.Status == StatusUnproven && i.GuestAnswers.NeedsAttention():
		title = i.Name + " may be unreachable"
	case i.Status == StatusUnproven:
		title = i.Name + " may be unable to fail over"
	case lacksBackup:
		title = i.Name + " is running without a backup"
	case lacksFailover:
		title = i.Name + " cannot fail over"
	}
	if i.GuestAnswers.Verdict == client.Yes {
		text = client.Joined(status, "its guest answers", i.Detail)
	}
	item := p.vmItem(notify.Unprotected, i, text)
	if item.Title, item.Repeats, item.Excuse = title, repeats, p.ofUnprotected(i); repeats {
		item.Excuse = p.ofDown(i)
	}
	return item
}

func (p Plans) vmItem(kind notify.Kind, i *client.VMInfo, text string) notify.Item {
	item := notify.ItemOf(kind, i.Name, text, p.now)
	item.GuestAnswers, item.FailoverWorks = string(i.GuestAnswers.Verdict), string(i.FailoverWorks.Verdict)
	return item
}
