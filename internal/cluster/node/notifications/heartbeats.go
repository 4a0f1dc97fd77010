// SPDX-License-Identifier: Apache-2.0

package notifications

import (
	"context"
	"maps"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/node/health"
	"tandem/internal/cluster/notify"
)

// HeartbeatPass is how often a daemon checks whether a heartbeat is due.
const HeartbeatPass = 5 * time.Second

// heartbeatSender sends one machine's heartbeats. Every machine sends its own, so they need no agreement in etcd on whose turn it is,
// and the loss of one leaves no gap.
type heartbeatSender struct {
	*Notifier
	byTarget map[string]heartbeatState // by the target's digest, so that a target that was changed is tried at once
}

// heartbeatState records this machine's attempts to reach one target.
type heartbeatState struct {
	tried        time.Time
	failingSince time.Time // zero if the last attempt has succeeded
}

// NewHeartbeats returns the pass that tells outside services that the cluster works.
func (nt *Notifier) NewHeartbeats() func(context.Context, *etcd.Client) error {
	return (&heartbeatSender{Notifier: nt, byTarget: map[string]heartbeatState{}}).pass
}

func (h *heartbeatSender) pass(ctx context.Context, c *etcd.Client) (failed error) {
	l, err := c.Ledger(ctx)
	if err != nil {
		return err
	}
	due := h.due(l.Heartbeats)
	if len(due) == 0 {
		return nil
	}
	s, err := c.Current(ctx) // this needs a quorum, but also succeeds while etcd is full and refuses writes
	if err != nil || h.records.Trouble() != nil || h.records.Votes().Refuses != nil {
		return err
	}
	now := time.Now()
	survey := judge.SurveyOf(s, now)
	if survey.WhyNoHeartbeat(l.Targets) != "" {
		return nil
	}
	for at, err := range h.sendToAll(ctx, notify.Message{}, due) {
		trouble := health.TroubleOf(err, err != nil)
		if !h.note(due[at], trouble, now) {
			continue
		}
		failed = h.editLedger(ctx, func(l *notify.Ledger) error {
			l.NoteHeartbeat(due[at].Name, h.records.Self(), trouble, survey.HeartbeatSenders(), now)
			return nil
		})
	}
	return failed
}

// due returns the targets whose period is over, and forgets the targets that are gone.
func (h *heartbeatSender) due(targets []client.NotifyTarget) []client.NotifyTarget {
	maps.DeleteFunc(h.byTarget, func(digest string, _ heartbeatState) bool {
		return !slices.ContainsFunc(targets, func(t client.NotifyTarget) bool { return t.Digest() == digest })
	})
	return slices.DeleteFunc(slices.Clone(targets), func(t client.NotifyTarget) bool {
		p, period := h.byTarget[t.Digest()], t.Every()
		if !p.failingSince.IsZero() {
			period = min(period, notify.RetryEvery)
		}
		return time.Since(p.tried) < period-HeartbeatPass/2
	})
}

// note remembers an attempt, and reports whether the cluster should know its outcome. A failure counts only once a retry has failed too.
func (h *heartbeatSender) note(t client.NotifyTarget, trouble string, now time.Time) bool {
	p := h.byTarget[t.Digest()]
	p.tried = now
	switch {
	case trouble == "":
		p.failingSince = time.Time{}
	case p.failingSince.IsZero():
		p.failingSince = now
		h.local.Log.Warn("a heartbeat could not be sent", "target", t.Name, "err", trouble)
	}
	h.byTarget[t.Digest()] = p
	return trouble == "" || now.Sub(p.failingSince) >= notify.RetryEvery-HeartbeatPass/2
}
