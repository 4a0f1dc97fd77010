// SPDX-License-Identifier: Apache-2.0

package processes

import (
	"context"
	"fmt"
	"strings"

	"tandem/client"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/records"
	"tandem/internal/host/control"
)

// saveEvent stores what a copy on this host has reported, and counts it for the metrics.
func (tb *Table) saveEvent(ctx context.Context, c *etcd.Client, vm string, r control.Record) error {
	e := tb.eventOf(vm, r)
	if err := records.MarkPlanned(ctx, c, vm, &e); err != nil {
		return err
	}
	if err := tb.records.AddEvent(ctx, c, vm, e); err != nil {
		return err
	}
	tb.mu.Lock()
	defer tb.mu.Unlock()
	counts := tb.counts[vm]
	switch {
	case e.Kind == records.KindDiverged:
		counts.Mismatches++
	case records.IsFailure(e):
		counts.UnplannedFailovers++
	}
	tb.counts[vm] = counts
	return nil
}

// eventOf turns what a copy on this host has reported into an event of its VM.
func (tb *Table) eventOf(vm string, r control.Record) client.Event {
	e := client.Event{Time: r.Time.UTC(), Node: tb.records.Self(), Kind: r.Kind, Text: r.Text, Epoch: r.Epoch, From: r.From, To: r.To, Cause: string(r.Cause),
		PauseMillis: r.PauseMillis}
	switch r.Kind {
	case "state":
		e.Detail = withHost(tb.records.Seen(), vm, r.Text)
		e.Text = fmt.Sprintf("%s → %s: %s", r.From, r.To, e.Detail)
	case "follower":
		e.Text = followerEvent(tb.records.Seen(), vm, r)
		e.Peer, _, _ = cutToken(tb.records.Seen(), vm, r.Text)
		_, e.Detail, _ = strings.Cut(r.Text, ": ")
	case "live":
		e.Text = fmt.Sprintf("the copy on %s is the VM now, from step %d", tb.records.Self(), r.Step)
	}
	return e
}
