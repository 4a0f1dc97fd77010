// SPDX-License-Identifier: Apache-2.0

package snapshot

import (
	"context"
	"errors"
	"fmt"
	"time"

	"tandem/internal/host/nbd"
	"tandem/internal/machine/event"
)

// Remote reads a disk of a store, one request at a time.
type Remote struct {
	*nbd.Disk
	ctx    context.Context
	woken  chan struct{}
	silent error // once a read has timed out, because its answer may still come
	id     uint64
}

// Look opens a store's disk as it is, whoever has it.
func Look(ctx context.Context, disk string) (*Remote, error) {
	return dialRemote(ctx, func(wake func()) (*nbd.Disk, error) { return nbd.DialReader(ctx, disk, wake) })
}

func dialRemote(ctx context.Context, dial func(wake func()) (*nbd.Disk, error)) (r *Remote, err error) {
	r = &Remote{ctx: ctx, woken: make(chan struct{}, 1)}
	r.Disk, err = dial(func() {
		select {
		case r.woken <- struct{}{}:
		default:
		}
	})
	return r, err
}

// storeTime is how long the store may take to answer.
const storeTime = time.Minute

// ReadAt implements Source.
func (r *Remote) ReadAt(b []byte, off uint64) error {
	if r.silent != nil {
		return r.silent
	}
	r.id++
	r.Submit(event.DiskRequest{ID: r.id, Op: event.DiskRead, Offset: off, Length: uint64(len(b))})
	timeout := time.NewTimer(storeTime)
	defer timeout.Stop()
	for {
		if done, ok := r.Poll(); ok && done.Status != event.DiskOK {
			return r.whyUnreadable()
		} else if ok {
			copy(b, done.Data)
			return nil
		}
		select {
		case <-r.woken:
		case <-r.ctx.Done():
			return r.ctx.Err()
		case <-timeout.C:
			r.silent = fmt.Errorf("the store has not answered for %v: %w", storeTime, r.Lost())
			return r.silent
		}
	}
}

// ErrDiskDamaged is wrapped by the error of a read that a store has refused because of its checksums.
var ErrDiskDamaged = errors.New("the disk is damaged on its store")

// whyUnreadable asks the store, because NBD has only one code for all causes.
func (r *Remote) whyUnreadable() error {
	ctx, cancel := context.WithTimeout(r.ctx, 5*time.Second)
	defer cancel()
	if found, err := r.Damage(ctx); err == nil && found.Damaged > 0 {
		return fmt.Errorf("%w, first at byte %d: restore a snapshot, or overwrite the damaged files in the guest", ErrDiskDamaged, found.FirstByte)
	}
	return errors.New("the store can no longer read the disk: the store's log has the reason")
}
