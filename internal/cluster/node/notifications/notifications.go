// SPDX-License-Identifier: Apache-2.0

// Package notifications is a daemon's part in notifying the operator of failovers and outages.
//
// # Why does every machine send its own heartbeat?
//
// Taking turns would need a write to etcd for each turn, and would leave a gap when the sender dies. The outside
// service does not mind three requests instead of one.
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
	"time"

	"tandem/client"
	"tandem/internal/base/async"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/deliver"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/node/health"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/status"
	"tandem/internal/cluster/notify"
	"tandem/internal/cluster/registry"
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

// sender is the state of the pass that writes and sends messages.
type sender struct {
	*Notifier
	writer, ownWriter notify.Writer
	own               ownLedger
	failed            map[string]time.Time // by target: when this host last failed to reach it
	lost              time.Time            // since when this host has been unable to use etcd
}

// ownLedger has the cluster's targets and open troubles as this host last read them.
type ownLedger struct {
	notify.Ledger
	Alone bool `json:"alone,omitempty"` // this host has reported an outage of etcd, which the cluster's ledger lacks

	Planned bool `json:"planned,omitempty"` // this machine was to be switched off, so it expects to miss etcd before and after that
}

// NewPass returns the pass that writes the messages that are due, and sends them.
func (nt *Notifier) NewPass() func(context.Context) {
	path := filepath.Join(nt.local.State, local.OwnLedgerFile)
	sd := &sender{Notifier: nt, failed: map[string]time.Time{}}
	saved, err := os.ReadFile(path)
	if err != nil || json.Unmarshal(saved, &sd.own) != nil {
		sd.own = ownLedger{}
	}
	return func(ctx context.Context) {
		name := nt.reporter.DaemonInfo().Name
		if name == "" || nt.health.IsStarting() {
			return
		}
		sd.writer.Host, sd.ownWriter.Host = name, name
		if err := sd.sendShared(ctx); err == nil {
			sd.ownWriter, sd.lost = notify.Writer{}, time.Time{}
		} else if !errors.Is(err, etcd.ErrChanged) && ctx.Err() == nil {
			sd.writer.Interrupt()
			sd.lost = cmp.Or(sd.lost, time.Now())
			sd.sendAlone(ctx, err)
		}
		if nt.health.View.Load() != nil {
			sd.own.Planned = sd.plans(time.Now()).IsGoingDown(name)
		}
		text, _ := json.Marshal(sd.own)
		if bytes.Equal(text, saved) {
			return
		}
		if err := etcd.WriteFile(path, text, 0o600); err == nil { // otherwise the next pass tries again
			saved = text
		}
	}
}

// sendShared brings the cluster's ledger up to date, and delivers one message from it.
func (sd *sender) sendShared(ctx context.Context) error {
	c, err := sd.records.Connected()
	if err != nil {
		return err
	}
	var own ownLedger
	var m notify.Message
	var to []client.NotifyTarget
	news, before := sd.records.News.Take(), sd.writer.Clone()
	err = c.EditLedger(ctx, func(l *notify.Ledger) error {
		view, now := sd.health.Current(), time.Now()
		if len(l.Targets) == 0 {
			return nil
		}
		log, err := c.ComponentLog(ctx)
		if err != nil {
			return err
		}
		l.AddNews(news)
		if sd.own.Alone {
			l.AddOpen(sd.own.Open)
			l.AddPosted(sd.own.Posted)
		}
		if view != nil && view.Revision >= log.Revision {
			plans := sd.plans(now)
			plans.Self = sd.writer.Host
			if err := findPlanned(ctx, c, &plans, view.VMs, l.Open, now); err != nil {
				return err
			}
			troubles := view.Troubles(l, log.Outages, plans)
			sd.writer.Step(l, troubles, now)
			l.Remind(sd.writer.Host, troubles, now)
			for _, o := range log.Outages {
				if !o.To.IsZero() {
					sd.writer.Recall(l, plans.PastOutageItem(o), o.To, now)
				}
			}
			m, to = l.Take(sd.wants, now)
			m = m.AsOf(now, troubles)
		}
		own.Targets, own.Open, own.Posted = l.Targets, l.Open, l.Posted
		return nil
	})
	if err != nil {
		sd.writer = before // what it has counted is not in the ledger
		sd.records.News.Add(news...)
		return err
	}
	sd.own = own
	if to == nil {
		return nil
	}
	attempts := sd.send(ctx, m, to)
	return sd.editLedger(ctx, func(l *notify.Ledger) error { l.Sent(m.ID, attempts, time.Now()); return nil })
}

func (sd *sender) plans(now time.Time) judge.Plans {
	return sd.health.View.Load().Plans(sd.records.Newest().Shutdown, now)
}

