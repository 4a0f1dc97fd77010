// SPDX-License-Identifier: Apache-2.0

package specs

import (
	"context"
	"net"
	"net/netip"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/core/world/changes"
	"tandem/internal/host/nbd"
	"tandem/internal/host/site"
	"tandem/internal/host/volume"
)

// location identifies a disk, however its address is spelled.
type location struct {
	host, port string // of the NBD server; for a Unix socket, host is empty and port is the socket's path
	Disk       string // the export's name, or the device's path
}

// PlaceOf returns the location of a disk, by which two addresses can be compared.
func PlaceOf(d client.Disk) location {
	disk := d.Address()
	if device, is := site.Device(disk); is {
		if real, err := filepath.EvalSymlinks(device); err == nil {
			device = real
		}
		return location{Disk: filepath.Clean(device)}
	}
	u, err := url.Parse(disk)
	if err != nil || !nbd.IsURL(disk) {
		return location{Disk: disk}
	}
	p := location{host: strings.ToLower(strings.TrimSuffix(u.Hostname(), ".")), port: u.Port(), Disk: strings.TrimPrefix(u.Path, "/")}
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

// Is reports whether two locations are the same disk. It resolves host names, because a server may have a name and several addresses.
func (p location) Is(ctx context.Context, q location) bool {
	if p == q {
		return true
	}
	if p.host == "" || q.host == "" || p.port != q.port || p.Disk != q.Disk {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	addresses, _ := net.DefaultResolver.LookupHost(ctx, p.host)
	others, _ := net.DefaultResolver.LookupHost(ctx, q.host)
	return slices.ContainsFunc(addresses, func(a string) bool { return slices.Contains(others, a) })
}

// StoreOf splits a disk into its store's HOST:PORT and its export; ok is false for other disks.
func StoreOf(disk client.Disk) (store, export string, ok bool) {
	if !nbd.IsURL(disk.Address()) {
		return "", "", false
	}
	p := PlaceOf(disk)
	return net.JoinHostPort(p.host, p.port), p.Disk, p.host != ""
}

// DiskIn returns the disk in a slot of a VM, or an error if the VM has no such slot.
func DiskIn(v client.VM, slot int) (client.Disk, error) {
	if slot < 0 || slot >= len(v.Spec.Disks) {
		return "", api.Refuse("%s has no disk %d: it has %d, numbered from 0", v.Name, slot, len(v.Spec.Disks))
	}
	return v.Spec.Disks[slot], nil
}

// PutDisk records what a drive holds. The drive keeps its bus.
func PutDisk(s *client.Spec, slot int, disk client.Disk, size uint64) {
	s.Disks[slot] = disk.InPlaceOf(s.Disks[slot])
	if slot < len(s.Sizes) {
		s.Sizes[slot] = size
	}
	NeedReplicated(s)
}

// CheckPlace accepts only an NBD address without options.
func CheckPlace(disk client.Disk) error {
	if err := vmspec.CheckSize(client.Spec{Disks: []client.Disk{disk}}, client.Spec{}); err != nil {
		return api.Refuse("%w", err)
	}
	if !nbd.IsURL(disk.Address()) || len(disk.Options()) > 0 {
		return api.Refuse("disk %s: give replicated, or the nbd:// address of an export of a tandem store, without options", disk)
	}
	return nil
}

// DetachedDisk finds a replicated disk that was detached from a VM, by its address.
func DetachedDisk(v client.VM, disk string) (client.DetachedDisk, bool) {
	if i := slices.IndexFunc(v.Detached, func(d client.DetachedDisk) bool { return d.Disk == disk }); i >= 0 {
		return v.Detached[i], true
	}
	return client.DetachedDisk{}, false
}

// ForgetDetached removes a disk from a VM's list of detached disks.
func ForgetDetached(v *client.VM, disk string) {
	v.Detached = slices.DeleteFunc(slices.Clone(v.Detached), func(d client.DetachedDisk) bool { return d.Disk == disk })
}

// AllReplicated are the replicated disks that belong to a VM, attached or not.
func AllReplicated(v client.VM) []string {
	disks := ReplicatedDisks(v.Spec)
	for _, d := range v.Detached {
		disks = append(disks, d.Disk)
	}
	if c, pending := v.PendingChange(); pending && c.New {
		disks = append(disks, c.Disk.Address())
	}
	return disks
}

// ReplicatedLabel is among the labels of each VM that has had a replicated disk, and each host that
// can keep such disks has it. So a daemon of an older version never starts such a VM.
const ReplicatedLabel = client.ReplicatedLabel

// FlushOne is the option by which a flush does not wait for the backup's disk.
const FlushOne = "flush=one"

// ReplicatedDisks are the addresses of a VM's replicated disks.
func ReplicatedDisks(s client.Spec) (list []string) {
	for _, disk := range s.Disks {
		if site.IsReplicated(disk.Address()) {
			list = append(list, disk.Address())
		}
	}
	return list
}

// MayFork reports whether a VM has a disk of which two servers can hold different versions.
func MayFork(s client.Spec) bool {
	return slices.ContainsFunc(s.Disks, func(d client.Disk) bool { v := volume.Of(d.Address()); return v != nil && v.Forks() })
}

// NeedReplicated restricts a VM with replicated disks to the hosts that support them.
func NeedReplicated(s *client.Spec) {
	if len(ReplicatedDisks(*s)) > 0 && !slices.Contains(s.Labels, ReplicatedLabel) {
		s.Labels = append(slices.Clone(s.Labels), ReplicatedLabel)
	}
}

// CheckReplicatedSize refuses a size that a replicated disk can't have.
func CheckReplicatedSize(size uint64) error {
	switch {
	case size == 0:
		return api.Refuse("a replicated disk that is not filled from an image needs a size: write replicated,size=50G")
	case size%512 != 0 || size > changes.MaxDisk:
		return api.Refuse("a replicated disk of %d bytes: give a multiple of 512, at most %dT", size, changes.MaxDisk>>40)
	}
	return nil
}

// AddressIn is the address of the disk in a slot of a VM; empty if there is none.
func AddressIn(v client.VM, slot int) string {
	if slot < 0 || slot >= len(v.Spec.Disks) {
		return ""
	}
	return v.Spec.Disks[slot].Address()
}

// StoreDisks returns the addresses of a VM's disks that are on NBD servers.
func StoreDisks(s client.Spec) (list []string) {
	for _, disk := range s.Disks {
		if nbd.IsURL(disk.Address()) {
			list = append(list, disk.Address())
		}
	}
	return list
}
