// SPDX-License-Identifier: Apache-2.0

package nbd

import (
	"context"
	"errors"
	"fmt"

	"tandem/internal/machine/event"
	"tandem/internal/services/store/wire"
)

// CheckEpoch returns ErrFenced if a later epoch of a VM has opened an export. It changes nothing in the store.
func CheckEpoch(ctx context.Context, url string, user wire.User, epoch event.Epoch) error {
	t, err := parseURL(url)
	if err == nil {
		err = checkEpoch(ctx, t, user, epoch)
	}
	if err != nil {
		return fmt.Errorf("disk %s: %w", url, err)
	}
	return nil
}

func checkEpoch(ctx context.Context, t target, user wire.User, epoch event.Epoch) error {
	n := wire.Name{Export: t.export, Epoch: uint64(epoch)}
	s, err := reach(ctx, t, func(s *session) error {
		if err := s.introduce(user, n); err != nil {
			return err
		}
		return s.ask(wire.OptInfo, n.String())
	})
	if err == nil {
		s.raw.Close()
	}
	return err
}

// Advance lets a disk continue in a later epoch. It does not wait, but no request that is submitted afterwards reaches the store
// before the store has recorded that epoch. If another copy has opened a later epoch than the disk's meanwhile, the disk is fenced.
func (d *Disk) Advance(epoch event.Epoch) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if epoch <= d.epoch {
		return nil
	}
	if d.unchecked == 0 {
		d.unchecked = d.epoch
	}
	if d.epoch = epoch; d.session != nil {
		d.session.raw.Close()
	}
	return nil
}

var errAdvanced = errors.New("the VM has entered a new epoch")

// connectAgain opens the disk's next connection, in its current epoch.
func (d *Disk) connectAgain(ctx context.Context) (*session, error) {
	d.mu.Lock()
	n, unchecked := d.name(), d.unchecked
	d.mu.Unlock()
	if unchecked != 0 {
		if err := checkEpoch(ctx, d.target, d.user, unchecked); err != nil {
			return nil, err
		}
		d.mu.Lock()
		d.unchecked = 0 // from now on, the store may have the new epoch from this disk itself
		d.mu.Unlock()
	}
	s, err := connect(ctx, d.target, d.user, n)
	if err != nil {
		return nil, err
	}
	if err := d.resume(s, event.Epoch(n.Epoch)); err != nil {
		s.raw.Close()
		return nil, err
	}
	return s, nil
}
