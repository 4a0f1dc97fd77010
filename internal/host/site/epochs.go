// SPDX-License-Identifier: Apache-2.0

package site

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"

	"tandem/internal/core/vswitch"
	"tandem/internal/core/world"
	"tandem/internal/host/nbd"
	"tandem/internal/host/volume"
	"tandem/internal/machine/event"
	"tandem/internal/services/filedisk"
	"tandem/internal/services/store/wire"
)

// The arbiter normally keeps an outdated backup from taking over. But a server that continues alone has only its own records, and
// grants that backup the epoch which the primary has won elsewhere. So the shared disks keep the epoch too (design §6):
//
//  1. A primary that wins a claim tells its shared disks, before they take another request.
//  2. A backup that takes over first makes sure that no shared disk was opened after the epoch that it continues.

// sharedDisks are those that a site has opened for an epoch.
type sharedDisks struct {
	mu      sync.Mutex
	advance map[string]func(event.Epoch) error // by address; a disk that was closed stays until its address is opened again
	checked map[string]event.Epoch             // by address: the takeover for which rule 2 has passed
}

func (d *sharedDisks) opened(address string, advance func(event.Epoch) error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.advance == nil {
		d.advance = map[string]func(event.Epoch) error{}
	}
	d.advance[address] = advance
}

// enter is rule 1.
func (d *sharedDisks) enter(epoch event.Epoch) (err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for address, advance := range d.advance {
		if e := advance(epoch); e != nil {
			err = errors.Join(err, fmt.Errorf("disk %s: %w", address, e))
		}
	}
	return err
}

// check is rule 2 for one disk. It asks only once for each takeover, because an attempt that fails may have opened the disk.
func (d *sharedDisks) check(address string, user wire.User, takeover event.Epoch) error {
	d.mu.Lock()
	passed := d.checked[address] == takeover
	d.mu.Unlock()
	if passed || takeover < 2 {
		return nil
	}
	if err := volume.Of(address).CheckEpoch(context.Background(), user, takeover-1); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.checked == nil {
		d.checked = map[string]event.Epoch{}
	}
	d.checked[address] = takeover
	return nil
}

// openUnused opens the devices, unless another copy has opened a shared disk in the same epoch or a later one.
func (s *Site) openUnused(epoch event.Epoch) (d world.Devices, err error) {
	errs := make([]error, len(s.cfg.Slots))
	var asking sync.WaitGroup
	for i, slot := range s.cfg.Slots {
		m, user := s.medium(event.DeviceID(i)), s.userFor(slot)
		asking.Go(func() {
			errs[i] = errors.Join(s.shared.check(s.withLent(m.source), user, epoch), s.shared.check(s.withLent(m.mirror), user, epoch))
		})
	}
	asking.Wait()
	if err = errors.Join(errs...); err != nil {
		return d, err
	}
	return s.OpenNow(epoch)
}

// takeOver opens the devices for a backup that has won an epoch.
func (s *Site) takeOver(epoch event.Epoch) (world.Devices, error) {
	d, err := s.openUnused(epoch)
	if hasLaterEpoch(err) {
		return d, s.explainRefusal(epoch, err)
	}
	return d, err
}

func hasLaterEpoch(err error) bool {
	return errors.Is(err, world.ErrOutdated) || errors.Is(err, filedisk.ErrFenced) || errors.Is(err, vswitch.ErrStale)
}

// MaxSkipped is how many epochs one start skips at most.
const MaxSkipped = 64

// OpenForBoot is OpenNow for a primary that may skip epochs, because the arbiter may lack some that were used. isBehind says that it
// needs a later one. An epoch that a shared disk already knows does not do, because it would not fence the copy that has used it.
func (s *Site) OpenForBoot(epoch event.Epoch) (d world.Devices, isBehind bool, err error) {
	if d, err = s.openUnused(epoch); !errors.Is(err, nbd.ErrFenced) {
		return d, hasLaterEpoch(err), err
	}
	return d, slices.ContainsFunc(s.cfg.Slots, func(slot Slot) bool { // a store also refuses a disk that somebody else has
		v, ctx := volume.Of(slot.Disk), context.Background()
		return hasLaterEpoch(v.CheckEpoch(ctx, s.userFor(slot), max(epoch-1, 1))) && v.CheckEpoch(ctx, s.userFor(slot), math.MaxInt64) == nil
	}), err
}

// explainRefusal decides whether a device's refusal is final. It is not if the arbiter has a later claim, because a backup may
// follow that claim's winner. The replicated disks of an outdated copy are stale, although its claim has marked them as current.
func (s *Site) explainRefusal(epoch event.Epoch, refusal error) error {
	record, err := s.cfg.Arbiter.Read()
	if err != nil || record.Epoch > epoch {
		return errors.Join(errors.New(refusal.Error()), err) // without its type
	}
	if s.HasReplicated() {
		s.marking.Lock()
		defer s.marking.Unlock()
		if err := s.cfg.Disks.Distrust(); err != nil {
			return err
		}
	}
	if !errors.Is(refusal, world.ErrOutdated) {
		refusal = fmt.Errorf("%w: %w", world.ErrOutdated, refusal)
	}
	return refusal
}

func (s *Site) userFor(slot Slot) wire.User {
	user := s.user
	user.Many = slot.Many
	return user
}
