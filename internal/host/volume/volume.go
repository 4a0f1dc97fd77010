// SPDX-License-Identifier: Apache-2.0

// Package volume describes a VM's disks, and the kinds of storage that a disk can be on.
//
// A Volume answers what the cluster and the replica ask of every kind. A package that has rules of its own for each kind implements
// Cases, so a new kind does not compile until all of them handle it. The simulations take their disks from Kinds (test/matrix).
package volume

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/host/confine"
	"tandem/internal/host/nbd"
	"tandem/internal/host/snapshot"
	"tandem/internal/machine/event"
	"tandem/internal/services/store/wire"
)

// Volume is what a drive holds.
type Volume interface {
	// Address returns the volume as --disk gives it.
	Address() string
	Kind() Kind
	// Location identifies the volume, however its address is spelled.
	Location() Location
	// ClusterOptions returns the options that a cluster's VM may give, or the reason why it can't have this volume.
	ClusterOptions() ([]string, error)
	// Need adds what a process needs in order to open the volume.
	Need(*confine.Needs)
	// Measure returns the size in bytes, whoever uses the volume. It is 0 if only the VM's record knows the size.
	Measure(context.Context) (uint64, error)
	// Read opens the volume for reading, whoever uses it.
	Read(context.Context) (snapshot.Source, error)
	// CheckEpoch returns world.ErrOutdated if the volume is known to have been opened after an epoch of a VM. A copy whose memory
	// is from that epoch must not continue on it.
	CheckEpoch(ctx context.Context, vm wire.User, epoch event.Epoch) error
}

// Kind is a kind of Volume.
type Kind string

// The kinds.
const (
	KindEmpty      Kind = "empty"
	KindFile       Kind = "file"
	KindReplicated Kind = "replicated"
	KindStore      Kind = "store"
	KindDevice     Kind = "device"
)

// Kinds lists the kinds that hold the data of a cluster's VM.
var Kinds = []Kind{KindReplicated, KindStore, KindDevice}

// Cases has a method for each type of Volume.
type Cases[T any] interface {
	Empty() T
	File(File) T
	Replicated(Replicated) T
	Store(Store) T
	Device(Device) T
}

// Match calls the method of cases for a volume.
func Match[T any](v Volume, cases Cases[T]) T {
	switch v := v.(type) {
	case Empty:
		return cases.Empty()
	case File:
		return cases.File(v)
	case Replicated:
		return cases.Replicated(v)
	case Store:
		return cases.Store(v)
	case Device:
		return cases.Device(v)
	}
	panic(fmt.Sprintf("volume: Cases has no method for %T", v))
}

// Of returns the volume at an address. It does not check that the volume exists.
func Of(address string) Volume {
	if r, is := ReplicatedAt(address); is || address == r.Address() {
		return r
	}
	switch path, isDevice := strings.CutPrefix(address, devicePrefix); {
	case address == client.EmptyDrive:
		return Empty{}
	case isDevice:
		return Device{Path: path}
	case nbd.IsURL(address):
		return Store{URL: address}
	}
	return File{Path: address}
}

// IsShared reports whether all hosts reach the same data at a volume's address.
func IsShared(v Volume) bool { return slices.Contains(Kinds, v.Kind()) && v.Kind() != KindReplicated }

// IsFixed reports whether a volume is shared, and its operator manages it. tandem can't create it, check it from the outside, or
// attach it to a VM that runs.
func IsFixed(v Volume) bool { return IsShared(v) && v.Kind() != KindStore }

// Location identifies a volume.
type Location struct {
	Host, Port string // of an NBD server; for a Unix socket, Host is empty and Port is the socket's path
	Name       string // the export's name, the device's path, or else the address
}

// Is reports whether two locations are the same volume. It resolves host names, because a server may have a name and several addresses.
func (p Location) Is(ctx context.Context, q Location) bool {
	if p == q {
		return true
	}
	if p.Host == "" || q.Host == "" || p.Port != q.Port || p.Name != q.Name {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	addresses, _ := net.DefaultResolver.LookupHost(ctx, p.Host)
	others, _ := net.DefaultResolver.LookupHost(ctx, q.Host)
	return slices.ContainsFunc(addresses, func(a string) bool { return slices.Contains(others, a) })
}

// Server returns the HOST:PORT of an NBD server.
func (p Location) Server() string { return net.JoinHostPort(p.Host, p.Port) }
