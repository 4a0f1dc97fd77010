// SPDX-License-Identifier: Apache-2.0

package node

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"tandem/etcd"
	"tandem/ft"
	"tandem/host/control"
	"tandem/host/deliver"
	"tandem/notify"
	"tandem/registry"
)

// Every daemon feeds the cluster's ledger of notifications and delivers from it (package notify), so a host
// that has lost its LAN leaves the sending to the others. A daemon that cannot use etcd has a ledger of its own.

const (
	notifyEvery = 2 * time.Second
	resendEvery = 30 * time.Second
	// ownLedgerFile holds the targets, and what this host has told while it could not use etcd.
	ownLedgerFile = "notifications.json"
	// longestItem bounds the text of an item, which may quote a guest.
	longestItem = 500
)

// newsQueue holds what has happened on this host until it is in the ledger.
type newsQueue struct {
	mu    sync.Mutex
	items []notify.Item
}

func (q *newsQueue) add(items ...notify.Item) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.items = last(append(q.items, items...), notify.MaxNews)
}

func (q *newsQueue) take() (items []notify.Item) {
	q.mu.Lock()
	defer q.mu.Unlock()
	items, q.items = q.items, nil
	return items
}

// addEvent records an event of a VM, and has the operator notified if it deserves that.
func (n *Node) addEvent(ctx context.Context, c *etcd.Client, vm string, e registry.Event) error {
	err := c.AddEvent(ctx, vm, e)
	if item, is := newsOf(vm, e); is && err == nil {
		n.news.add(item)
	}
	return err
}

var newsKinds = map[string]notify.Kind{"restarted": notify.Restarted, kindDiverged: notify.Diverged, "crash": notify.Crashed, "disk-damaged": notify.DiskDamaged}

func newsOf(vm string, e registry.Event) (notify.Item, bool) {
	kind, text := newsKinds[e.Kind], vm+" on "+e.Node+": "+e.Text
	switch {
	case kind == notify.Restarted && e.Epoch == 0: // the guest has rebooted into another kernel
		kind = ""
	case e.Cause == causeSnapshotFailed:
		kind = notify.SnapshotFailed
	case e.To == control.Live && e.Cause != string(ft.HandedOver):
		kind, text = notify.Failover, fmt.Sprintf("%s has failed over to %s, and continues there", vm, e.Node)
	}
	return itemOf(kind, vm, text, e.Time), kind != ""
}

func itemOf(kind notify.Kind, subject, text string, since time.Time) notify.Item {
	return notify.Item{Kind: kind, Subject: subject, Text: fmt.Sprintf("%.*s", longestItem, text), Time: since}
}

func unprotectedItem(i VMInfo, now time.Time) notify.Item {
	return itemOf(notify.Unprotected, i.Name, joined(i.Name+" is "+i.Status, i.Detail), now)
}

// troubles lists what is wrong, and keeps the ledger's list of guarded VMs. A VM that has not been protected
// since it was started has lost nothing.
func (v *healthView) troubles(l *notify.Ledger, outages []registry.Outage, now time.Time) (list []notify.Item) {
	components := v.outageSubjects()
	for _, o := range outages {
		if c, known := components[o.Subject]; known && o.To.IsZero() {
			list = append(list, itemOf(notify.Outage, o.Subject, c.String(), o.From))
		}
	}
	var guarded []string
	for _, i := range v.vms {
		if i.Power && i.FT && !i.Deleted && (i.Protected || slices.Contains(l.Guarded, i.Name)) {
			if guarded = append(guarded, i.Name); !i.Protected {
				list = append(list, unprotectedItem(i, now))
			}
		}
	}
	l.Guarded = guarded
	return list
}

// notifier is one daemon's part in the notifications.
type notifier struct {
	*Node
	writer, ownWriter notify.Writer
	own               ownLedger
	failed            map[string]time.Time // by target: when this host last failed to reach it
}

// ownLedger has the cluster's targets and open troubles as this host last read them.
type ownLedger struct {
	notify.Ledger
	Alone bool `json:"alone,omitempty"` // it has told of an outage of etcd, which the cluster's ledger lacks
}

