// SPDX-License-Identifier: Apache-2.0

package notifications

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/node/health"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/notify"
)

const notificationTarget = "notification target"

// editLedger changes the cluster's ledger, which other hosts change too.
func (nt *Notifier) editLedger(ctx context.Context, edit func(*notify.Ledger) error) error {
	c, err := nt.records.Connected()
	if err == nil {
		_, err = c.Current(ctx) // another host may just have taken a request
	}
	if err != nil {
		return err
	}
	return local.RetryWhile(ctx, func(err error) bool { return errors.Is(err, etcd.ErrChanged) }, func() error { return c.EditLedger(ctx, edit) })
}

// GetNotifications lists the targets, each with its waiting messages and its last error.
func (nt *Notifier) GetNotifications(ctx context.Context) ([]client.NotificationTarget, error) {
	list := []client.NotificationTarget{}
	err := nt.editLedger(ctx, func(l *notify.Ledger) error {
		for _, t := range l.AllTargets() {
			info := client.NotificationTarget{Name: t.Name, Address: t.String(), SMTP: t.SMTP, From: t.From, To: t.To, Digest: t.Digest(), RemindSeconds: t.RemindSeconds,
				MonthlyReport: t.MonthlyReport}
			for _, d := range l.Outbox {
				if trouble, waits := d.Troubles[t.Name]; waits {
					info.Waiting, info.Trouble = info.Waiting+1, cmp.Or(info.Trouble, trouble)
				}
			}
			info.Trouble = cmp.Or(info.Trouble, l.Failures[t.Name].Text())
			if t.Heartbeat != "" {
				info.EverySeconds = int64(t.Every().Seconds())
				if why := judge.SurveyOf(nt.records.Newest(), time.Now()).WhyNoHeartbeat(l.Targets); why != "" {
					info.Trouble = "no heartbeat is sent, because " + why
				}
			}
			list = append(list, info)
		}
		return nil
	})
	return list, err
}

// PutNotification adds or replaces a target.
func (nt *Notifier) PutNotification(ctx context.Context, name string, given client.NotifyTarget) (struct{}, error) {
	given.Name = name
	if !etcd.ValidName(name) {
		return struct{}{}, api.Refuse("%.80q is not a valid name: use at most 63 letters, digits, '-', '_' and '.'", name)
	}
	return struct{}{}, nt.editLedger(ctx, func(l *notify.Ledger) error {
		t := given
		old, _ := l.Target(name)
		t.Keep(old, api.KeptFields(ctx))
		if err := t.Check(); err != nil {
			return api.Refuse("%w", err)
		}
		l.Put(t)
		if len(l.AllTargets()) > client.MaxTargets {
			return api.Refuse("a cluster has at most %d targets: remove one, or give one several recipients", client.MaxTargets)
		}
		return nil
	})
}

// withTarget edits the ledger for a request that names a target.
func (nt *Notifier) withTarget(ctx context.Context, name string, do func(*notify.Ledger, client.NotifyTarget)) error {
	return nt.editLedger(ctx, func(l *notify.Ledger) error {
		t, known := l.Target(name)
		if !known {
			return api.NotFound(notificationTarget, name)
		}
		do(l, t)
		return nil
	})
}

// DeleteNotification removes a target.
func (nt *Notifier) DeleteNotification(ctx context.Context, name string) (struct{}, error) {
	return struct{}{}, nt.withTarget(ctx, name, func(l *notify.Ledger, t client.NotifyTarget) { l.Remove(t.Name) })
}

// PostNotificationTest sends a test message from this host. A success ends the target's failure.
func (nt *Notifier) PostNotificationTest(ctx context.Context, name string) (struct{}, error) {
	var target client.NotifyTarget
	if err := nt.withTarget(ctx, name, func(_ *notify.Ledger, t client.NotifyTarget) { target = t }); err != nil {
		return struct{}{}, err
	}
	if err := nt.local.System.Deliver(ctx, target, notify.TestMessage(nt.records.Self(), time.Now())); err != nil {
		return struct{}{}, api.Failf(http.StatusBadGateway, "%s could not send to %s (%s): %s; check the address, and that this host may reach it",
			nt.records.Self(), target.Name, target, health.TroubleOf(err, true))
	}
	return struct{}{}, nt.editLedger(ctx, func(l *notify.Ledger) error { l.Delivered(name); return nil })
}
