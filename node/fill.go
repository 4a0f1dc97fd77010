// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"time"

	"tandem/api"
	"tandem/etcd"
	"tandem/host/filedisk"
	"tandem/host/site"
	"tandem/host/snapshot"
	"tandem/machine/event"
	"tandem/registry"
)

// A VM's disks get what an image, another VM or a snapshot has. The host that has that does it, as
// if it were a copy of the VM that runs there: in an epoch of its own, for which the disks shut out
// all older copies. registry.Filling tells everybody how far it is, and keeps the VM from being
// started meanwhile. A daemon that ends leaves disks that are not whole: then it says so, too.

// filling is what a host is asked for.
type filling struct {
	Slots    []int  `json:"slots"`              // of the VM's disks that are filled
	Image    string `json:"image,omitempty"`    // from its disk
	Of       string `json:"of,omitempty"`       // or from those of this VM, in the same slots
	Snapshot string `json:"snapshot,omitempty"` // as they were in this one of its snapshots; else as they are
	Empty    bool   `json:"empty,omitempty"`    // they are new
	Start    bool   `json:"start,omitempty"`    // the VM, afterwards
	Drop     bool   `json:"drop,omitempty"`     // the snapshot, afterwards
	Resume   bool   `json:"resume,omitempty"`   // the VM goes on from the snapshot

	Made       []string   `json:"made,omitempty"`        // disks that were made for the VM, if there are more than these
	OtherDisks OtherDisks `json:"other_disks,omitempty"` // of a restore

	Adopt map[int]string `json:"adopt,omitempty"` // by slot: the unused replicated disk that becomes the VM's

	pins *registry.Pins // of the VM: which image is meant, and where its disk is
	from map[int]int    // of a restore: the slot in the snapshot, by the VM's slot
}

// fillingBegun is the answer of the host that fills the disks.
type fillingBegun struct {
	Stops bool `json:"stops,omitempty"` // that host stops the VM when it is ready; an older daemon waits for the caller to do so
}

// new are the disks that a VM was made with, and that go with it if they can't be filled.
func (f filling) new(v registry.VM) (disks []string) {
	if !f.Empty || f.Made != nil {
		return f.Made
	}
	for _, slot := range f.Slots {
		disks = append(disks, v.Spec.Disks[slot].Address())
	}
	return disks
}

func (f filling) String() string {
	switch {
	case f.Image != "":
		return "the image " + f.Image
	case len(f.Adopt) > 0:
		return "the adopted disks"
	case f.Of == "":
		return "an empty disk"
	case f.Snapshot != "" && !f.Drop:
		return "the snapshot " + f.Snapshot + " of " + f.Of
	}
	return "the disks of " + f.Of
}

// begin has a host fill the disks of a VM, and returns once it is at it.
func (n *Node) begin(ctx context.Context, s *registry.Snapshot, host, vm string, f filling) error {
	_, err := n.askToFill(ctx, s, host, vm, f)
	return err
}

func (n *Node) askToFill(ctx context.Context, s *registry.Snapshot, host, vm string, f filling) (begun fillingBegun, err error) {
	if host == n.set.Name {
		return fillingBegun{Stops: true}, n.fillHere(ctx, vm, f)
	}
	peer, known := s.Node(host)
	if !known {
		return begun, api.Failf(http.StatusServiceUnavailable, "the host %s is unknown to the cluster", host)
	}
	by := n.peerClient(peer, orderTime)
	defer by.CloseIdleConnections()
	err = n.askPeer(ctx, by, peer, "POST", "vms/"+url.PathEscape(vm)+"/fill", f, &begun)
	if Missing(err) && strings.Contains(err.Error(), "no command") || err != nil && unknownField.MatchString(err.Error()) {
		return begun, refuse("%s runs an older tandem, which does not support this operation: upgrade it first", host)
	}
	return begun, err
}

func (n *Node) postFillHere(r *http.Request) (any, error) {
	f, err := api.Read[filling](r)
	if err != nil {
		return nil, err
	}
	return fillingBegun{Stops: true}, n.fillHere(r.Context(), r.PathValue("name"), f)
}

