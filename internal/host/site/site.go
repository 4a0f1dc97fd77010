// SPDX-License-Identifier: Apache-2.0

// Package site opens the disks and networks of a VM for a replica, and claims
// epochs for it. It is where a URL becomes a device:
//
//	disk     FILE, also one on each host (mark.go) · nbd://HOST:PORT/EXPORT · nbd+unix:///EXPORT?socket=PATH · nbds: with TLS · block:DEVICE
//	network  each kind of package nic (card.go)
package site

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"tandem/internal/host/origin"

	"tandem/internal/core/vswitch"
	"tandem/internal/core/world"
	"tandem/internal/core/world/mirror"
	"tandem/internal/host/nic"
	"tandem/internal/host/snapshot"
	"tandem/internal/host/tap"
	"tandem/internal/host/volume"
	"tandem/internal/machine/event"
	"tandem/internal/services/filedisk"
	"tandem/internal/services/netswitch"
	"tandem/internal/services/store/wire"
)

// Slot is one virtio device's other end; both fields empty for none.
type Slot struct {
	Disk     string
	ReadOnly bool
	Direct   bool        // a file or device is read and written past this host's page cache
	Raw      bool        // a file is a disk whatever it looks like (filedisk, format.go)
	Many     bool        // other VMs that say the same may write to a store's disk too
	Drive    bool        // for a disk that an operator may put in later
	Discs    *Discs      // of a CD-ROM drive
	Network  nic.Network // nil if the slot has no card
	Reads    bool        // a backup reads the disk itself (paper §4.2)
	Mode     event.DiskMode
	Size     uint64 // of a replicated disk: a file is made if there is none, one of a cluster grows to it
	MAC      [6]byte
	VLAN     uint16              // whose tag is added to the card's frames, or 0
	Forwards []netswitch.Forward // of a user network

	FlushesWait bool // see replica.Config
}

func (s Slot) options() filedisk.Options {
	return filedisk.Options{ReadOnly: s.ReadOnly, Direct: s.Direct, Raw: s.Raw, Replica: s.Mode.Own()}
}

// Config is what a replica's site is made from.
type Config struct {
	VM      string
	Owner   string        // token of this process, never used by another
	Arbiter world.Arbiter // nil for a VM without a backup
	Slots   []Slot
	// Snapshots is the folder of the VM's snapshots; none are taken here if it is empty.
	Snapshots string
	// Disks is where this host keeps the replicated disks that a cluster manages; empty for nowhere.
	Disks DiskDir
	Wake  func()
	// Loop is where the replica waits for the frames of its taps; nil if it has none.
	Loop *tap.Loop
	// TestFrames is this machine's name if its taps are to send test frames, and otherwise empty.
	TestFrames string
	// Names is the directory in which a daemon keeps the names of the routed guests; empty for none.
	Names string
	// Certificates is the directory of the process's own, to which a daemon adds those of stores; empty for none.
	Certificates string
}

// Site implements world.Site.
type Site struct {
	Origins *origin.Port // of its arriving disks

	cfg  Config
	user wire.User                // what stores know the VM by
	taps [event.MaxSlots]*tap.Tap // of a backup: silent, for the day it goes live

	started [event.MaxSlots]*tap.Tap // by the last Open
	routed  routedCard
	shared  sharedDisks

	mu  sync.Mutex
	own [event.MaxSlots]*filedisk.Disk // replicated disks, open for the life of the process

	marking    sync.Mutex                  // held while the mark in Disks is changed
	tested     []TestedTap                 // guarded by mu
	claimed    bool                        // an epoch has been claimed, or is being claimed
	replicated map[string]filedisk.Tracked // by address; guarded by mu

	media map[event.DeviceID]medium // what operators have put into drives since, and taken out
}

// New returns a Site.
func New(cfg Config) *Site {
	return &Site{Origins: origin.NewPort(), cfg: cfg, routed: routedCard{names: cfg.Names}, user: wire.User{Realm: realm(cfg.Arbiter), VM: cfg.VM}, media: map[event.DeviceID]medium{}, replicated: map[string]filedisk.Tracked{}}
}