func (n *Node) notify(ctx context.Context) {
	path := filepath.Join(n.opt.State, ownLedgerFile)
	t := &notifier{Node: n, failed: map[string]time.Time{}}
	saved, err := os.ReadFile(path)
	if err != nil || json.Unmarshal(saved, &t.own) != nil {
		t.own = ownLedger{}
	}
	every(ctx, notifyEvery, func() {
		name := n.daemonInfo().Name
		if name == "" {
			return
		}
		t.writer.Host, t.ownWriter.Host = name, name
		if err := t.share(ctx); err == nil {
			t.ownWriter = notify.Writer{}
		} else if !errors.Is(err, etcd.ErrChanged) && ctx.Err() == nil {
			t.writer = notify.Writer{}
			t.alone(ctx, err)
		}
		if now, _ := json.Marshal(t.own); !bytes.Equal(now, saved) && etcd.WriteFile(path, now, 0o600) == nil {
			saved = now
		}
	})
}

// share brings the cluster's ledger up to date, and delivers one message from it.
func (t *notifier) share(ctx context.Context) error {
	c, err := t.connected()
	if err != nil {
		return err
	}
	var own ownLedger
	var m notify.Message
	var to []notify.Target
	news := t.news.take()
	err = c.EditLedger(ctx, func(l *notify.Ledger) error {
		view, now := t.health.view.Load(), time.Now()
		if len(l.Targets) == 0 {
			return nil
		}
		log, err := c.Outages(ctx)
		if err != nil {
			return err
		}
		if l.AddNews(news); t.own.Alone {
			l.AddOpen(t.own.Open)
		}
		if view != nil && view.revision >= log.Revision {
			t.writer.Step(l, view.troubles(l, log.Outages, now), now)
		}
		m, to = l.Take(t.wants, now)
		own.Targets, own.Open = l.Targets, l.Open
		return nil
	})
	if err != nil {
		t.news.add(news...)
		return err
	}
	if t.own = own; to == nil {
		return nil
	}
	troubles := t.send(ctx, m, to)
	return t.editLedger(ctx, func(l *notify.Ledger) error { l.Sent(m.ID, troubles); return nil })
}

// alone tells once that this host cannot use etcd, and what else it sees.
func (t *notifier) alone(ctx context.Context, why error) {
	now, l := time.Now(), &t.own.Ledger
	if info := t.daemonInfo(); !t.own.Alone && len(l.Targets) > 0 && t.speaks(info.Name) {
		troubles := append(slices.Clone(l.Open), itemOf(notify.Outage, KindEtcd, info.Name+" cannot use etcd, so it takes part in no failover: "+why.Error(), now))
		for _, c := range info.Health {
			if c.State == Down && c.Kind != KindEtcd {
				troubles = append(troubles, itemOf(notify.Outage, c.Subject(), c.String(), now))
			}
		}
		for _, i := range t.vmsHere() {
			troubles = append(troubles, unprotectedItem(i, now))
		}
		t.ownWriter.Step(l, troubles, now)
		t.own.Alone = len(l.Outbox) > 0
	}
	if m, to := l.Take(t.wants, now); to != nil {
		l.Sent(m.ID, t.send(ctx, m, to))
	}
}

// speaks reports whether this machine is the first of those that still reach each other. Servers come before witnesses.
func (t *notifier) speaks(self string) bool {
	v := t.health.view.Load()
	if v == nil {
		return true
	}
	y := surveyAlone(self, v.nodes, t.health.checks(), time.Now())
	me := registry.Node{Name: self, Links: make([]netip.AddrPort, 2)}
	return !slices.ContainsFunc(v.nodes, func(h registry.Node) bool {
		before := h.Name < self
		if h.Witness != t.opt.Witness {
			before = t.opt.Witness
		}
		return before && slices.ContainsFunc(y.linksBetween(me, h), func(c Component) bool { return c.State == Up })
	})
}

func (t *notifier) wants(target string) bool { return time.Since(t.failed[target]) >= resendEvery }

// send tries some targets at once, and returns the trouble with each.
func (t *notifier) send(ctx context.Context, m notify.Message, to []notify.Target) map[string]string {
	errs := make([]error, len(to))
	var wg sync.WaitGroup
	for i, target := range to {
		wg.Go(func() { errs[i] = deliver.Send(ctx, target, m) })
	}
	wg.Wait()
	troubles := map[string]string{}
	for i, target := range to {
		if troubles[target.Name] = troubleOf(errs[i], errs[i] != nil); errs[i] != nil {
			t.failed[target.Name] = time.Now()
			t.opt.Log.Warn("a notification could not be sent, and is tried again", "target", target.Name, "err", troubles[target.Name])
		}
	}
	return troubles
}
