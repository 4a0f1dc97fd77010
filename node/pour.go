// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"tandem/api"
	"tandem/cluster"
	"tandem/host/control"
	"tandem/host/etcd"
	"tandem/host/site"
	"tandem/host/snapshot"
	"tandem/machine/event"
	"tandem/registry"
	"tandem/world"
)

// restTime is how long a VM may take to end whose disks are to be filled, or etcd to answer.
const restTime = time.Minute

// take waits until no copy of a VM runs, and takes its next epoch, so that none of an older one can
// go on. keeps says whether this host's copies of its replicated disks are current in that epoch.
func (n *Node) take(ctx context.Context, v registry.VM, token string, keeps func(*registry.Snapshot) (bool, error)) (s *registry.Snapshot, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, restTime, fmt.Errorf("could not get exclusive use of the VM's disks within %v", restTime))
	defer cancel()
	var last error
	for ctx.Err() == nil {
		if s, last = n.tryTake(ctx, v, token, keeps); last == nil || errors.As(last, new(api.Failure)) {
			return s, last
		}
		time.Sleep(tick)
	}
	return nil, fmt.Errorf("%w: %w", context.Cause(ctx), last)
}

func (n *Node) tryTake(ctx context.Context, v registry.VM, token string, keeps func(*registry.Snapshot) (bool, error)) (*registry.Snapshot, error) {
	c, s, err := n.look(ctx)
	if err != nil {
		return nil, err
	}
	cl := s.Claims[v.Name]
	if cl.Owner != token && !hasEnded(s, v, n.set.Name, token) {
		return nil, fmt.Errorf("%s has not stopped yet", v.Name)
	}
	if cl.Owner == token { // the answer was lost
		return s, nil
	}
	next := registry.Claim{Epoch: cl.Epoch + 1, Owner: token}
	current, err := keeps(s)
	if err == nil && current {
		err = n.markCurrent(v.Name, diskClaim(next))
	}
	if err != nil {
		return nil, err
	}
	// The VM counts as off from the moment on in which we have the epoch.
	off := registry.Copy{Token: token, Role: rolePrimary, Epoch: cl.Epoch + 1, End: control.EndOff, Why: "its disks were filled"}
	if err := c.SaveCopy(ctx, v.Name, n.set.Name, off); err != nil {
		return nil, err
	}
	s.Claims[v.Name] = next
	return s, c.TakeEpoch(ctx, v.Name, off.Epoch, token)
}

// hasEnded reports whether no copy of a VM could go on, as far as is known. What a host said of the backup that it had is gone once
// it has tried to take the next epoch itself, which it does for a VM that has ended.
func hasEnded(s *registry.Snapshot, v registry.VM, host, token string) bool {
	in, is := instanceOf(s, v), s.Copies[v.Name][host]
	tried := is.Token == token && is.Epoch == s.Claims[v.Name].Epoch+1
	runs := func(c cluster.Copy) bool { return mayRun(s, c) && (!tried || c.Host != host) }
	return !mayRun(s, in.Primary) && !slices.ContainsFunc(in.Backups(), runs) && !mayRun(s, in.Next)
}

// mayRun reports a copy that has not ended, unless an operator vouches that its host is off.
func mayRun(s *registry.Snapshot, c cluster.Copy) bool {
	h, _ := s.Node(c.Host)
	_, up := s.Alive[c.Host]
	return there(c) && (up || h.Dead == "")
}

// there reports a copy that has not ended, as far as is known.
func there(c cluster.Copy) bool {
	return c.State != cluster.NoCopy && c.State != cluster.Dead && c.State != cluster.PoweredOff
}

// arbiterOf has a VM's disks opened as those of the cluster's VM.
type arbiterOf struct {
	world.Arbiter
	id string
}

// ID is what package site asks for.
func (a arbiterOf) ID() string { return a.id }

// pour takes the next epoch of a VM, opens its disks in it and writes to them.
func (n *Node) pour(ctx context.Context, v registry.VM, f filling, now *registry.Filling) error {
	token := newToken()
	s, err := n.take(ctx, v, token, func(s *registry.Snapshot) (bool, error) { return n.canFillHere(s, v, f) })
	if err != nil {
		return err
	}
	began, epoch := s.Claims[f.Of].Epoch, s.Claims[v.Name].Epoch
	now.Epoch = epoch
	woken, wake := wakeChannel()
	slots := make([]site.Slot, len(v.Spec.Disks))
	for _, slot := range f.Slots {
		if !site.IsReplicated(v.Spec.Disks[slot]) {
			slots[slot].Disk = addressOf(v.Spec.Disks[slot])
		}
	}
	devices, err := site.New(site.Config{VM: v.Name, Owner: token, Arbiter: arbiterOf{id: s.Identity.ID}, Slots: slots, Wake: wake}).OpenNow(event.Epoch(epoch))
	if err != nil {
		return err
	}
	defer site.Close(devices)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	said := time.Now()
	progress := func(b uint64) {
		now.Done += b
		if time.Since(said) > loadEvery {
			said = time.Now()
			cancelIf(cancel, n.tell(ctx, v, *now))
		}
	}
	for _, slot := range f.Slots {
		from, err := n.source(ctx, s, f, slot)
		if err != nil {
			return fmt.Errorf("disk %d: %w", slot, err)
		}
		if disk := v.Spec.Disks[slot]; site.IsReplicated(disk) {
			err = n.writeReplicated(v.Name, addressOf(disk), v.Spec.Sizes[slot], func(to world.Disk, woken <-chan struct{}) error {
				return snapshot.Pour(ctx, to, woken, from, true, progress)
			})
		} else {
			err = snapshot.Pour(ctx, devices.Disks[slot], woken, from, f.Empty, progress)
		}
		from.Close()
		if err != nil {
			return fmt.Errorf("disk %d: %w", slot, err)
		}
	}
	if err := n.fillVariables(ctx, v, f, epoch); err != nil {
		return err
	}
	if f.Of != "" && f.Snapshot == "" {
		err = n.retry(ctx, func(_ *etcd.Client, s *registry.Snapshot) error {
			if s.Claims[f.Of].Epoch != began {
				return refuse("%s was started while its disks were being copied: try again", f.Of)
			}
			return nil
		})
	}
	if err != nil {
		return err
	}
	return n.finishReplicated(v, f, s.Claims[v.Name])
}

func cancelIf(cancel context.CancelCauseFunc, err error) {
	if err != nil {
		cancel(err)
	}
}

var errForgotten = errors.New("the VM was deleted, or another operation is filling its disks")

// tell says how far it is. Only what makes it senseless is an error.
func (n *Node) tell(ctx context.Context, v registry.VM, now registry.Filling) error {
	c, s, err := n.look(ctx)
	if err != nil {
		return nil // etcd is silent for a moment
	}
	is, known := s.VM(v.Name)
	if f := s.Filling(is); !known || f == nil || !is.Made.Equal(v.Made) || f.Node != now.Node || f.Boot != now.Boot {
		return errForgotten
	}
	_ = c.SaveFilling(ctx, s, v.Name, &now) // the next one tells more
	return nil
}
