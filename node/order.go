// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"tandem/api"
	"tandem/etcd"
	"tandem/host/nbd"
	"tandem/host/site"
	"tandem/host/snapshot"
	"tandem/machine/event"
	"tandem/registry"
	"tandem/replica"
)

// ResizeRequest makes a disk of a running VM larger.
type ResizeRequest struct {
	Slot  int    `json:"slot"`
	Bytes uint64 `json:"bytes"`
}

// AttachRequest puts a disk into an empty drive of a VM.
type AttachRequest struct {
	Disk  registry.Disk `json:"disk"`            // nbd://HOST:PORT/EXPORT, replicated for a new disk, or replicated:ID of a detached one
	Bytes uint64        `json:"bytes,omitempty"` // of a new replicated disk
	Slot  *int          `json:"slot,omitempty"`  // default: the first empty drive
}

// DetachRequest takes a disk out of a VM; its data stay where they are.
type DetachRequest struct {
	Slot int `json:"slot"`
}

// MemoryRequest asks a guest to run in some of its memory, and to give back the rest.
type MemoryRequest struct {
	Bytes int64 `json:"bytes"`
	Force bool  `json:"force,omitempty"` // even if the guest may starve
}

// order is what a VM's primary is told to do to it. Its arguments are read by whoever does it,
// the replica's control socket (package control).
type order struct {
	name  string // one of orders
	slot  int    // of a disk
	bytes uint64 // of resize and memory; of a snapshot its number
	disk  string // of attach and move

	prefer, host string // of verify: the token of the copy that the operator has chosen, and its host
}

// Orders about the verification of disks. Bytes is its rate.
const (
	orderVerify        = "verify"
	orderStopVerifying = "stop-verifying"
)

// orders are their names among daemons, and at the control socket.
var orders = map[string]string{"resize": "disk-resize", "attach": "disk-attach", "detach": "disk-detach", "move": "disk-move", "stay": "disk-stay",
	"memory": "memory", "snapshot": "snapshot", "insert": "cdrom-insert", "eject": "cdrom-eject", orderVerify: "disk-verify", orderStopVerifying: "disk-verify-stop"}

func (o order) values() url.Values {
	bytes := strconv.FormatUint(o.bytes, 10)
	return url.Values{"slot": {strconv.Itoa(o.slot)}, "bytes": {bytes}, "number": {bytes}, "disk": {o.disk}, "prefer": {o.prefer}}
}

// orderTime is how long another host's primary may take.
const orderTime = time.Minute

// A VM is changed where its primary is, and then in its record, for whoever starts it the
// next time. Of a VM that is to be off only the record changes.

func (n *Node) postResize(r *http.Request) (any, error) {
	q, _, s, v, err := askedOf[ResizeRequest](n, r)
	if err == nil {
		err = notFilling(s, v)
	}
	if err != nil {
		return nil, err
	}
	disk, err := diskIn(v, q.Slot)
	switch off := !on(s, v) && !there(instanceOf(s, v).Primary); {
	case err != nil:
	case site.IsReplicated(disk.Address()) && q.Bytes < v.Spec.Sizes[q.Slot]:
		err = refuse("disk %d of %s has %d MiB and cannot shrink, because the guest may have data beyond %d MiB", q.Slot, v.Name, v.Spec.Sizes[q.Slot]>>20, q.Bytes>>20)
	case site.IsReplicated(disk.Address()) && (off || checkReplicatedSize(q.Bytes) != nil): // each copy grows when it is opened
		err = checkReplicatedSize(q.Bytes)
	case off && nbd.IsURL(disk.Address()):
		if err = nbd.Grow(r.Context(), disk.Address(), q.Bytes); err != nil {
			err = refuse("%w", err)
		}
	default:
		err = n.give(r, order{name: "resize", slot: q.Slot, bytes: q.Bytes})
	}
	if err != nil {
		return nil, err
	}
	return n.rewrite(r.Context(), v.Name, func(s *registry.Spec) {
		if q.Slot < len(s.Sizes) { // else its size is asked for at each start
			s.Sizes[q.Slot] = max(s.Sizes[q.Slot], q.Bytes)
		}
	})
}

