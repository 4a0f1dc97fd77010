// SPDX-License-Identifier: Apache-2.0

// Package notifications is a daemon's part in telling the operator of failovers and outages.
package notifications

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/deliver"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/node/health"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/status"
	"tandem/internal/cluster/notify"
)

// Every daemon feeds the cluster's ledger of notifications and delivers from it (package notify), so a host
// that has lost its LAN leaves the sending to the others. A daemon that cannot use etcd has a ledger of its own.

// Notifier sends notifications, and keeps their targets.
type Notifier struct {
	local    *local.Host
	records  *records.Records
	health   *health.Monitor
	reporter *status.Reporter
}

// NewNotifier connects a Notifier to the parts that it uses.
func NewNotifier(lh *local.Host, rc *records.Records, hm *health.Monitor, reporter *status.Reporter) *Notifier {
	return &Notifier{local: lh, records: rc, health: hm, reporter: reporter}
}

// notifier is one daemon's part in the notifications.
type notifier struct {
	*Notifier
	writer, ownWriter notify.Writer
	own               ownLedger
	failed            map[string]time.Time // by target: when this host last failed to reach it
	lost              time.Time            // since when this host has been unable to use etcd
}

// ownLedger has the cluster's targets and open troubles as this host last read them.
type ownLedger struct {
	notify.Ledger
	Alone bool `json:"alone,omitempty"` // it has told of an outage of etcd, which the cluster's ledger lacks

	Planned bool `json:"planned,omitempty"` // this machine was to be switched off, so it expects to miss etcd before and after that
}

// NewPass returns the pass that finds what there is to tell, and tells it.
func (nt *Notifier) NewPass() func(context.Context) {
	path := filepath.Join(nt.local.State, local.OwnLedgerFile)
	t := &notifier{Notifier: nt, failed: map[string]time.Time{}}
	saved, err := os.ReadFile(path)
	if err != nil || json.Unmarshal(saved, &t.own) != nil {
		t.own = ownLedger{}
	}
	return func(ctx context.Context) {
		name := nt.reporter.DaemonInfo().Name
		if name == "" || nt.health.IsStarting() {
			return
		}
		t.writer.Host, t.ownWriter.Host = name, name
		if err := t.share(ctx); err == nil {
			t.ownWriter, t.lost = notify.Writer{}, time.Time{}
		} else if !errors.Is(err, etcd.ErrChanged) && ctx.Err() == nil {
			t.writer.Interrupt()
			t.lost = cmp.Or(t.lost, time.Now())
			t.alone(ctx, err)
		}
		if nt.health.View.Load() != nil {
			t.own.Planned = t.plans(time.Now()).IsGoingDown(name)
		}
		if now, _ := json.Marshal(t.own); !bytes.Equal(now, saved) && etcd.WriteFile(path, now, 0o600) == nil {
			saved = now
		}
	}
}

// share brings the cluster's ledger up to date, and delivers one message from it.
func (t *notifier) share(ctx context.Context) error {
	c, err := t.records.Connected()
	if err != nil {
		return err
	}
	var own ownLedger
	var m notify.Message
	var to []client.NotifyTarget
	news, before := t.records.News.Take(), t.writer.Clone()
	err = c.EditLedger(ctx, func(l *notify.Ledger) error {
		view, now := t.health.Current(), time.Now()
		if len(l.Targets) == 0 {
			return nil
		}
		log, err := c.Outages(ctx)
		if err != nil {
			return err
		}
		if l.AddNews(news); t.own.Alone {
			l.AddOpen(t.own.Open)
			l.AddPosted(t.own.Posted)
		}
		if view != nil && view.Revision >= log.Revision {
			plans := t.plans(now)
			plans.Self = t.writer.Host
			if err := findPlanned(ctx, c, &plans, view.VMs, l.Open, now); err != nil {
				return err
			}
			troubles := view.Troubles(l, log.Outages, plans)
			t.writer.Step(l, troubles, now)
			l.Remind(t.writer.Host, troubles, now)
			for _, o := range log.Outages {
				if !o.To.IsZero() {
					t.writer.Recall(l, plans.PastOutageItem(o), o.To, now)
				}
			}
			m, to = l.Take(t.wants, now)
			m = m.AsOf(now, troubles)
		}
		own.Targets, own.Open, own.Posted = l.Targets, l.Open, l.Posted
		return nil
	})
	if err != nil {
		t.writer = before // what it has counted is not in the ledger
		t.records.News.Add(news...)
		return err
	}
	if t.own = own; to == nil {
		return nil
	}
	attempts := t.send(ctx, m, to)
	return t.editLedger(ctx, func(l *notify.Ledger) error { l.Sent(m.ID, attempts, time.Now()); return nil })
}

func (t *notifier) plans(now time.Time) judge.Plans {
	return t.health.View.Load().Plans(t.records.Newest().Shutdown, now)
}

