// SPDX-License-Identifier: Apache-2.0

package site

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"tandem/internal/core/world"
	"tandem/internal/machine/event"
	"tandem/internal/services/store"
)

// forkedArbiter grants every claim, as the records of two servers do that have each continued alone.
type forkedArbiter struct {
	world.Arbiter
	record world.Record
}

func (*forkedArbiter) ID() string                    { return "cluster" }
func (a *forkedArbiter) Read() (world.Record, error) { return a.record, nil }

func (a *forkedArbiter) Claim(event.Epoch, string, uint64, ...string) (bool, world.Record, error) {
	return true, a.record, nil
}

// storedCopy is a copy of a VM whose only disk is in a store.
type storedCopy struct {
	*Site
	t       *testing.T
	arbiter forkedArbiter
	devices world.Devices
	woken   chan struct{}
}

func newStore(t *testing.T) (url string) {
	path := filepath.Join(t.TempDir(), "db.raw")
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err := errors.Join(err, os.WriteFile(path, make([]byte, 1<<20), 0o600)); err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	ctx, stop := context.WithCancel(context.Background())
	serving.Go(func() { _ = store.Serve(ctx, l, store.Config{Exports: []store.Export{{Name: "db", Path: path}}}) })
	t.Cleanup(func() { stop(); serving.Wait() })
	return "nbd://" + l.Addr().String() + "/db"
}

func newStoredCopy(t *testing.T, slots ...Slot) *storedCopy {
	c := &storedCopy{t: t, woken: make(chan struct{}, 1)}
	c.Site = New(Config{VM: "db", Arbiter: &c.arbiter, Slots: slots, Wake: func() {
		select {
		case c.woken <- struct{}{}:
		default:
		}
	}})
	t.Cleanup(func() { Close(c.devices) })
	return c
}

func (c *storedCopy) boot(epoch event.Epoch) *storedCopy {
	var err error
	if c.devices, err = c.OpenNow(epoch); err != nil {
		c.t.Fatal(err)
	}
	return c
}

// writesAlone claims an epoch, and reports whether a write succeeds afterwards.
func (c *storedCopy) writesAlone(epoch event.Epoch) bool {
	if won, _, err := c.ClaimNow(epoch); !won {
		c.t.Fatal(err)
	}
	d := c.devices.Disks[0]
	d.Submit(event.DiskRequest{Op: event.DiskWrite, Length: 512, Data: make([]byte, 512)})
	for ; !d.Fenced(); <-c.woken {
		if done, ok := d.Poll(); ok {
			return done.Status == event.DiskOK
		}
	}
	return false
}

// A backup takes over on a store's disk only if its primary has not written alone, also if several VMs share the disk.
func TestOutdatedBackup(t *testing.T) {
	for _, many := range []bool{false, true} {
		for _, continued := range []bool{false, true} {
			disk := Slot{Disk: newStore(t), Many: many}
			if primary := newStoredCopy(t, disk).boot(1); continued && !primary.writesAlone(2) {
				t.Fatal("the primary can't write in its new epoch")
			}
			backup := newStoredCopy(t, disk)
			var err error
			if backup.devices, err = backup.takeOver(2); errors.Is(err, world.ErrOutdated) != continued || !continued && err != nil {
				t.Errorf("shared with other VMs: %v; the primary has continued: %v; the takeover gives %v", many, continued, err)
			}
		}
	}
}

// An old primary that wins the epoch of its successor does not get the disk back.
func TestOutdatedPrimary(t *testing.T) {
	disk := Slot{Disk: newStore(t)}
	old := newStoredCopy(t, disk).boot(1)
	newStoredCopy(t, disk).boot(2)
	if old.writesAlone(2) {
		t.Error("it writes")
	}
}

// A takeover that is repeated does not take its own first attempt for another copy.
func TestRepeatedTakeover(t *testing.T) {
	backup := newStoredCopy(t, Slot{Disk: newStore(t)})
	for range 2 {
		devices, err := backup.takeOver(2)
		if Close(devices); err != nil {
			t.Fatal(err)
		}
	}
}

// A refusal is not final if the arbiter has a later claim, whose winner the backup may follow.
func TestOutbidBackup(t *testing.T) {
	disk := Slot{Disk: newStore(t)}
	newStoredCopy(t, disk).boot(3)
	backup := newStoredCopy(t, disk)
	backup.arbiter.record.Epoch = 3
	if _, err := backup.takeOver(2); err == nil || errors.Is(err, world.ErrOutdated) {
		t.Errorf("the takeover gives %v", err)
	}
}

// Only an epoch of the same VM is a reason to skip epochs. The newest one is too, or both copies could write.
func TestOpenForBoot(t *testing.T) {
	disk := Slot{Disk: newStore(t)}
	newStoredCopy(t, disk).boot(5)
	for _, want := range []struct {
		vm              string
		epoch           event.Epoch
		isBehind, opens bool
	}{{"db", 1, true, false}, {"db", 2, true, false}, {"db", 5, true, false}, {"other", 2, false, false}, {"db", 6, false, true}} {
		c := newStoredCopy(t, disk)
		c.user.VM = want.vm
		devices, isBehind, err := c.OpenForBoot(want.epoch)
		if c.devices = devices; isBehind != want.isBehind || (err == nil) != want.opens {
			t.Errorf("%+v: behind %v, %v", want, isBehind, err)
		}
	}
}