// fillHere looks whether all is there, says that the disks are being filled, and has that done.
func (n *Node) fillHere(ctx context.Context, vm string, f filling) error {
	c, s, err := n.look(ctx)
	if err != nil {
		return err
	}
	v, is := s.VM(vm)
	if !is {
		return missing("VM", vm)
	}
	f.pins = v.Spec.Pins
	if f.Of == vm && !f.Empty {
		if err := cmp.Or(notFilling(s, v), n.planRestore(v, &f)); err != nil {
			return err
		}
	}
	if _, err := n.canFillHere(s, v, f); err != nil {
		return err
	}
	now := registry.Filling{Made: v.Made, From: f.String(), Node: n.set.Name, Boot: n.boot, Start: f.Start,
		Of: f.Of, Snapshot: f.Snapshot, Intact: !f.Empty && s.Filling(v) == nil, Ended: time.Now().Unix()}
	var need uint64 // bytes on this host
	for _, slot := range f.Slots {
		if _, err := diskIn(v, slot); err != nil {
			return err
		}
		from, err := n.source(ctx, s, f, slot)
		if err != nil {
			return refuse("disk %d: %w", slot, err)
		}
		now.Size += from.Size()
		if site.IsReplicated(v.Spec.Disks[slot].Address()) {
			need += snapshot.SpaceFor(from)
		}
		from.Close()
	}
	if need > 0 {
		if err := n.checkDiskRoom(need); err != nil {
			return api.Fail(http.StatusInsufficientStorage, err)
		}
	}
	now.New = f.new(v)
	if f.Resume {
		if err := resumable(filepath.Join(n.snapshotsOf(f.Of), f.Snapshot)); err != nil {
			return err
		}
		now.Resume = f.Snapshot
	}
	if err := c.SaveFilling(ctx, s, vm, &now); err != nil {
		return err
	}
	return n.later(ctx, func(ctx context.Context) { n.fill(ctx, s, v, f, now) })
}

// later has something done that takes longer than a request.
func (n *Node) later(ctx context.Context, job func(context.Context)) error {
	select {
	case n.jobs <- job:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// work does such things, until ctx ends.
func (n *Node) work(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case job := <-n.jobs:
			n.wg.Go(func() { job(ctx) })
		}
	}
}

// source opens what a disk is filled from.
func (n *Node) source(ctx context.Context, s *registry.Snapshot, f filling, slot int) (snapshot.Source, error) {
	if f.Image != "" {
		return n.imageSource(ctx, s, f, slot)
	}
	if f.Snapshot != "" {
		if !etcd.ValidName(f.Of) || !snapshot.IsName(f.Snapshot) {
			return nil, missing("snapshot", f.Snapshot)
		}
		if from, known := f.from[slot]; known {
			slot = from
		}
		return snapshot.OpenDisk(filepath.Join(n.snapshotsOf(f.Of), f.Snapshot), event.DeviceID(slot))
	}
	v, is := s.VM(f.Of)
	if !is {
		return nil, missing("VM", f.Of)
	}
	disk, err := diskIn(v, slot)
	if err != nil {
		return nil, err
	}
	if site.IsReplicated(disk.Address()) {
		if !n.diskFiles(v.Name).Current(s.Claims[v.Name], replicatedDisks(v.Spec)) {
			return nil, fmt.Errorf("the copy on %s is not current", n.set.Name)
		}
		return snapshot.OpenImage(n.diskDir(v.Name).Resolve(disk.Address()))
	}
	if device, is := site.Device(disk.Address()); is {
		return filedisk.OpenFile(device, filedisk.Options{ReadOnly: true, Direct: true, Shared: true})
	}
	return snapshot.Look(ctx, disk.Address())
}

// fill does it, and says what came of it.
func (n *Node) fill(ctx context.Context, s *registry.Snapshot, v registry.VM, f filling, now registry.Filling) {
	err := n.pour(ctx, s, v, f, &now)
	if err != nil {
		now.Start = on(s, v) // a VM whose disks are intact runs on
	}
	if f.Drop {
		if err := n.dropSnapshot(ctx, f.Of, SnapshotInfo{Snapshot: snapshot.Snapshot{Name: f.Snapshot}}); err != nil {
			n.opt.Log.Warn("could not delete the temporary snapshot of a clone", "err", err)
		}
	}
	n.awaitReport(ctx, v.Name)
	n.filled(ctx, v, now, err)
	if err == nil {
		n.dropLeftovers(ctx, v, f)
	}
}