// realm tells VMs of one name apart: the copies of one have the same arbiter, and a VM without
// copies is this process.
func realm(a world.Arbiter) string {
	if known, ok := a.(interface{ ID() string }); ok {
		return known.ID()
	}
	return rand.Text()
}

// Prepare makes ready what a backup can hold without being heard of: its taps, and a look
// at its block devices. What is wrong with them is known at once so, and not at a failover.
// Release gives up what Open has not taken.
func (s *Site) Prepare() (err error) {
	for i, slot := range s.cfg.Slots {
		if volume.IsFixed(volume.Of(slot.Disk)) {
			d, err := s.openReader(slot.Disk)
			if err != nil {
				s.Release()
				return err
			}
			d.Close()
		}
		if err = s.plugIn(i).prepare(); err != nil {
			s.Release()
			return err
		}
	}
	return nil
}

// Release undoes Prepare, and closes the replicated disks of a backup.
func (s *Site) Release() {
	s.closeReplicated()
	s.routed.release()
	for i, t := range s.taps {
		if t != nil {
			t.Close()
			s.taps[i] = nil
		}
	}
}

// Claim implements world.Site.
func (s *Site) Claim(epoch event.Epoch, backups ...string) world.Pending[world.Verdict] {
	return begin(s.cfg.Wake, func() (v world.Verdict, err error) {
		if s.cfg.Arbiter == nil {
			return v, errors.New("this VM has no arbiter: give one with --arbiter")
		}
		if v.Won, v.Record, err = s.ClaimNow(epoch, backups...); err == nil && !v.Won {
			s.marking.Lock()
			defer s.marking.Unlock()
			s.claimed = false // it may go on as the winner's backup
		}
		return v, err
	})
}

// ClaimNow marks the VM's own disks as those of an epoch and claims it, for which the
// record's generation is the epoch too.
func (s *Site) ClaimNow(epoch event.Epoch, backups ...string) (won bool, cur world.Record, err error) {
	gen := uint64(0)
	for _, slot := range s.cfg.Slots {
		if slot.Mode.Own() {
			gen = uint64(epoch)
		}
	}
	if s.HasReplicated() {
		gen = uint64(epoch)
	}
	if err := errors.Join(s.markClaim(epoch), s.claimReplicated(epoch)); err != nil {
		return false, cur, err
	}
	if won, cur, err = s.cfg.Arbiter.Claim(epoch, s.cfg.Owner, gen, backups...); won && err == nil {
		err = s.shared.enter(epoch)
	}
	return won && err == nil, cur, err
}

// CheckDisks opens the VM's own disks and says if one is not the VM's newest, by the
// arbiter's record.
func (s *Site) CheckDisks(rec world.Record) error {
	for i, slot := range s.cfg.Slots {
		if !slot.Mode.Own() {
			continue
		}
		if _, err := s.ownDisk(i); err != nil {
			return err
		}
		if err := s.checkMark(slot.Disk, rec); err != nil {
			return err
		}
	}
	return s.checkReplicated(rec)
}

// ownDisk opens a replicated disk, once.
func (s *Site) ownDisk(i int) (*filedisk.Disk, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.own[i] != nil {
		return s.own[i], nil
	}
	slot := s.cfg.Slots[i]
	if volume.IsShared(volume.Of(slot.Disk)) {
		return nil, fmt.Errorf("disk %s: a replicated disk must be a local file on each host, not shared storage", slot.Disk)
	}
	if err := makeDisk(slot.Disk, slot.Size); err != nil {
		return nil, fmt.Errorf("create the disk %s: %w", slot.Disk, err)
	}
	d, err := filedisk.Open(slot.Disk, slot.options(), s.cfg.Wake)
	if err != nil {
		return nil, err
	}
	s.own[i] = d
	return d, nil
}

