// SPDX-License-Identifier: Apache-2.0

package notifications

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"tandem/api"
	"tandem/etcd"
	"tandem/host/deliver"
	"tandem/node/health"
	"tandem/node/local"
	"tandem/nodeapi"
	"tandem/notify"
)

const notificationTarget = "notification target"

// editLedger changes the cluster's ledger, which other hosts change too.
func (nt *Notifier) editLedger(ctx context.Context, edit func(*notify.Ledger) error) error {
	c, err := nt.records.Connected()
	if err != nil {
		return err
	}
	return local.Insist(ctx, func(err error) bool { return errors.Is(err, etcd.ErrChanged) }, func() error { return c.EditLedger(ctx, edit) })
}

func (nt *Notifier) GetNotifications(r *http.Request) (any, error) {
	list := []nodeapi.NotificationTarget{}
	err := nt.editLedger(r.Context(), func(l *notify.Ledger) error {
		for _, t := range l.Targets {
			info := nodeapi.NotificationTarget{Name: t.Name, Address: t.String(), SMTP: t.SMTP, From: t.From, To: t.To, Digest: t.Digest()}
			for _, d := range l.Outbox {
				if trouble, waits := d.Troubles[t.Name]; waits {
					info.Waiting, info.Trouble = info.Waiting+1, cmp.Or(info.Trouble, trouble)
				}
			}
			list = append(list, info)
		}
		return nil
	})
	return list, err
}

func (nt *Notifier) PutNotification(r *http.Request) (any, error) {
	t, err := api.Read[notify.Target](r)
	if err != nil {
		return nil, err
	}
	if t.Name = r.PathValue("name"); !etcd.ValidName(t.Name) {
		return nil, api.Refuse("%.80q is not a valid name: use at most 63 letters, digits, '-', '_' and '.'", t.Name)
	}
	if err := t.Check(); err != nil {
		return nil, api.Refuse("%w", err)
	}
	return struct{}{}, nt.editLedger(r.Context(), func(l *notify.Ledger) error {
		l.Targets = append(slices.DeleteFunc(l.Targets, func(old notify.Target) bool { return old.Name == t.Name }), t)
		if len(l.Targets) > notify.MaxTargets {
			return api.Refuse("a cluster has at most %d targets: remove one, or give one several recipients", notify.MaxTargets)
		}
		return nil
	})
}

// withTarget edits the ledger for a request that names a target.
func (nt *Notifier) withTarget(r *http.Request, do func(*notify.Ledger, notify.Target)) error {
	return nt.editLedger(r.Context(), func(l *notify.Ledger) error {
		t, known := l.Target(r.PathValue("name"))
		if !known {
			return api.NotFound(notificationTarget, r.PathValue("name"))
		}
		do(l, t)
		return nil
	})
}

func (nt *Notifier) DeleteNotification(r *http.Request) (any, error) {
	return struct{}{}, nt.withTarget(r, func(l *notify.Ledger, t notify.Target) { l.Remove(t.Name) })
}

func (nt *Notifier) PostNotificationTest(r *http.Request) (any, error) {
	var target notify.Target
	if err := nt.withTarget(r, func(_ *notify.Ledger, t notify.Target) { target = t }); err != nil {
		return nil, err
	}
	if err := deliver.Send(r.Context(), target, notify.TestMessage(nt.records.Self(), time.Now())); err != nil {
		return nil, api.Failf(http.StatusBadGateway, "%s could not send to %s (%s): %s; check the address, and that this host may reach it",
			nt.records.Self(), target.Name, target, health.TroubleOf(err, true))
	}
	return struct{}{}, nil
}
