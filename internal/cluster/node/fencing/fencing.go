// SPDX-License-Identifier: Apache-2.0

// Package fencing lets one of two servers continue without a witness, once a fence device has proven the other to be off.
//
// It acts only on a promise of the other server (package ties), and promises are kept in memory. So a server that boots
// alone fences nobody. After a cut cable both have one, and they take turns, by the order of their names:
//
//	0 s   the last promise
//	3 s   the first server may switch the second off
//	13 s  its agent is ended
//	16 s  the second may switch the first off
//	24 s  a proof comes too late from here on
//	25 s  the promises end, and each primary continues alone
//
// The first server counts from when it sent its last request, and the second from when it answered. So the turns can't overlap.
package fencing

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"sync"
	"syscall"
	"time"

	"tandem/client"
	"tandem/internal/cluster/fence"
	"tandem/internal/cluster/node/health"
	"tandem/internal/cluster/node/member"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/ties"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
)

const (
	firstTurnBegins  = 3 * time.Second
	firstTurnEnds    = 13 * time.Second
	secondTurnBegins = 16 * time.Second
	proofTime        = ties.PromiseTime - time.Second // the two clocks may run at different rates
)

// Fencer gets promises from the other server, and fences it.
type Fencer struct {
	Devices *Devices
	Ties    *ties.Keeper
	Table   *processes.Table
	Health  *health.Monitor
	Member  *member.Member

	peer *http.Client // only Ask uses it

	mu      sync.Mutex
	promise ties.Promise
	asked   time.Time // when the request for that promise was sent
	waived  time.Time
	silent  bool // the last request got no answer at all
}

// Ask renews the promise, while there are reservations and this server could fence the other.
func (f *Fencer) Ask(ctx context.Context) {
	ds := f.Devices
	s := ds.records.Newest()
	partner, _, armed := ds.armed(s)
	if !armed || len(s.ReservedBy(partner.Name, ds.records.Self())) == 0 {
		f.peer = nil
		return
	}
	if f.peer == nil {
		f.peer = ds.peers.PeerClient(partner, time.Second)
	}
	var promise ties.Promise
	asked := time.Now()
	err := ds.peers.AskBy(ctx, f.peer, partner, "POST", "promise", nil, &promise)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.silent = err != nil && !errors.Is(err, syscall.ECONNREFUSED) && !errors.As(err, new(client.Failure))
	if err == nil && asked.After(f.waived) {
		f.promise, f.asked = promise, asked
	}
}

// Waive frees the other server from its promise about a VM.
func (f *Fencer) Waive(_ context.Context, vm string) (struct{}, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.promise, vm)
	f.waived = time.Now()
	return struct{}{}, nil
}

// isJustified reports whether this server has lost the other one entirely, and would lack no write if that were off now.
func (f *Fencer) isJustified() (asked time.Time, _ bool) {
	f.mu.Lock()
	promise, asked, silent := maps.Clone(f.promise), f.asked, f.silent
	f.mu.Unlock()
	if !silent || time.Since(asked) >= proofTime {
		return asked, false
	}
	waiting := false
	for _, p := range f.Table.Replicas() {
		switch status, err := p.Client.Status(); {
		case err != nil:
			return asked, false
		case status.State == control.Solo:
		case status.State == control.Claiming && cmp.Or(promise[p.VM], f.Ties.Held(p.VM)).Epoch == status.Epoch:
			waiting = true
		default:
			return asked, false
		}
	}
	return asked, waiting
}

// Fence switches the other server off if it is this one's turn, and continues alone once that server is proven to be off.
func (f *Fencer) Fence(ctx context.Context) {
	ds := f.Devices
	partner, d, armed := ds.armed(ds.records.Newest())
	if !armed {
		return
	}
	off, err := f.prove(ctx, partner.Name, d)
	if _, stillJustified := f.isJustified(); !off || !stillJustified {
		if err != nil {
			ds.local.Log.Warn("could not prove that the other server is off", "host", partner.Name, "err", err)
		}
		return
	}
	f.mu.Lock()
	f.promise, f.asked = nil, time.Time{}
	f.mu.Unlock()
	f.Ties.Unbind()
	ds.records.EventSoon(ctx, "", records.KindFenced, partner.Name+" is off, as its fence device confirms, so "+ds.records.Self()+" continues alone: switch it on again after the repair")
	ctx, cancel := context.WithTimeout(ctx, ties.PromiseTime)
	defer cancel()
	if err := f.Member.ContinueWithout(ctx, partner.Name); err != nil {
		ds.local.Log.Error("could not continue without the server that was fenced: run tandem cluster dead", "host", partner.Name, "err", err)
	}
}

// prove returns the status of the other server's device, after switching it off if this server may.
func (f *Fencer) prove(ctx context.Context, partner string, d registry.FenceDevice) (off bool, _ error) {
	asked, justified := f.isJustified()
	if !justified {
		return false, nil
	}
	ctx, cancel := context.WithDeadline(ctx, asked.Add(proofTime))
	defer cancel()
	begins, ends := asked.Add(firstTurnBegins), asked.Add(firstTurnEnds)
	if f.Devices.records.Self() > partner {
		begins, ends = slices.MaxFunc([]time.Time{begins, f.Ties.Answered().Add(secondTurnBegins)}, time.Time.Compare), asked.Add(proofTime)
	}
	// A server that answers on the LAN is left to serve its own primaries, and one without a LAN could serve none.
	var failure error
	if now := time.Now(); now.After(begins) && now.Before(ends) && !f.Health.LacksLAN() && len(f.Health.StillRunning([]string{partner})) == 0 {
		turn, cancel := context.WithDeadline(ctx, ends)
		defer cancel()
		_, failure = f.Devices.run(turn, d, fence.Off)
	}
	off, err := f.Devices.run(ctx, d, fence.Status)
	return off, cmp.Or(failure, err)
}
