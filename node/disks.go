// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"tandem/host/nbd"
	"tandem/host/site"
	"tandem/registry"
)

// Two VMs that write to one disk ruin it. The records tell whose a disk is, whether that VM
// runs or not; a store tells it of VMs that the records don't know (package store, owner.go),
// and keeps the second out if two were let in here at one moment.

// location is where a disk is, apart from how its address is spelled.
type location struct {
	host, port string // of a server; the host is empty for a socket of Unix, and the port its path
	disk       string // its export, or a device
}

func placeOf(d registry.Disk) location {
	disk := d.Address()
	if device, is := site.Device(disk); is {
		if real, err := filepath.EvalSymlinks(device); err == nil {
			device = real
		}
		return location{disk: filepath.Clean(device)}
	}
	u, err := url.Parse(disk)
	if err != nil || !nbd.IsURL(disk) {
		return location{disk: disk}
	}
	p := location{host: strings.ToLower(strings.TrimSuffix(u.Hostname(), ".")), port: u.Port(), disk: strings.TrimPrefix(u.Path, "/")}
	if ip, err := netip.ParseAddr(p.host); err == nil {
		p.host = ip.Unmap().String()
	}
	switch {
	case strings.HasSuffix(u.Scheme, "+unix"):
		q, _ := url.ParseQuery(strings.ReplaceAll(u.RawQuery, "+", "%2B")) // RFC 3986, as host/nbd reads it
		p.host, p.port = "", filepath.Clean(q.Get("socket"))
	case p.port == "":
		p.port = nbdPort
	}
	return p
}

const nbdPort = "10809"

// is reports whether both are one disk, as far as this host can tell: a host may have a name
// and several addresses.
func (p location) is(ctx context.Context, q location) bool {
	if p == q {
		return true
	}
	if p.host == "" || q.host == "" || p.port != q.port || p.disk != q.disk {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	addresses, _ := net.DefaultResolver.LookupHost(ctx, p.host)
	others, _ := net.DefaultResolver.LookupHost(ctx, q.host)
	return slices.ContainsFunc(addresses, func(a string) bool { return slices.Contains(others, a) })
}

// manyWriters is the option by which VMs share a disk on purpose.
const manyWriters = "writers=many"

func sharesDisk(disk registry.Disk) bool { return disk.Has(manyWriters) }

// usedBy finds another VM that has a disk, among those that count.
func usedBy(ctx context.Context, s *registry.Snapshot, vm string, disk registry.Disk, counts func(registry.VM) bool) (by registry.VM, found bool) {
	if disk == registry.EmptyDrive {
		return by, false
	}
	at := placeOf(disk)
	for _, v := range s.VMs {
		if v.Name == vm || !counts(v) {
			continue
		}
		for _, d := range v.Spec.Disks {
			if d != registry.EmptyDrive && !(sharesDisk(d) && sharesDisk(disk)) && placeOf(d).is(ctx, at) {
				return v, true
			}
		}
	}
	return by, false
}

// errLeaving is of a disk whose VM is being deleted.
var errLeaving = errors.New("which is being deleted: try again in a moment")

// vacant refuses disks that another VM of the records has.
func vacant(ctx context.Context, s *registry.Snapshot, vm string, disks ...registry.Disk) error {
	for _, d := range disks {
		by, used := usedBy(ctx, s, vm, d, func(registry.VM) bool { return true })
		switch {
		case !used || readOnlyDisk(ctx, d.Address()):
		case by.Deleted:
			return refuse("disk %s is in use by the VM %s, %w", d, by.Name, errLeaving)
		default:
			return refuse("disk %s belongs to the VM %s, and two VMs that write to one disk would corrupt it. Use another disk, or detach it from "+
				"%s first with tandem disk detach. To share a cluster file system, create both VMs with --disk %s,%s", d.Address(), by.Name, by.Name, d.Address(), manyWriters)
		}
	}
	return nil
}

// readOnlyDisk reports an export that nobody can write to, an installation image say.
func readOnlyDisk(ctx context.Context, disk string) bool {
	if !nbd.IsURL(disk) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	d, err := nbd.Dial(ctx, disk, 0, func() {})
	if err != nil {
		return false
	}
	defer d.Close()
	return d.ReadOnly()
}

// storeTime is how long a store may take to tell of a disk.
const storeTime = 5 * time.Second

// vacate sees to it that a store lets a VM have a disk that no other VM of the records has:
// it may be kept for one that was deleted, or from which it was taken. Of VMs that the
// records never knew an operator decides.
func vacate(ctx context.Context, s *registry.Snapshot, vm, disk string) error {
	if !nbd.IsURL(disk) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	d, err := nbd.DialReader(ctx, disk, func() {})
	if err != nil {
		return nil // an unknown server, or none: who asks for the size tells
	}
	owner := d.Owner()
	d.Close()
	switch {
	case owner.Realm == s.Identity.ID && owner.VM == vm, !owner.Known() && owner.Epoch <= s.Claims[vm].Epoch+1:
		return nil
	case !owner.Known():
		return refuse("disk %s was used by a protected VM, in epoch %d: if that VM no longer exists, run 'tandem store free %s' and try again", disk, owner.Epoch, disk)
	case owner.Realm != s.Identity.ID:
		return refuse("disk %s belongs to the VM %s, which is not in this cluster: if that VM no longer exists, run 'tandem store free %s' and try again", disk, owner.VM, disk)
	}
	if v, is := s.VM(owner.VM); is && slices.ContainsFunc(v.Spec.Disks, func(e registry.Disk) bool { return placeOf(e).disk == placeOf(registry.Disk(disk)).disk }) {
		return refuse("disk %s belongs to the VM %s, which uses it under another address", disk, owner.VM)
	}
	if err := nbd.Free(ctx, disk, owner.User); err != nil {
		return refuse("%w", err)
	}
	return nil
}

// ownedBy reports whether a store says that a VM was the last one to use a disk.
func ownedBy(ctx context.Context, s *registry.Snapshot, vm, disk string) bool {
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	d, err := nbd.DialReader(ctx, disk, func() {})
	if err != nil {
		return false
	}
	defer d.Close()
	return d.Owner().Realm == s.Identity.ID && d.Owner().VM == vm
}

// acquire lets a VM have disks that no other VM has.
func acquire(ctx context.Context, s *registry.Snapshot, vm string, disks ...registry.Disk) error {
	err := vacant(ctx, s, vm, disks...)
	for i := 0; i < len(disks) && err == nil; i++ {
		err = vacate(ctx, s, vm, disks[i].Address())
	}
	return err
}

// startable refuses a VM whose disk another one uses.
func startable(ctx context.Context, s *registry.Snapshot, v registry.VM) error {
	for _, d := range v.Spec.Disks {
		by, used := usedBy(ctx, s, v.Name, d, func(o registry.VM) bool { return o.Power })
		if used && !readOnlyDisk(ctx, d.Address()) {
			return refuse("disk %s of %s is in use by the VM %s: stop that VM first, or give each VM its own disk", d.Address(), v.Name, by.Name)
		}
	}
	return nil
}

// sizeAt asks a server how large a disk is, in bytes, whoever has it.
func sizeAt(ctx context.Context, disk string) (uint64, error) {
	d, err := nbd.DialReader(ctx, disk, func() {})
	if errors.Is(err, nbd.ErrUnfenced) {
		d, err = nbd.Dial(ctx, disk, 0, func() {})
	}
	if err != nil {
		return 0, refuse("%w; check that tandem store is reachable and serves this disk", err)
	}
	defer d.Close()
	return d.Size(), nil
}