// makeDisk makes an empty file of a size, unless there is one.
func makeDisk(path string, size uint64) error {
	if size == 0 {
		return nil
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return errors.Join(f.Truncate(int64(size)), f.Sync(), f.Close(), DiskDir(filepath.Dir(path)).sync())
}

// follow opens a replicated disk for a backup and marks it as a copy.
func (s *Site) follow(i int) (world.Disk, error) {
	d, err := s.ownDisk(i)
	if err != nil {
		return nil, err
	}
	path := s.cfg.Slots[i].Disk
	m, err := loadMark(path + markSuffix)
	if err != nil {
		return nil, err
	}
	rec, err := s.cfg.Arbiter.Read()
	switch {
	case err != nil:
		return nil, err
	case m.VM != "" && m.VM != s.cfg.VM:
		return nil, fmt.Errorf("disk %s belongs to the VM %s according to %s%s: give this VM its own disk", path, m.VM, path, markSuffix)
	case rec.Epoch > 0 && m.Is(rec):
		return nil, fmt.Errorf("disk %s is the VM's current disk, and would be overwritten: start this copy as the primary", path)
	}
	return d, saveMark(path+markSuffix, world.DiskMark{VM: s.cfg.VM, Copy: true})
}

// Open implements world.Site.
func (s *Site) Open(epoch event.Epoch) world.Pending[world.Devices] {
	return begin(s.cfg.Wake, func() (world.Devices, error) { return s.takeOver(epoch) })
}

// Follow implements world.Site.
func (s *Site) Follow() world.Pending[world.Devices] {
	return begin(s.cfg.Wake, func() (d world.Devices, err error) {
		for i, slot := range s.cfg.Slots {
			if slot.Mode.Own() {
				own, e := s.follow(i)
				if err = errors.Join(err, e); e == nil {
					d.Disks[i] = own
				}
				continue
			}
			if !slot.Reads || !volume.IsShared(volume.Of(slot.Disk)) {
				continue
			}
			r, e := s.openReader(slot.Disk)
			if e != nil {
				err = errors.Join(err, e)
				continue
			}
			d.Disks[i] = r
		}
		return d, err
	})
}

// OpenNow opens all devices for an epoch, at once, and waits until older epochs are fenced.
func (s *Site) OpenNow(epoch event.Epoch) (d world.Devices, err error) {
	errs := make([]error, 2*len(s.cfg.Slots))
	var opening sync.WaitGroup
	for i, slot := range s.cfg.Slots {
		opening.Go(func() { d.Disks[i], errs[2*i] = s.openDisk(i, epoch) })
		if slot.Network != nil {
			opening.Go(func() { d.Networks[i], errs[2*i+1] = s.openCard(i, epoch) })
		}
	}
	opening.Wait()
	if err = errors.Join(errs...); err == nil {
		return d, nil
	}
	for i, slot := range s.cfg.Slots {
		if slot.Mode.Own() || world.IsReplicated(s.Medium(event.DeviceID(i))) {
			d.Disks[i] = nil // stays open
		}
	}
	Close(d)
	return world.Devices{}, err
}

// openDisk opens what is in a slot; nil for nothing.
func (s *Site) openDisk(i int, epoch event.Epoch) (world.Disk, error) {
	slot := s.cfg.Slots[i]
	if slot.Mode.Own() {
		return s.ownDisk(i)
	}
	m := s.medium(event.DeviceID(i))
	if name, ok := world.Disc(m.source); ok {
		d, _ := s.openDisc(name) // if it is gone, reads fail and report why
		return d, nil
	}
	if m.source != "" {
		return s.openMedium(m, slot, epoch)
	}
	return nil, nil
}

// Close closes all devices.
func Close(d world.Devices) {
	for i := range d.Disks {
		if d.Disks[i] != nil {
			d.Disks[i].Close()
		}
		if d.Networks[i] != nil {
			d.Networks[i].Close()
		}
	}
}

// medium is a shared disk, with the mirror that is as complete.
type medium struct{ source, mirror string }

// medium is what is in a slot.
func (s *Site) medium(slot event.DeviceID) medium {
	s.mu.Lock()
	defer s.mu.Unlock()
	if m, noted := s.media[slot]; noted {
		return m
	}
	return medium{source: s.cfg.Slots[slot].Disk}
}

// openMedium opens it, and its mirror.
func (s *Site) openMedium(m medium, slot Slot, epoch event.Epoch) (world.Disk, error) {
	d, err := s.openShared(m.source, slot, epoch)
	if err != nil || m.mirror == "" {
		return d, err
	}
	old, err := s.openShared(m.mirror, slot, epoch)
	if err != nil {
		d.Close()
		return nil, fmt.Errorf("the disk is being moved from %s, which must stay reachable until the move has finished: %w", m.mirror, err)
	}
	return mirror.Open(old, d), nil
}

// Medium implements world.Site.
func (s *Site) Medium(slot event.DeviceID) string { return s.medium(slot).source }

// Insert implements world.Site.
func (s *Site) Insert(source string, epoch event.Epoch) world.Pending[world.Disk] {
	return begin(s.cfg.Wake, func() (world.Disk, error) {
		if name, ok := world.Disc(source); ok {
			return s.openDisc(name)
		}
		if volume.IsFixed(volume.Of(source)) { // out of reach once this process, or its backup's, is confined
			return nil, fmt.Errorf("disk %s: this kind of disk can only be given when the VM starts; to attach or move a disk while it runs, use an nbd:// address", source)
		}
		d, err := s.openShared(source, Slot{}, epoch)
		if err == nil && world.IsReplicated(source) {
			err = s.claimReplicated(epoch)
		}
		return d, err
	})
}

// Note implements world.Site.
func (s *Site) Note(slot event.DeviceID, source, mirror string) world.Pending[bool] {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.media[slot] = medium{source, mirror}
	return begin(s.cfg.Wake, func() (bool, error) {
		if name, ok := world.Disc(source); ok {
			d, err := s.openDisc(name)
			return err == nil, errors.Join(err, d.Close())
		}
		for _, disk := range []string{source, mirror} {
			if disk == "" || world.IsReplicated(disk) { // only a primary without a backup is given one
				continue
			}
			d, err := s.openReader(disk)
			if err != nil {
				return false, err
			}
			d.Close()
		}
		return true, nil
	})
}

// Snapshot implements world.Site.
func (s *Site) Snapshot(number uint64) world.Snapshot {
	return snapshot.Keep(s.cfg.Snapshots, number, func(slot event.DeviceID) string { return s.withLent(s.Medium(slot)) }, s.cfg.Wake)
}

func (s *Site) openTap(cfg tap.Config, slot int) (*tap.Tap, error) {
	cfg.MAC, cfg.VLAN = s.cfg.Slots[slot].MAC, s.cfg.Slots[slot].VLAN
	t, err := tap.Open(cfg)
	if err != nil || s.cfg.TestFrames == "" {
		return t, err
	}
	return t, s.testTap(t, cfg, slot)
}

// startTap plugs in the tap that was prepared, or one made now.
func (s *Site) startTap(i int, cfg tap.Config) (world.Network, error) {
	t := s.taps[i]
	s.taps[i] = nil
	if t == nil {
		var err error
		if t, err = s.openTap(cfg, i); err != nil {
			return nil, err
		}
	}
	if err := t.Start(s.cfg.Loop); err != nil {
		t.Close()
		return nil, err
	}
	s.started[i] = t
	return t, nil
}

// Taps returns those of a primary, by slot.
func (s *Site) Taps() [event.MaxSlots]*tap.Tap { return s.started }

// port and user are the networks as a replica sees them.
type port struct{ *netswitch.Port }

// Fenced implements world.Network.
func (p port) Fenced() bool { return errors.Is(p.Err(), vswitch.ErrStale) }

// Up implements world.Network: without a switch there is nobody at the other end.
func (p port) Up() bool { return p.Connected() }

type user struct{ *netswitch.User }

// Mark and Logged implement world.Network: nobody goes live next.
func (user) Mark() uint64  { return 0 }
func (user) Logged(uint64) {}

// Up implements world.Network.
func (user) Up() bool { return true }

// Fenced implements world.Network: nobody else has this network.
func (user) Fenced() bool { return false }

// outcome is a world.Pending that a goroutine fills.
type outcome[T any] struct{ c chan result[T] }

type result[T any] struct {
	v   T
	err error
}

func begin[T any](wake func(), f func() (T, error)) world.Pending[T] {
	o := outcome[T]{make(chan result[T], 1)}
	go func() {
		v, err := f()
		o.c <- result[T]{v, err}
		wake()
	}()
	return o
}

// Poll implements world.Pending.
func (o outcome[T]) Poll() (v T, err error, ok bool) {
	select {
	case r := <-o.c:
		return r.v, r.err, true
	default:
		return v, nil, false
	}
}