// findPlanned adds to the plans the VMs that are down, or are getting a new backup, because of a recent request.
func findPlanned(ctx context.Context, c *etcd.Client, p *judge.Plans, vms []registry.VMInfo, told []notify.Item, now time.Time) error {
	for _, i := range vms {
		unreported := func(kind notify.Kind) bool {
			return !slices.ContainsFunc(told, func(o notify.Item) bool { return o.Kind == kind && o.Subject == i.Name })
		}
		newlyDown := judge.IsDown(&i) && unreported(notify.Down)
		newlyUnprotected := judge.MayBePlanned(&i) && unreported(notify.Unprotected)
		if !newlyDown && !newlyUnprotected {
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

// sendAlone reports that this host cannot use etcd, and what else it sees. The end of these troubles is reported through the cluster's ledger.
func (sd *sender) sendAlone(ctx context.Context, why error) {
	now, l, info := time.Now(), &sd.own.Ledger, sd.reporter.DaemonInfo()
	troubles := sd.troublesAlone(info, why, now)
	if len(l.Targets) > 0 && sd.sendsForAll(info.Name) {
		sd.ownWriter.Step(l, slices.Concat(troubles, notify.Unconfirmed(l.Open...)), now)
		if sd.own.Alone && !info.Conditions.Has(condition.Removed) { // a short loss of etcd is no reason to repeat what the other machines may have repeated
			l.Remind(info.Name, troubles, now)
		}
		sd.own.Alone = sd.own.Alone || len(l.Outbox) > 0
	}
	if m, to := l.Take(sd.wants, now); to != nil {
		attempts := sd.send(ctx, m.AsOf(now, troubles), to)
		l.Sent(m.ID, attempts, time.Now())
	}
}

func (sd *sender) troublesAlone(info client.Info, why error, now time.Time) []notify.Item {
	self, components, plans := info.Name, info.Health, sd.plans(now)
	if info.Conditions.Has(condition.Removed) {
		return []notify.Item{notify.ItemOf(notify.ClusterAttention, string(condition.Removed)+":"+self, self+" was removed from the cluster, and has been switched on again: switch it off, or join it again", sd.lost)}
	}
	quorum := notify.ItemOf(notify.Outage, client.KindEtcd, self+" cannot use etcd, so it takes part in no failover: "+why.Error(), sd.lost)
	if a := info.Advice; a != nil && len(a.Down) > 0 && len(sd.reporter.VMsHere()) == 0 { // otherwise the VMs' own items say it
		quorum.Text += ". Nobody is known to serve " + strings.Join(a.Down, ", ") + ". " + a.String()
	}
	quorum.Suppression = plans.OfQuorum(components)
	troubles := []notify.Item{quorum}
	for _, c := range components {
		if c.State == client.Down && c.Kind != client.KindEtcd {
			troubles = append(troubles, plans.OutageItem(c, cmp.Or(c.Since, sd.lost)))
		}
	}
	troubles = append(troubles, judge.OrderItems(self, sd.health.FenceOrder(), now)...)
	for _, i := range sd.reporter.VMsHere() {
		switch {
		case judge.IsDown(&i):
			troubles = append(troubles, plans.DownItem(&i))
		case i.Power && i.Conditions.Has(condition.WaitsForEtcd):
			troubles = append(troubles, plans.WaitingItem(&i))
		}
		item := plans.UnprotectedItem(&i)
		item.Suppression = quorum.Suppression
		troubles = append(troubles, item)
	}
	if sd.own.Planned {
		for at := range troubles {
			troubles[at].Suppression = max(troubles[at].Suppression, notify.Expected)
		}
	}
	return troubles
}

// sendsForAll reports whether this machine sends the messages for all machines that it still reaches. The first by name does. Servers come before witnesses.
func (sd *sender) sendsForAll(self string) bool {
	v := sd.health.View.Load()
	if v == nil {
		return true
	}
	survey := judge.SurveyAlone(self, v.Nodes, sd.health.Report(), time.Now())
	me := client.Node{Name: self, Links: make([]netip.AddrPort, 2)}
	return !slices.ContainsFunc(v.Nodes, func(h client.Node) bool {
		before := h.Name < self
		if h.Witness != sd.local.Witness {
			before = sd.local.Witness
		}
		return before && slices.ContainsFunc(survey.LinksBetween(me, h), func(c client.Component) bool { return c.State == client.Up })
	})
}

func (sd *sender) wants(target string) bool {
	return time.Since(sd.failed[target]) >= notify.RetryEvery
}

// sendToAll tries some targets at once, and returns the outcome for each.
func (nt *Notifier) sendToAll(ctx context.Context, m notify.Message, to []client.NotifyTarget) []error {
	return async.Map(to, func(target client.NotifyTarget) error { return nt.local.System.Deliver(ctx, target, m) })
}

// send delivers a message, and notes which targets this host has failed to reach.
func (sd *sender) send(ctx context.Context, m notify.Message, to []client.NotifyTarget) map[string]notify.Attempt {
	errs := sd.sendToAll(ctx, m, to)
	attempts := map[string]notify.Attempt{}
	for i, target := range to {
		a := notify.Attempt{Trouble: health.TroubleOf(errs[i], errs[i] != nil), Unconfirmed: errors.Is(errs[i], deliver.ErrUnconfirmed)}
		attempts[target.Name] = a
		if errs[i] != nil {
			sd.failed[target.Name] = time.Now()
			sd.local.Log.Warn("a notification could not be sent", "target", target.Name, "err", a.Trouble)
		}
	}
	return attempts
}
