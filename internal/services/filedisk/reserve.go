// SPDX-License-Identifier: Apache-2.0

package filedisk

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"tandem/internal/machine/event"
)

// # Why does a SCSI reservation try the keys of older epochs?
//
// Asking a device who holds its reservation needs CAP_SYS_RAWIO, which a sandboxed replica lacks. Preempting needs the
// current key and fails with any other, so a new epoch tries the earlier ones, latest first. This is also an atomic
// comparison: an old epoch that arrives late cannot take the device from a newer one.

// A block device that several hosts reach is fenced by persistent reservations (SPC-4
// §5.13, linux/pr.h): the device itself refuses the writes of all hosts but one.
//
//	host of epoch 4             device                        host of epoch 5
//	  write ───────────────────► in progress
//	                             │        ◄──── register the key of epoch 5
//	                             │        ◄──── preempt and abort the key of epoch 4
//	                             ended, or done
//	                             reserved for epoch 5 ───────► write …
//	  write ───────────────────► refused: EBADE
//
// No command reads the reservation, since that takes a right which a replica has given
// up. None need: each step names the key that it replaces, and fails if another is there.
// So an epoch that tries those before it, the last first, takes the device from an older
// one only, whatever else happens meanwhile.
//
// The device knows hosts, and not processes: that two copies on one host don't both have
// it is seen to by O_EXCL. The reservation stays when the disk is closed, as older copies
// may wake at any time.

// Key names an epoch of a VM to a device.
type Key uint64

// NewKey returns the key of an epoch. Another VM's are unlike it.
func NewKey(vm string, epoch event.Epoch) Key {
	sum := sha256.Sum256([]byte(vm))
	return Key(binary.BigEndian.Uint32(sum[:]))<<32 | Key(uint32(epoch))
}

// ErrFenced says that a device is reserved, and not for an older epoch.
var ErrFenced = errors.New("the device is reserved by a newer epoch of the VM, or by something else: " +
	"'sg_persist -r DEVICE' shows the key, and docs/data/shared-storage.md says how to free the device")

var errNoReservations = errors.New("the device does not support persistent reservations, which tandem needs to fence an old primary: " +
	"use a whole disk that supports them, or serve this one with tandem store")

// older calls try with the keys of all epochs before k's, the last first, until it succeeds.
func (k Key) older(try func(old Key) (bool, error)) (ok bool, err error) {
	for old := k - 1; !ok && err == nil && uint32(old) > 0; old-- {
		ok, err = try(old)
	}
	return ok, err
}

// Target has the commands for persistent reservations (SPC-4 §5.13), as one host gives them to one device. Each reports false for a conflict.
type Target interface {
	Register(old, key Key) (ok bool, err error) // key 0 removes the registration
	Reserve(key Key) (ok bool, err error)
	Preempt(own, victim Key) (ok bool, err error)
}

// SimulatedTarget lets a regular file stand for a shared device. Only simulations set it.
var SimulatedTarget func(path string) Target

// reservation is what a key does with its device.
type reservation struct {
	Target
	key Key
}

// reserve shuts all hosts of older epochs out. When it returns, nothing that they began
// is in progress.
func reserve(f *os.File, k Key) error {
	r := reservation{ioctls{f}, k}
	if SimulatedTarget != nil {
		r.Target = SimulatedTarget(f.Name())
	}
	ok, err := r.register()
	if ok {
		if ok, err = r.hold(); !ok {
			_, _ = r.Register(k, 0) // the failure to hold the reservation is the one to report
		}
	}
	switch {
	case errors.Is(err, unix.EOPNOTSUPP), errors.Is(err, unix.ENOTTY), errors.Is(err, unix.EPERM): // the last of a partition
		return errNoReservations
	case err != nil:
		return fmt.Errorf("reserve the device: %w", err)
	case !ok:
		return ErrFenced
	}
	return nil
}

// Reserve moves the reservation of a shared block device to the key of a later epoch. Another host that has the same epoch then
// can't take the device, because it replaces only older keys.
func (d *Disk) Reserve(k Key) error {
	d.mu.Lock()
	if d.closed || d.ReadOnly() {
		d.mu.Unlock()
		return nil
	}
	d.running.Add(1) // so that the file stays open
	defer d.running.Done()
	d.mu.Unlock()
	return reserve(d.file.f, k)
}

// register makes the key this host's, which may have that of an older epoch, or this one
// from a try that failed.
func (r reservation) register() (ok bool, err error) {
	for _, old := range []Key{0, r.key} {
		if ok, err = r.Register(old, r.key); ok || err != nil {
			return ok, err
		}
	}
	return r.key.older(func(old Key) (bool, error) { return r.Register(old, r.key) })
}

// hold reserves the device, if need be in place of an older epoch. Preempting a key that
// is registered, and doesn't hold the reservation, succeeds too.
func (r reservation) hold() (ok bool, err error) {
	if ok, err = r.Reserve(r.key); ok || err != nil {
		return ok, err
	}
	return r.key.older(func(old Key) (ok bool, err error) {
		if ok, err = r.Preempt(r.key, old); ok && err == nil {
			ok, err = r.Reserve(r.key)
		}
		return ok, err
	})
}

// The types of linux/pr.h.
type (
	prRegistration struct {
		old, new   Key
		flags, pad uint32
	}
	prReservation struct {
		key         Key
		kind, flags uint32
	}
	prPreempt struct {
		own, victim Key // the kernel's names, old and new, say it the other way round
		kind, flags uint32
	}
)

const (
	prRegister     = 1<<30 | 24<<16 | 'p'<<8 | 200
	prReserve      = 1<<30 | 16<<16 | 'p'<<8 | 201
	prPreemptAbort = 1<<30 | 24<<16 | 'p'<<8 | 204

	// Everybody may read, so a backup can; who has registered may write, so that a host
	// may have several paths to the device.
	writeExclusiveRegistrants = 3
)

// ReserveIoctls are the calls by which a device is reserved, for who filters them.
func ReserveIoctls() []uint32 { return []uint32{prRegister, prReserve, prPreemptAbort} }

// ioctls is the Target of a real device.
type ioctls struct{ f *os.File }

func (d ioctls) Register(old, key Key) (ok bool, err error) {
	return prCall(d.f, prRegister, &prRegistration{old: old, new: key})
}

func (d ioctls) Reserve(key Key) (ok bool, err error) {
	return prCall(d.f, prReserve, &prReservation{key: key, kind: writeExclusiveRegistrants})
}

func (d ioctls) Preempt(own, victim Key) (ok bool, err error) {
	return prCall(d.f, prPreemptAbort, &prPreempt{own: own, victim: victim, kind: writeExclusiveRegistrants})
}

// prStatus is the kernel's enum pr_status.
func prStatus(status uintptr) (ok bool, err error) {
	const conflict = 0x18
	switch status {
	case 0:
		return true, nil
	case conflict:
		return false, nil
	}
	return false, fmt.Errorf("the device returned status %#x: %w", status, unix.EIO)
}
