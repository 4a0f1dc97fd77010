// SPDX-License-Identifier: Apache-2.0

package volume

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"tandem/client"
	"tandem/internal/core/world"
	"tandem/internal/host/confine"
	"tandem/internal/host/nbd"
	"tandem/internal/host/snapshot"
	"tandem/internal/machine/event"
	"tandem/internal/services/filedisk"
	"tandem/internal/services/store/wire"
)

// local answers for the volumes that no other host can open. Their data always matches the memory of the copy that has them.
type local struct{}

// Need implements Volume.
func (local) Need(*confine.Needs) {}

// Measure implements Volume.
func (local) Measure(context.Context) (uint64, error) { return 0, nil }

// Read implements Volume.
func (local) Read(context.Context) (snapshot.Source, error) {
	return nil, errors.New("the drive holds no disk that all hosts can read")
}

// CheckEpoch implements Volume.
func (local) CheckEpoch(context.Context, wire.User, event.Epoch) error { return nil }

// Empty is the Volume of a drive to which a disk can be attached while the VM runs.
type Empty struct{ local }

// Address implements Volume.
func (Empty) Address() string { return client.EmptyDrive }

// Kind implements Volume.
func (Empty) Kind() Kind { return KindEmpty }

// Location implements Volume.
func (Empty) Location() Location { return Location{Name: client.EmptyDrive} }

// ClusterOptions implements Volume.
func (Empty) ClusterOptions() ([]string, error) { return nil, nil }

// File is a file of one host.
type File struct {
	local
	Path string
}

// Address implements Volume.
func (f File) Address() string { return f.Path }

// Kind implements Volume.
func (File) Kind() Kind { return KindFile }

// Location implements Volume.
func (f File) Location() Location { return Location{Name: f.Path} }

// ClusterOptions implements Volume.
func (f File) ClusterOptions() ([]string, error) {
	return nil, fmt.Errorf("disk %s: a VM in a cluster cannot use a local file: give replicated, for a copy on each of its hosts; or "+
		"the nbd:// address of a tandem store; or block:DEVICE, a shared device with persistent "+
		"reservations; or empty, for a drive to which you can attach a disk later", f.Path)
}

// Replicated is a disk of which each copy of the VM writes its own file. So the VM boots only from a current file, and a server that
// continues alone must record a fork. In a request, the zero Replicated asks for a new disk.
type Replicated struct {
	local
	ID string
}

var replicatedID = regexp.MustCompile(`^[0-9a-f]{12}$`)

// NewReplicated returns a replicated disk with a new address.
func NewReplicated() Replicated {
	var id [6]byte
	_, _ = rand.Read(id[:]) // It never fails.
	return Replicated{ID: hex.EncodeToString(id[:])}
}

// ReplicatedAt returns the replicated disk that has an address, if that address is valid.
func ReplicatedAt(address string) (Replicated, bool) {
	if id, is := strings.CutPrefix(address, world.ReplicatedPrefix); is && replicatedID.MatchString(id) {
		return Replicated{ID: id}, true
	}
	return Replicated{}, false
}

// Address implements Volume.
func (r Replicated) Address() string { return strings.TrimSuffix(world.ReplicatedPrefix+r.ID, ":") }

// Kind implements Volume.
func (Replicated) Kind() Kind { return KindReplicated }

// Location implements Volume.
func (r Replicated) Location() Location { return Location{Name: r.Address()} }

// ClusterOptions implements Volume.
func (Replicated) ClusterOptions() ([]string, error) {
	return []string{"flush=both", "flush=one", "flush=wait"}, nil
}

// Need implements Volume. The disk may move to a store.
func (Replicated) Need(n *confine.Needs) { n.Names = true }

// Store is an export of an NBD server.
type Store struct{ URL string }

// Address implements Volume.
func (s Store) Address() string { return s.URL }

// Kind implements Volume.
func (Store) Kind() Kind { return KindStore }

