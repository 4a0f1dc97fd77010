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

// Troubles lists what is wrong, for notifications, and keeps the ledger's list of guarded VMs. A VM that has not been
// protected since it was started has lost no protection.
func (v *View) Troubles(l *notify.Ledger, outages []registry.Outage, p Plans) (list []notify.Item) {
	components := v.outageSubjects()
	for _, o := range outages {
		if c, known := components[o.Subject]; known && o.To.IsZero() {
			list = append(list, p.OutageItem(c, o.From))
		}
	}
	var guarded []string
	for _, i := range v.VMs {
		if !i.Power || i.Deleted || i.Off() {
			continue
		}
		if IsDown(&i) {
			list = append(list, p.DownItem(&i))
		}
		if i.FT && (i.Protected || slices.Contains(l.Guarded, i.Name)) {
			if guarded = append(guarded, i.Name); !i.Protected {
				list = append(list, p.UnprotectedItem(&i))
			}
		}
	}
	l.Guarded = guarded
	return slices.Concat(list, v.shortOfSpace(l.Open, p.now), archiveTroubles(v.VMs, p.now))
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
		item.Title = "two VMs use the " + c.Subject()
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
	lacksBackup := i.Status == cluster.NeedsBackup.String() || i.Status == cluster.IsStarting.String()
	repeats := down && (notRunning(i) || !lacksFailover)
	status := i.Name + " is " + i.Status
	title, text := "", client.Joined(status, i.Detail)
	switch {
	case repeats:
	case down:
		title, text = i.Name+" cannot fail over", i.Name+" cannot fail over: "+i.FailoverWorks.Detail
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