func (n *Node) postAttach(r *http.Request) (any, error) {
	q, _, s, v, err := askedOf[AttachRequest](n, r)
	if err == nil {
		err = notFilling(s, v)
	}
	if err != nil {
		return nil, err
	}
	replicated := isReplicated(q.Disk) && len(q.Disk.Options()) == 0
	if err := checkPlace(q.Disk); err != nil && !replicated {
		return nil, err
	}
	if q.Bytes != 0 && q.Disk != Replicated {
		return nil, refuse("disk %s already has a size: omit the size", q.Disk)
	}
	slot := slices.Index(v.Spec.Disks, registry.EmptyDrive)
	if q.Slot != nil {
		slot = *q.Slot
	}
	switch old, err := diskIn(v, slot); {
	case q.Slot == nil && slot < 0:
		return nil, refuse("%s has no empty drive: detach a disk, or create the VM again with more --drives", v.Name)
	case err != nil:
		return nil, err
	case old != registry.EmptyDrive:
		return nil, refuse("disk %d of %s is %s: detach that disk first, or choose an empty drive", slot, v.Name, old)
	case slices.ContainsFunc(v.Spec.Disks, func(d registry.Disk) bool { return placeOf(d) == placeOf(q.Disk) }):
		return nil, refuse("%s has the disk %s already", v.Name, q.Disk)
	case replicated:
		return n.attachReplicated(r, s, v, slot, q)
	}
	returned := ownedBy(r.Context(), s, v.Name, string(q.Disk))
	if err := acquire(r.Context(), s, v.Name, q.Disk); err != nil {
		return nil, err
	}
	size, err := sizeAt(r.Context(), string(q.Disk))
	if err != nil {
		return nil, err
	}
	if v.Power {
		if err := n.give(r, order{name: "attach", slot: slot, disk: string(q.Disk)}); err != nil {
			return nil, err
		}
	}
	return n.edit(r.Context(), v.Name, func(v *registry.VM) {
		putDisk(&v.Spec, slot, q.Disk, size)
		v.NoteDiskChange(registry.DiskChange{At: time.Now().UTC(), Slot: slot, New: string(q.Disk), Returned: returned})
	})
}

func (n *Node) postDetach(r *http.Request) (any, error) {
	q, _, s, v, err := askedOf[DetachRequest](n, r)
	if err == nil {
		err = notFilling(s, v)
	}
	if err != nil {
		return nil, err
	}
	switch disk, err := diskIn(v, q.Slot); {
	case err != nil:
		return nil, err
	case disk == registry.EmptyDrive:
		return nil, refuse("drive %d of %s is empty", q.Slot, v.Name)
	}
	if err := checkDetach(s, v, v.Spec.Disks[q.Slot].Address()); err != nil {
		return nil, err
	}
	if v.Power {
		if err := n.give(r, order{name: "detach", slot: q.Slot}); err != nil {
			return nil, err
		}
	}
	return n.edit(r.Context(), v.Name, func(now *registry.VM) {
		if site.IsReplicated(v.Spec.Disks[q.Slot].Address()) {
			now.Detached = append(slices.Clone(now.Detached), detached(s, v, q.Slot))
		}
		putDisk(&now.Spec, q.Slot, registry.EmptyDrive, 0)
		now.NoteDiskChange(registry.DiskChange{At: time.Now().UTC(), Slot: q.Slot, Old: v.Spec.Disks[q.Slot].Address()})
	})
}

func (n *Node) postMemory(r *http.Request) (any, error) {
	q, _, s, v, err := askedOf[MemoryRequest](n, r)
	if err != nil {
		return nil, err
	}
	if q.Bytes < min(event.LeastMemory, v.Spec.Memory) || q.Bytes > v.Spec.Memory {
		return nil, refuse("memory of %d bytes: choose from %d to %d, the full memory size of %s", q.Bytes, min(event.LeastMemory, v.Spec.Memory), v.Spec.Memory, v.Name)
	}
	if err := n.checkTarget(r.Context(), s, v, q); err != nil {
		return nil, err
	}
	if v.Power {
		if err := n.give(r, order{name: "memory", bytes: uint64(q.Bytes)}); err != nil {
			return nil, err
		}
	}
	return n.rewrite(r.Context(), v.Name, func(s *registry.Spec) { s.Target = q.Bytes })
}

// sizeOf is how large a block device of this host is, in bytes.
func sizeOf(device string) (uint64, error) {
	f, err := os.Open(device)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd)
	return uint64(size), err
}

func diskIn(v registry.VM, slot int) (registry.Disk, error) {
	if slot < 0 || slot >= len(v.Spec.Disks) {
		return "", refuse("%s has no disk %d: it has %d, numbered from 0", v.Name, slot, len(v.Spec.Disks))
	}
	return v.Spec.Disks[slot], nil
}

func putDisk(s *registry.Spec, slot int, disk registry.Disk, size uint64) {
	s.Disks[slot] = disk
	if slot < len(s.Sizes) {
		s.Sizes[slot] = size
	}
	needReplicated(s)
}