// findPlanned adds the VMs that are down, or are getting a new backup, just after something that was asked for.
func findPlanned(ctx context.Context, c *etcd.Client, p *judge.Plans, vms []client.VMInfo, told []notify.Item, now time.Time) error {
	for _, i := range vms {
		untold := func(kind notify.Kind) bool {
			return !slices.ContainsFunc(told, func(o notify.Item) bool { return o.Kind == kind && o.Subject == i.Name })
		}
		if excusable := judge.IsDown(&i) && untold(notify.Down) || judge.MayBePlanned(&i) && untold(notify.Unprotected); !excusable {
			continue
		}
		events, err := c.Events(ctx, i.Name)
		if err != nil {
			return err
		}
		if records.IsStopping(events, now) {
			p.Stopping = append(p.Stopping, i.Name)
		}
		if _, pending := i.PendingChange(); pending || records.IsChanging(events, now) {
			p.Changing = append(p.Changing, i.Name)
		}
	}
	return nil
}

// alone tells that this host cannot use etcd, and what else it sees. The cluster tells the end of these troubles.
func (t *notifier) alone(ctx context.Context, why error) {
	now, l, info := time.Now(), &t.own.Ledger, t.reporter.DaemonInfo()
	troubles := t.troublesAlone(info, why, now)
	if len(l.Targets) > 0 && t.speaks(info.Name) {
		t.ownWriter.Step(l, slices.Concat(troubles, notify.Unconfirmed(l.Open...)), now)
		if t.own.Alone && !info.Conditions.Has(condition.Removed) { // a short loss of etcd is no reason to repeat what the other machines may have repeated
			l.Remind(info.Name, troubles, now)
		}
		t.own.Alone = t.own.Alone || len(l.Outbox) > 0
	}
	if m, to := l.Take(t.wants, now); to != nil {
		attempts := t.send(ctx, m.AsOf(now, troubles), to)
		l.Sent(m.ID, attempts, time.Now())
	}
}

func (t *notifier) troublesAlone(info client.Info, why error, now time.Time) []notify.Item {
	self, components, plans := info.Name, info.Health, t.plans(now)
	if info.Conditions.Has(condition.Removed) {
		return []notify.Item{notify.ItemOf(notify.ClusterAttention, string(condition.Removed)+":"+self, self+" was removed from the cluster, and has been switched on again: switch it off, or join it again", t.lost)}
	}
	quorum := notify.ItemOf(notify.Outage, client.KindEtcd, self+" cannot use etcd, so it takes part in no failover: "+why.Error(), t.lost)
	if a := info.Advice; a != nil && len(a.Down) > 0 && len(t.reporter.VMsHere()) == 0 { // otherwise the VMs' own items say it
		quorum.Text += ". Nobody is known to serve " + strings.Join(a.Down, ", ") + ". " + a.String()
	}
	quorum.Excuse = plans.OfQuorum(components)
	troubles := []notify.Item{quorum}
	for _, c := range components {
		if c.State == client.Down && c.Kind != client.KindEtcd {
			troubles = append(troubles, plans.OutageItem(c, cmp.Or(c.Since, t.lost)))
		}
	}
	troubles = append(troubles, judge.OrderItems(self, t.health.FenceOrder(), now)...)
	for _, i := range t.reporter.VMsHere() {
		switch {
		case judge.IsDown(&i):
			troubles = append(troubles, plans.DownItem(&i))
		case i.Power && i.Conditions.Has(condition.WaitsForEtcd):
			troubles = append(troubles, plans.WaitingItem(&i))
		}
		item := plans.UnprotectedItem(&i)
		item.Excuse = quorum.Excuse
		troubles = append(troubles, item)
	}
	if t.own.Planned {
		for at := range troubles {
			troubles[at].Excuse = max(troubles[at].Excuse, notify.Expected)
		}
	}
	return troubles
}

// speaks reports whether this machine is the first of those that still reach each other. Servers come before witnesses.
func (t *notifier) speaks(self string) bool {
	v := t.health.View.Load()
	if v == nil {
		return true
	}
	y := judge.SurveyAlone(self, v.Nodes, t.health.Report(), time.Now())
	me := client.Node{Name: self, Links: make([]netip.AddrPort, 2)}
	return !slices.ContainsFunc(v.Nodes, func(h client.Node) bool {
		before := h.Name < self
		if h.Witness != t.local.Witness {
			before = t.local.Witness
		}
		return before && slices.ContainsFunc(y.LinksBetween(me, h), func(c client.Component) bool { return c.State == client.Up })
	})
}

func (t *notifier) wants(target string) bool {
	return time.Since(t.failed[target]) >= notify.RetryEvery
}

// sendToAll tries some targets at once, and returns the outcome for each.
func (nt *Notifier) sendToAll(ctx context.Context, m notify.Message, to []client.NotifyTarget) []error {
	errs := make([]error, len(to))
	var wg sync.WaitGroup
	for i, target := range to {
		wg.Go(func() { errs[i] = nt.local.System.Deliver(ctx, target, m) })
	}
	wg.Wait()
	return errs
}

// send delivers a message, and notes which targets this host has failed to reach.
func (t *notifier) send(ctx context.Context, m notify.Message, to []client.NotifyTarget) map[string]notify.Attempt {
	errs := t.sendToAll(ctx, m, to)
	attempts := map[string]notify.Attempt{}
	for i, target := range to {
		a := notify.Attempt{Trouble: health.TroubleOf(errs[i], errs[i] != nil), Unconfirmed: errors.Is(errs[i], deliver.ErrUnconfirmed)}
		if attempts[target.Name] = a; errs[i] != nil {
			t.failed[target.Name] = time.Now()
			t.local.Log.Warn("a notification could not be sent", "target", target.Name, "err", a.Trouble)
		}
	}
	return attempts
}
