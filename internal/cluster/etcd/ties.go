// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"tandem/internal/base/async"
	"tandem/internal/cluster/registry"
)

// This file lets a primary that holds the tie-breaker win a claim without etcd.
//
// The rule: while an epoch is reserved, etcd refuses every claim of it (ErrReserved), and only the daemon on the primary's host can
// grant it, through a file in the TieDir. So the epoch still has at most one owner. The file is durable before the primary can
// see it, so after a power cut the daemon still knows that the epoch was used. This assumes that nobody ends a reservation
// while its holder may have used it, which package tiebreak argues.

// ErrReserved is the answer to a claim of an epoch that is reserved.
var ErrReserved = errors.New("the primary holds the tie-breaker, and may have continued alone")

// toStored encodes a reservation as a claim of the next epoch. A release that knows no reservations then concludes that it has lost that epoch.
func toStored(c registry.Claim) registry.Claim {
	if c.Reserved {
		c.Epoch++
	}
	return c
}

func fromStored(c registry.Claim) registry.Claim {
	if c.Reserved {
		c.Epoch--
	}
	return c
}

// ReplaceClaim makes, ends or completes a reservation, if the VM's claim is still that of the snapshot.
func (c *Client) ReplaceClaim(ctx context.Context, s *registry.Snapshot, vm string, claim registry.Claim) error {
	key := claimKey(vm)
	return c.writeIf(ctx, unchanged(key, s.Mods[key]), clientv3.OpPut(key, encode(toStored(claim))))
}

// TieDir has a file for each VM whose primary on this host has entered a reserved epoch. Only the daemon writes there.
type TieDir string

func (d TieDir) file(vm string) string { return filepath.Join(string(d), vm) }

// Claim returns the last claim that a VM's primary was given.
func (d TieDir) Claim(vm string) (registry.Claim, error) {
	b, err := os.ReadFile(d.file(vm))
	if err != nil {
		return registry.Claim{}, err
	}
	return decodeClaim(b)
}

// givenSuffix names a link to a VM's file. The name of a VM can't contain it.
const givenSuffix = "@given"

// Give lets a primary win a claim. The primary reads only the link, which appears once the file would survive a power cut.
func (d TieDir) Give(vm string, c registry.Claim) error {
	if err := WriteFile(d.file(vm), []byte(encode(c)), 0o644); err != nil {
		return err
	}
	_ = os.Remove(d.file(vm + givenSuffix)) // Link fails if it stays
	return os.Link(d.file(vm), d.file(vm+givenSuffix))
}

func (d TieDir) given(vm string) (registry.Claim, bool) {
	c, err := d.Claim(vm + givenSuffix)
	return c, d != "" && err == nil
}

// Forget removes the files of a VM.
func (d TieDir) Forget(vm string) error {
	return errors.Join(os.RemoveAll(d.file(vm+givenSuffix)), os.RemoveAll(d.file(vm)))
}

const (
	givenEvery    = 5 * time.Millisecond  // how often a claim looks at the TieDir
	reservedEvery = 50 * time.Millisecond // how often it asks whether a reservation has ended
)

// decide waits for the first verdict on a claim, from etcd or from this host's daemon.
func (a *Arbiter) decide(want registry.Claim, known held) (verdict, error) {
	ctx, cancel := context.WithTimeout(context.Background(), a.timeout)
	defer cancel()
	answered := make(chan answer, 1)
	a.notes.Go(func() {
		v, err := a.claimInEtcd(ctx, want, known)
		answered <- answer{verdict: v, err: err}
	})
	for {
		if given, is := a.ties.given(a.vm); is && given.Epoch == want.Epoch && given.Owner == want.Owner {
			return verdict{won: true, cur: held{Claim: given}}, nil
		}
		select {
		case r := <-answered:
			return r.verdict, r.err
		case <-time.After(givenEvery):
		}
	}
}

// claimInEtcd waits for the end of a reservation, which comes at once if only the primary's process has died.
func (a *Arbiter) claimInEtcd(ctx context.Context, want registry.Claim, known held) (verdict, error) {
	for {
		v, err := a.askUntil(ctx, func(ctx context.Context, c *Client) (v verdict, err error) {
			ours := want
			ours.Node, v.guard = c.cfg.Node, c.guard
			v.won, v.cur, err = c.tryClaim(ctx, a.vm, ours, known)
			if errors.Is(err, ErrReserved) {
				return v, nil // this is an answer, so the connection stays
			}
			return v, err
		})
		if err != nil || v.cur.Epoch >= want.Epoch {
			return v, err
		}
		if !async.Sleep(ctx, reservedEvery) {
			return v, ErrReserved
		}
		known = held{}
	}
}