// checkPlace validates the address of a disk alone.
func checkPlace(disk registry.Disk) error {
	if !nbd.IsURL(disk.Address()) || len(disk.Options()) > 0 {
		return refuse("disk %s: give replicated, or the nbd:// address of an export of a tandem store, without options", disk)
	}
	return nil
}

// rewrite changes the hardware in the record of a VM.
func (n *Node) rewrite(ctx context.Context, vm string, change func(*registry.Spec)) (any, error) {
	return n.edit(ctx, vm, func(v *registry.VM) { change(&v.Spec) })
}

// edit changes the record of a VM that may be changed by others, too.
func (n *Node) edit(ctx context.Context, vm string, change func(*registry.VM)) (any, error) {
	c, err := n.connected()
	for err == nil {
		var s *registry.Snapshot
		if s, err = c.Load(ctx); err != nil {
			break
		}
		v, ok := s.VM(vm)
		if !ok {
			return nil, missing("VM", vm)
		}
		v.Revision++
		v.Spec.Disks, v.Spec.Sizes = slices.Clone(v.Spec.Disks), slices.Clone(v.Spec.Sizes)
		change(&v)
		if err = c.SaveVM(ctx, s, v); err == nil {
			return v, nil
		}
		if errors.Is(err, etcd.ErrChanged) {
			err = nil
		}
	}
	return nil, fmt.Errorf("the running VM was changed, but the change could not be saved for its next start: %w", err)
}

// give has the VM's primary do it, and tells who wanted it.
func (n *Node) give(r *http.Request, o order) error {
	vm := r.PathValue("name")
	c, epoch, err := n.orderOf(r.Context(), vm, o)
	if err == nil {
		n.asked(r, c, vm, epoch, "%s", o)
	}
	return err
}

// orderOf has a VM's primary do something, wherever that is.
func (n *Node) orderOf(ctx context.Context, vm string, o order) (c *etcd.Client, epoch uint64, err error) {
	p, s, c, err := n.find(ctx, vm)
	if err != nil {
		return c, 0, err
	}
	if p.here {
		err = n.orderHere(vm, o.name, o.values())
	} else {
		err = n.orderAt(ctx, p.peer, vm, o)
	}
	return c, s.Claims[vm].Epoch, err
}

func (o order) String() string {
	switch o.name {
	case "memory":
		return fmt.Sprintf("memory: %d bytes", o.bytes)
	case "snapshot":
		return "snapshot " + snapshot.Name(o.bytes)
	case "insert", "eject":
		return strings.TrimSpace(fmt.Sprintf("CD-ROM drive: %s %.12s", o.name, o.disk))
	case orderVerify:
		if o.host != "" {
			return "verify the disks, and use the copy on " + o.host + " where in doubt"
		}
		return "verify the disks"
	case orderStopVerifying:
		return "stop verifying the disks"
	case "resize":
		return fmt.Sprintf("disk %d: %d bytes", o.slot, o.bytes)
	}
	return strings.TrimSpace(fmt.Sprintf("%s disk %d %s", o.name, o.slot, o.disk))
}

func (n *Node) orderAt(ctx context.Context, peer registry.Node, vm string, o order) error {
	by := n.peerClient(peer, orderTime)
	defer by.CloseIdleConnections()
	return n.askPeer(ctx, by, peer, "POST", "vms/"+url.PathEscape(vm)+"/order/"+o.name+"?"+o.values().Encode(), nil, nil)
}

// followPeer is the same where the primary is.
func (n *Node) followPeer(r *http.Request) (any, error) {
	q := r.URL.Query()
	if !q.Has("number") { // of an earlier daemon
		q.Set("number", q.Get("bytes"))
	}
	return struct{}{}, n.orderHere(r.PathValue("name"), r.PathValue("order"), q)
}

func (n *Node) orderHere(vm, name string, arguments url.Values) error {
	p, err := n.primaryHere(vm)
	if err != nil {
		return err
	}
	command, known := orders[name]
	if !known {
		return missing("order", name)
	}
	if err := whenIdle(func() error { return p.client.Command(command, arguments) }); err != nil {
		return api.Fail(http.StatusConflict, err)
	}
	return nil
}

// idlePatience is how long a disk may take to be idle, which was unmounted a moment ago.
const idlePatience = 3 * time.Second

// whenIdle asks again while a disk is in use.
func whenIdle(do func() error) error {
	for end := time.Now().Add(idlePatience); ; time.Sleep(lookTime) {
		err := do()
		if err == nil || !strings.Contains(err.Error(), replica.InUse) || time.Now().After(end) {
			return err
		}
	}
}
