// SPDX-License-Identifier: Apache-2.0

package site

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"tandem/internal/core/world"
	"tandem/internal/machine/event"
	"tandem/internal/services/filedisk"
)

// The replicated disks that a cluster manages. A host's copies are current if their mark names the
// arbiter's newest claim. Two hosts can have that mark: the one that claimed, and its backup once
// that is synchronized.

func errNoAddress(address string) error {
	return fmt.Errorf("%q is not the address of a replicated disk: tandem disk list shows the addresses", address)
}

// file returns this host's file for a replicated disk.
func (s *Site) file(address string) (string, error) {
	switch {
	case !isAddress(address):
		return "", errNoAddress(address)
	case s.cfg.Disks == "":
		return "", fmt.Errorf("disk %s: only a VM in a cluster can have this kind of disk", address)
	}
	return s.cfg.Disks.Resolve(address), nil
}

// openReplicated opens this host's copy of a disk, once, and makes it at least so many bytes large.
// It never creates one: an empty file must not pass for a disk that was lost.
func (s *Site) openReplicated(address string, size uint64) (world.TrackedDisk, error) {
	path, err := s.file(address)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	d, opened := s.replicated[address]
	s.mu.Unlock()
	if opened && !d.Closed() {
		return d, nil
	}
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("this host has no copy of the disk %s: %s is missing", address, path)
	}
	if d, err = filedisk.OpenArriving(path, s.Origins.Of(strings.TrimPrefix(address, world.ReplicatedPrefix)), s.cfg.Wake); err != nil {
		return nil, err
	}
	if err := d.Grow(size); err != nil {
		return nil, errors.Join(fmt.Errorf("enlarge the disk %s: %w", path, err), d.Close())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.replicated[address] = d
	return d, nil
}

// Arriving returns the open disk with an address if it still lacks data. A nil Site has none.
func (s *Site) Arriving(address string) (d filedisk.Tracked, is bool) {
	if s == nil {
		return d, false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	d, is = s.replicated[address]
	return d, is && s.cfg.Disks.IsArriving(address)
}

func (s *Site) closeReplicated() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, d := range s.replicated {
		if !d.Closed() {
			d.Close()
		}
	}
}

// HasReplicated reports whether this copy uses a replicated disk of a cluster.
func (s *Site) HasReplicated() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, d := range s.replicated {
		if !d.Closed() {
			return true
		}
	}
	return false
}

// checkReplicated opens the replicated disks of a primary that boots, and says if they are stale.
func (s *Site) checkReplicated(rec world.Record) error {
	for _, slot := range s.cfg.Slots {
		if !world.IsReplicated(slot.Disk) {
			continue
		}
		if current, err := s.isCurrent(rec); err != nil {
			return err
		} else if !current {
			return fmt.Errorf("%w: the disks in %s are not from epoch %d; tandem ft status %s shows which host has the current disks", ErrStale, s.cfg.Disks, rec.Epoch, s.cfg.VM)
		}
		if _, err := s.openReplicated(slot.Disk, slot.Size); err != nil {
			return err
		}
	}
	return nil
}

func (s *Site) isCurrent(rec world.Record) (bool, error) {
	m, err := s.cfg.Disks.Mark()
	return m.Has(world.DiskClaim{Epoch: rec.Epoch, Owner: rec.Owner}), err
}

// claimReplicated marks the replicated disks, if there are any, as those of this process's epoch.
func (s *Site) claimReplicated(epoch event.Epoch) error {
	if !s.HasReplicated() {
		return nil
	}
	s.marking.Lock()
	defer s.marking.Unlock()
	s.claimed = true
	return s.cfg.Disks.MarkCurrent(s.cfg.VM, world.DiskClaim{Epoch: epoch, Owner: s.cfg.Owner})
}

// Synchronized implements world.Site. The outcome is false if the epoch has ended meanwhile.
func (s *Site) Synchronized(epoch event.Epoch) world.Pending[bool] {
	return begin(s.cfg.Wake, func() (bool, error) {
		rec, err := s.cfg.Arbiter.Read()
		s.marking.Lock()
		defer s.marking.Unlock()
		if err != nil || rec.Epoch != epoch || s.claimed {
			return false, err
		}
		return true, s.cfg.Disks.MarkCurrent(s.cfg.VM, world.DiskClaim{Epoch: epoch, Owner: rec.Owner})
	})
}

// Replicate implements world.Site.
func (s *Site) Replicate(slot event.DeviceID, source string, size uint64) world.Pending[world.TrackedDisk] {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.media[slot] = medium{source: source}
	return begin(s.cfg.Wake, func() (world.TrackedDisk, error) {
		path, err := s.file(source)
		if err == nil {
			err = s.giveUpCopies()
		}
		if err == nil {
			err = s.fit(source, path, size)
		}
		if err != nil {
			return nil, err
		}
		return s.openReplicated(source, size)
	})
}

// giveUpCopies marks this host's disks as incomplete, unless they are the ones that count.
func (s *Site) giveUpCopies() error {
	rec, err := s.cfg.Arbiter.Read()
	if err != nil {
		return err
	}
	s.marking.Lock()
	defer s.marking.Unlock()
	if current, _ := s.isCurrent(rec); current {
		return fmt.Errorf("the disks in %s are the current ones, and would be overwritten", s.cfg.Disks)
	}
	return s.cfg.Disks.MarkIncomplete(s.cfg.VM)
}

// fit makes sure that there is a file for a disk, and that it is not larger than the primary's.
func (s *Site) fit(address, path string, size uint64) error {
	if info, err := os.Stat(path); err == nil && info.Size() > 0 && uint64(info.Size()) <= size && !filedisk.IsArriving(path) {
		return nil
	}
	if err := s.cfg.Disks.forgetChanges(address); err != nil {
		return err
	}
	if err := removeIfThere(path + filedisk.ArrivedSuffix); err != nil { // the primary provides all data
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(f.Truncate(int64(size)), f.Sync(), f.Close(), s.cfg.Disks.sync())
}
