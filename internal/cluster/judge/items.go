// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/notify"
	"tandem/internal/cluster/registry"
)

// OutageItem describes a component that has failed.
func (p Plans) OutageItem(c client.Component, since time.Time) notify.Item {
	item := notify.ItemOf(notify.Outage, c.Subject(), c.String(), since)
	item.Suppression, item.Repeats = p.ofComponent(c), c.Kind == client.KindService // DownItem says the same of a service
	if c.Kind == client.KindAddress {
		item.Title = "two machines use the " + c.Subject()
	}
	return item
}

// PastOutageItem describes an outage of which only the record is left.
func (p Plans) PastOutageItem(o registry.ComponentOutage) notify.Item {
	item := notify.ItemOf(notify.Outage, o.Subject, o.Subject+" was down", o.From)
	item.Suppression, item.Repeats = p.machines[o.Subject], client.KindOf(o.Subject) == client.KindService
	return item
}

// DownItem describes a VM that is down, and says whether it could fail over.
func (p Plans) DownItem(i *registry.VMInfo) notify.Item {
	item := p.vmItem(notify.Down, i, i.Name+" is down", reportedAs(notify.Down, i.Conditions.Unmuted()))
	switch {
	case isNotRunning(i):
	case !i.FT:
		item.Text += "; it has no fault tolerance"
	case i.FailoverWorks.Verdict == client.Yes:
		item.Text += "; its backup could take over"
	}
	for _, c := range item.About {
		item.Time = older(item.Time, c.Since)
	}
	item.Suppression = p.ofDown(i)
	return item
}

// WaitingItem describes a VM on a host without etcd. That host knows only that its own copy waits for a claim.
func (p Plans) WaitingItem(i *registry.VMInfo) notify.Item {
	item := p.vmItem(notify.Down, i, i.Name+" is down unless another host runs it", reportedAs(notify.Down, i.Conditions))
	item.Title, item.Suppression = i.Name+" may be down", p.ofDown(i)
	return item
}

// UnprotectedItem describes a VM that lacks protection. If that only follows from its being down, the item repeats DownItem.
func (p Plans) UnprotectedItem(i *registry.VMInfo) notify.Item {
	about := i.Conditions.Unmuted().Where(func(c client.Condition) bool { return condition.Withholds(c) && c.Severity != client.SeverityCritical })
	item := p.vmItem(notify.Unprotected, i, i.Name+" is "+i.Status, about)
	lacksFailover := i.FailoverWorks.Verdict == client.No
	if IsDown(i) && (isNotRunning(i) || !lacksFailover) {
		item.Repeats, item.Suppression = true, p.ofDown(i)
		return item
	}
	item.Suppression = p.ofUnprotected(i)
	switch status := condition.StatusOf(about); {
	case IsDown(i):
		item.Title = i.Name + " cannot fail over"
	case status == condition.StatusUnproven && i.GuestAnswers.Doubt.Lasting() && !i.GuestAnswers.Accepted:
		item.Title = i.Name + " may be unreachable"
	case status == condition.StatusUnproven:
		item.Title = i.Name + " may be unable to fail over"
	case status == condition.StatusNeedsBackup, status == condition.StatusStarting && lacksFailover:
		item.Title = i.Name + " is running without a backup"
	case lacksFailover:
		item.Title = i.Name + " cannot fail over"
	}
	if i.GuestAnswers.Verdict == client.Yes {
		item.Text += "; its guest answers"
	}
	return item
}

// unknownItem describes a lasting doubt.
func (p Plans) unknownItem(i *registry.VMInfo, c client.Condition) notify.Item {
	m := condition.Of(c.Kind)
	title := "it is not known whether " + i.Name + " could fail over"
	if m.Affects == condition.Guest {
		title = "it is not known whether " + i.Name + " answers"
	}
	item := p.vmItem(notify.Unknown, i, title, client.Conditions{c})
	item.Title, item.Doubt = title, m.Doubt
	return item
}

func (p Plans) vmItem(kind notify.Kind, i *registry.VMInfo, what string, about client.Conditions) notify.Item {
	var texts, lasting []string
	for _, c := range about {
		texts = append(texts, c.Text())
		if !condition.IsTransient(c) {
			lasting = append(lasting, c.ID)
		}
	}
	item := notify.ItemOf(kind, i.Name, strings.TrimSuffix(what+": "+client.Joined(texts...), ": "), p.now)
	item.About, item.Conditions = about, lasting
	item.GuestAnswers, item.FailoverWorks = string(i.GuestAnswers.Verdict), string(i.FailoverWorks.Verdict)
	return item
}
