// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"time"

	"tandem/api"
	"tandem/etcd"
	"tandem/host/deliver"
	"tandem/notify"
)

// NotificationTarget describes a target without its secrets.
type NotificationTarget struct {
	Name    string `json:"name"`
	Address string `json:"address"`
	Waiting int    `json:"waiting"`           // messages that it has not taken yet
	Trouble string `json:"trouble,omitempty"` // why the last attempt failed
}

const notificationTarget = "notification target"

// editLedger changes the cluster's ledger, which other hosts change too.
func (n *Node) editLedger(ctx context.Context, edit func(*notify.Ledger) error) error {
	c, err := n.connected()
	if err != nil {
		return err
	}
	return insist(ctx, func(err error) bool { return errors.Is(err, etcd.ErrChanged) }, func() error { return c.EditLedger(ctx, edit) })
}

func (n *Node) getNotifications(r *http.Request) (any, error) {
	list := []NotificationTarget{}
	err := n.editLedger(r.Context(), func(l *notify.Ledger) error {
		for _, t := range l.Targets {
			info := NotificationTarget{Name: t.Name, Address: t.String()}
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

func (n *Node) putNotification(r *http.Request) (any, error) {
	t, err := api.Read[notify.Target](r)
	if err != nil {
		return nil, err
	}
	if t.Name = r.PathValue("name"); !etcd.ValidName(t.Name) {
		return nil, refuse("%.80q is not a valid name: use at most 63 letters, digits, '-', '_' and '.'", t.Name)
	}
	if err := t.Check(); err != nil {
		return nil, refuse("%w", err)
	}
	return struct{}{}, n.editLedger(r.Context(), func(l *notify.Ledger) error {
		l.Targets = append(slices.DeleteFunc(l.Targets, func(old notify.Target) bool { return old.Name == t.Name }), t)
		if len(l.Targets) > notify.MaxTargets {
			return refuse("a cluster has at most %d targets: remove one, or give one several recipients", notify.MaxTargets)
		}
		return nil
	})
}

// withTarget edits the ledger for a request that names a target.
func (n *Node) withTarget(r *http.Request, do func(*notify.Ledger, notify.Target)) error {
	return n.editLedger(r.Context(), func(l *notify.Ledger) error {
		t, known := l.Target(r.PathValue("name"))
		if !known {
			return missing(notificationTarget, r.PathValue("name"))
		}
		do(l, t)
		return nil
	})
}

func (n *Node) deleteNotification(r *http.Request) (any, error) {
	return struct{}{}, n.withTarget(r, func(l *notify.Ledger, t notify.Target) { l.Remove(t.Name) })
}

func (n *Node) postNotificationTest(r *http.Request) (any, error) {
	var target notify.Target
	if err := n.withTarget(r, func(_ *notify.Ledger, t notify.Target) { target = t }); err != nil {
		return nil, err
	}
	if err := deliver.Send(r.Context(), target, notify.TestMessage(n.set.Name, time.Now())); err != nil {
		return nil, api.Failf(http.StatusBadGateway, "%s could not send to %s (%s): %s; check the address, and that this host may reach it",
			n.set.Name, target.Name, target, troubleOf(err, true))
	}
	return struct{}{}, nil
}

func notificationPath(name string) string { return "/notifications/" + url.PathEscape(name) }

// NotificationTargets lists where notifications go.
func (c *Client) NotificationTargets(ctx context.Context) (list []NotificationTarget, err error) {
	return list, c.call(ctx, "GET", "/notifications", nil, &list)
}

// SetNotificationTarget adds a target, or replaces the one of that name.
func (c *Client) SetNotificationTarget(ctx context.Context, t notify.Target) error {
	return c.call(ctx, "PUT", notificationPath(t.Name), t, nil)
}

// RemoveNotificationTarget removes a target.
func (c *Client) RemoveNotificationTarget(ctx context.Context, name string) error {
	return c.call(ctx, "DELETE", notificationPath(name), nil, nil)
}

// TestNotificationTarget has the daemon send a test message.
func (c *Client) TestNotificationTarget(ctx context.Context, name string) error {
	return c.call(ctx, "POST", notificationPath(name)+"/test", nil, nil)
}
