// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/core/world"
	"tandem/internal/host/control"
	"tandem/internal/host/nic"
	"tandem/internal/host/site"
	"tandem/internal/host/volume"
	"tandem/internal/machine/event"
	"tandem/internal/services/netswitch"
	"tandem/internal/services/store"
)

// Stores and switches are the real ones, on loopback, and the replicas open them through a real site. So the epochs and fences are
// the product's own. No cut affects them, as if they were on a network of their own.

// outside runs functions outside the bubble, whose clock would stand still for as long as a socket of theirs is being read.
type outside struct {
	calls, done chan func()
	ctx         context.Context
	servers     sync.WaitGroup

	netswitch string // its address, once it runs
}

// startOutside must be called before the bubble begins.
func startOutside() (_ *outside, stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	o := &outside{calls: make(chan func()), done: make(chan func()), ctx: ctx}
	go func() {
		for f := range o.calls {
			f()
			o.done <- nil
		}
	}()
	return o, func() { close(o.calls); cancel(); o.servers.Wait() }
}

// do waits for f. The cluster's lock is held.
func (o *outside) do(f func()) {
	o.calls <- f
	<-o.done
}

// serve starts a server, unless it runs.
func (c *Cluster) serve(address *string, serve func(context.Context, net.Listener) error) string {
	var err error
	c.outside.do(func() {
		var l net.Listener
		if *address != "" {
			return
		}
		if l, err = net.Listen("tcp", "127.0.0.1:0"); err == nil {
			*address = l.Addr().String()
			c.outside.servers.Go(func() { _ = serve(c.outside.ctx, l) }) // its clients report a failure
		}
	})
	c.check(err)
	return *address
}

// ExportFile returns the file in which a store or a shared device keeps a VM's disk.
func (c *Cluster) ExportFile(vm string) string { return filepath.Join(c.dir, "store", vm+".raw") }

// newExport returns the address of an empty disk in a new store.
func (c *Cluster) newExport(vm string) string {
	e := store.Export{Name: vm, Path: c.ExportFile(vm)}
	c.check(errors.Join(os.MkdirAll(filepath.Dir(e.Path), 0o700), os.WriteFile(e.Path, make([]byte, diskSize), 0o600)))
	address := c.serve(new(string), func(ctx context.Context, l net.Listener) error {
		return store.Serve(ctx, l, store.Config{Exports: []store.Export{e}})
	})
	return "nbd://" + address + "/" + vm
}

func (c *Cluster) switchAddress() string {
	return c.serve(&c.outside.netswitch, func(ctx context.Context, l net.Listener) error { return netswitch.Serve(ctx, l, netswitch.Config{}) })
}

// sharedDevices are what a copy has of a store and a switch. Only the goroutine outside the bubble uses them.
type sharedDevices struct {
	site    *site.Site // nil if the VM has neither
	devices world.Devices
	woken   chan struct{}
}

// wonClaims is the arbiter of a site, which hears of a claim only after the replica has won it.
type wonClaims struct {
	world.Arbiter
	id string
}

func (a wonClaims) ID() string { return a.id }

func (wonClaims) Read() (world.Record, error) { return world.Record{}, nil }

func (wonClaims) Claim(event.Epoch, string, uint64, ...string) (bool, world.Record, error) {
	return true, world.Record{}, nil
}

// The slots of the site.
const (
	diskSlot = iota
	cardSlot
)

func (r *Replica) makeSite() {
	slots := make([]site.Slot, 2)
	if !r.hasOwnDisk() {
		slots[diskSlot].Disk = volume.Parse(r.Spec.Disks[0]).Address()
	}
	for _, c := range registry.ParseVM(client.VM{Name: r.VM, Spec: r.Spec}).Cards() {
		if c.Kind() == nic.KindSwitch {
			slots[cardSlot].Network, slots[cardSlot].MAC = c.Network(), c.MAC
		}
	}
	if r.hasOwnDisk() && slots[cardSlot].Network == nil {
		return
	}
	r.Machine.cluster.outside.do(func() {
		woken := make(chan struct{}, 1)
		wake := func() {
			select {
			case woken <- struct{}{}:
			default:
			}
		}
		r.shared = sharedDevices{woken: woken, site: site.New(site.Config{VM: r.VM, Owner: r.Token, Arbiter: wonClaims{id: r.arbiter.ID()}, Slots: slots, Wake: wake})}
	})
}

func (r *Replica) withSite(f func(*sharedDevices)) {
	if t := targetAt(r.disk()); t != nil {
		t.caller = r.Machine
	}
	if r.shared.site != nil {
		r.Machine.cluster.outside.do(func() { f(&r.shared) })
	}
}

func (r *Replica) openAtBoot() (isBehind bool, err error) {
	r.withSite(func(s *sharedDevices) {
		if slices.Contains(r.args, "--skip-epochs") {
			s.devices, isBehind, err = s.site.OpenForBoot(event.Epoch(r.epoch))
		} else {
			s.devices, err = s.site.OpenNow(event.Epoch(r.epoch))
		}
	})
	return isBehind, err
}

func (r *Replica) openAfterFailover() (err error) {
	r.withSite(func(s *sharedDevices) {
		opening := s.site.Open(event.Epoch(r.epoch))
		for done := false; !done; {
			<-s.woken
			s.devices, err, done = opening.Poll()
		}
	})
	return err
}

func (r *Replica) continueInEpoch() {
	var err error
	r.withSite(func(s *sharedDevices) { _, _, err = s.site.ClaimNow(event.Epoch(r.epoch)) })
	r.check(err)
}

func (r *Replica) closeShared() {
	r.withSite(func(s *sharedDevices) { site.Close(s.devices) })
	r.shared = sharedDevices{}
}

// storeShared writes through the store, which would take a change of its file for damage. A copy that is fenced out writes nothing.
func (r *Replica) storeShared() {
	if r.isShutOut() {
		return
	}
	sector := make([]byte, 512)
	binary.BigEndian.PutUint64(sector, r.Guest.Writes)
	r.withSite(func(s *sharedDevices) { s.do(event.DiskRequest{Op: event.DiskWrite, Length: 512, Data: sector}) })
}

// do makes a request of the shared disk, and reports whether the store has answered.
func (s *sharedDevices) do(q event.DiskRequest) (event.DiskDone, bool) {
	d := s.devices.Disks[diskSlot]
	for d.Submit(q); ; <-s.woken {
		if done, ok := d.Poll(); ok || d.Fenced() {
			return done, ok && !d.Fenced()
		}
	}
}

// isFencedOut ends a primary that a newer epoch has shut out. It also requires that a shared disk is as the guest has left it.
func (r *Replica) isFencedOut() (fenced bool) {
	if !r.Primary || r.State == "" {
		return false
	}
	stored := r.Guest.stored
	r.withSite(func(s *sharedDevices) {
		if d := s.devices.Disks[diskSlot]; d != nil {
			if done, answered := s.do(event.DiskRequest{Op: event.DiskRead, Length: 512}); answered {
				stored = binary.BigEndian.Uint64(done.Data)
			}
			fenced = d.Fenced() || r.isShutOut()
		}
		if n := s.devices.Networks[cardSlot]; n != nil {
			fenced = fenced || n.Fenced()
		}
	})
	if fenced {
		r.end(control.Result{End: control.EndHalted, Why: "another copy of the VM went live"})
	} else if stored != r.Guest.stored && r.State != control.Claiming {
		r.Machine.cluster.world.Failf("%s continues on %s with memory from write %d, on a disk that has write %d", r.VM, r.Machine.Name, r.Guest.stored, stored)
	}
	return fenced
}