// filled writes down what came of it, and starts a VM that was to be started.
func (n *Node) filled(ctx context.Context, v registry.VM, now registry.Filling, outcome error) {
	if outcome != nil && len(now.New) > 0 {
		n.unmake(ctx, v, now.New, outcome)
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), orderTime)
	defer cancel()
	var left *registry.Filling
	text := "the disks were filled from " + now.From
	switch {
	case outcome != nil:
		now.Over, now.Whole, now.Resume, now.Epoch, now.Ended = outcome.Error(), now.Intact, "", 0, max(time.Now().Unix(), v.Told)
		left, text = &now, state(&now)
	case now.Resume != "":
		now.Whole = true
		left = &now
	}
	err := n.retry(ctx, func(c *etcd.Client, s *registry.Snapshot) error {
		if is, there := s.VM(v.Name); !there || !is.Made.Equal(v.Made) {
			return errForgotten
		}
		if err := c.SaveFilling(ctx, s, v.Name, left); err != nil {
			return err
		}
		n.event(ctx, c, v.Name, "disks", s.Claims[v.Name].Epoch, "%s", text)
		return nil
	})
	if err == nil && now.Start && (outcome == nil || now.Intact && now.Stopped) {
		_, err = n.change(ctx, v.Name, func(v *registry.VM) {
			v.Power, v.Asked = !v.Deleted, v.Revision
			if outcome != nil { // This is no order of an operator, so the failure stays on display.
				v.Told = now.Ended
			}
		})
	}
	if err != nil && !errors.Is(err, errForgotten) {
		n.opt.Log.Error("could not record the result of filling a VM's disks", "vm", v.Name, "outcome", text, "err", err)
	}
}

// retry does something by a fresh look, until it succeeds or makes no sense any more.
func (n *Node) retry(ctx context.Context, do func(*etcd.Client, *registry.Snapshot) error) error {
	for {
		c, s, err := n.look(ctx)
		if err == nil {
			err = do(c, s)
		}
		if err == nil || errors.Is(err, errForgotten) || errors.As(err, new(api.Failure)) || ctx.Err() != nil {
			return err
		}
		time.Sleep(lookTime)
	}
}

// change changes the record of a VM that may be changed by others, too.
func (n *Node) change(ctx context.Context, vm string, do func(*registry.VM)) (v registry.VM, err error) {
	return v, n.retry(ctx, func(c *etcd.Client, s *registry.Snapshot) error {
		var is bool
		if v, is = s.VM(vm); !is {
			return missing("VM", vm)
		}
		v.Revision++
		v.Told = time.Now().Unix()
		do(&v)
		return c.SaveVM(ctx, s, v)
	})
}

// unfit says why a VM can't be started as it is.
func unfit(s *registry.Snapshot, v registry.VM) error {
	switch f := s.Filling(v); {
	case s.Template(v):
		return refuse("%s is a template: create a VM from it with 'tandem clone %s NAME', or turn it back into a VM with 'tandem template %s --undo'", v.Name, v.Name, v.Name)
	case f == nil:
		return nil
	case f.Over != "":
		return refuse("%s can't be started: %s. Restore a snapshot, or delete the VM and create it again", v.Name, state(f))
	default:
		return refuse("%s can't be started yet: %s", v.Name, state(f))
	}
}

// notFilling refuses a change of a VM's disks while they are being filled.
func notFilling(s *registry.Snapshot, v registry.VM) error {
	if f := s.Filling(v); f != nil && f.Over == "" {
		return refuse("the disks of %s cannot be changed now, because %s; try again afterwards", v.Name, state(f))
	}
	return nil
}

// state tells how far it is.
func state(f *registry.Filling) string {
	if f.Over != "" && f.Intact {
		return "its disks are unchanged, because they could not be filled from " + f.From + ": " + f.Over
	}
	if f.Over != "" {
		return "its disks are incomplete, because they could not be filled from " + f.From + ": " + f.Over
	}
	return fmt.Sprintf("its disks are being filled from %s: %d %% of %d MiB", f.From, f.Done*100/max(f.Size, 1), f.Size>>20)
}