// Location implements Volume.
func (s Store) Location() Location {
	const nbdPort = "10809"
	u, err := url.Parse(s.URL)
	if err != nil {
		return Location{Name: s.URL}
	}
	p := Location{Host: strings.ToLower(strings.TrimSuffix(u.Hostname(), ".")), Port: cmp.Or(u.Port(), nbdPort), Name: strings.TrimPrefix(u.Path, "/")}
	if ip, err := netip.ParseAddr(p.Host); err == nil {
		p.Host = ip.Unmap().String()
	}
	if _, socket, _ := nbd.Opens(s.URL); socket != "" {
		p.Host, p.Port = "", filepath.Clean(socket)
	}
	return p
}

// ClusterOptions implements Volume.
func (s Store) ClusterOptions() ([]string, error) {
	if _, socket, _ := nbd.Opens(s.URL); socket != "" {
		return File{Path: s.URL}.ClusterOptions()
	}
	return []string{"reads=log", "reads=backup", "writers=one", "writers=many", "mode=shared", "flush=one", "io=cached", "format=raw"}, nbd.CheckURL(s.URL)
}

// Need implements Volume.
func (s Store) Need(n *confine.Needs) {
	certificates, socket, host := nbd.Opens(s.URL)
	if certificates != "" {
		n.Read = append(n.Read, certificates)
	}
	if socket != "" {
		n.Sockets = append(n.Sockets, socket)
	}
	n.Host(host)
}

// Measure implements Volume.
func (s Store) Measure(ctx context.Context) (uint64, error) {
	d, err := nbd.DialReader(ctx, s.URL, func() {})
	if errors.Is(err, nbd.ErrUnfenced) {
		d, err = nbd.Dial(ctx, s.URL, 0, func() {})
	}
	if err != nil {
		return 0, fmt.Errorf("%w; check that tandem store is reachable and serves this disk", err)
	}
	size := d.Size()
	_ = d.Close() // Nothing was written.
	return size, nil
}

// Read implements Volume.
func (s Store) Read(ctx context.Context) (snapshot.Source, error) { return snapshot.Look(ctx, s.URL) }

// CheckEpoch implements Volume.
func (s Store) CheckEpoch(ctx context.Context, vm wire.User, epoch event.Epoch) error {
	err := nbd.CheckEpoch(ctx, s.URL, vm, epoch)
	if errors.Is(err, nbd.ErrFenced) {
		return fmt.Errorf("%w: %w", world.ErrOutdated, err)
	}
	return err
}

// Device is a block device that all servers reach by one path, and that has persistent reservations.
type Device struct{ Path string }

const devicePrefix = "block:"

// Address implements Volume.
func (d Device) Address() string { return devicePrefix + d.Path }

// Kind implements Volume.
func (Device) Kind() Kind { return KindDevice }

// Location implements Volume.
func (d Device) Location() Location {
	target, _ := filepath.EvalSymlinks(d.Path) // It is empty on a host that lacks the device.
	return Location{Name: filepath.Clean(cmp.Or(target, d.Path))}
}

// ClusterOptions implements Volume.
func (d Device) ClusterOptions() ([]string, error) {
	if !filepath.IsAbs(d.Path) {
		return nil, fmt.Errorf("disk %s: give the device's absolute path, which must be the same on every host, such as block:/dev/disk/by-id/…", d.Address())
	}
	return []string{"reads=log", "reads=backup", "writers=one", "mode=shared", "flush=one", "io=cached", "io=direct", "format=raw"}, nil
}

// Need implements Volume.
func (d Device) Need(n *confine.Needs) {
	n.Devices, n.Ioctls = append(n.Devices, d.Path), append(n.Ioctls, filedisk.ReserveIoctls()...)
}

// Measure implements Volume.
func (d Device) Measure(context.Context) (uint64, error) {
	f, err := os.Open(d.Path)
	if err != nil {
		return 0, fmt.Errorf("disk %s: %w; every host must have the device under this path", d.Address(), err)
	}
	size, err := f.Seek(0, io.SeekEnd)
	return uint64(size), errors.Join(err, f.Close())
}

// Read implements Volume.
func (d Device) Read(context.Context) (snapshot.Source, error) {
	return filedisk.OpenFile(d.Path, filedisk.Options{ReadOnly: true, Direct: true, Shared: true})
}

// CheckEpoch implements Volume. A reservation can't be read without privileges, so the device tells only by refusing to be opened.
func (Device) CheckEpoch(context.Context, wire.User, event.Epoch) error { return nil }
