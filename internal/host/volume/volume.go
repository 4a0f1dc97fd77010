// SPDX-License-Identifier: Apache-2.0

// Package volume has the kinds of disk that a cluster's VM can have, and answers what a recovery asks of each.
//
// A recovery continues from records that may lack the latest claims. It must neither boot a stale disk unasked, nor let a copy
// continue whose memory is older than its disk. The simulations take their disks from Kinds (test/matrix).
package volume

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"tandem/internal/core/world"
	"tandem/internal/host/nbd"
	"tandem/internal/machine/event"
	"tandem/internal/services/store/wire"
)

// Volume is a disk that outlives a VM's process.
type Volume interface {
	Kind() Kind
	// Forks reports whether each server has its own copy. The VM then boots only from a current one, and a server that
	// continues alone must record a fork.
	Forks() bool
	// CheckEpoch returns world.ErrOutdated if the disk is known to have been opened after an epoch of a VM. A copy whose memory
	// is from that epoch must not continue on it.
	CheckEpoch(ctx context.Context, vm wire.User, epoch event.Epoch) error
}

// Kind is a kind of Volume.
type Kind string

// The kinds.
const (
	KindReplicated Kind = "replicated"
	KindStore      Kind = "store"
	KindDevice     Kind = "device"
)

// Kinds lists all kinds.
var Kinds = []Kind{KindReplicated, KindStore, KindDevice}

// Of returns the volume at an address. It returns nil for a file, a disc or an empty drive.
func Of(address string) Volume {
	switch path, isDevice := strings.CutPrefix(address, "block:"); {
	case isDevice:
		return Device{Path: path}
	case nbd.IsURL(address):
		return Store{URL: address}
	case world.IsReplicated(address):
		return Replicated{}
	}
	return nil
}

// Replicated is a disk of which each copy of the VM writes its own file.
type Replicated struct{}

// Kind implements Volume.
func (Replicated) Kind() Kind { return KindReplicated }

// Forks implements Volume.
func (Replicated) Forks() bool { return true }

// CheckEpoch implements Volume. A copy's own file always matches its memory.
func (Replicated) CheckEpoch(context.Context, wire.User, event.Epoch) error { return nil }

// Store is an export of an NBD server.
type Store struct{ URL string }

// Kind implements Volume.
func (Store) Kind() Kind { return KindStore }

// Forks implements Volume.
func (Store) Forks() bool { return false }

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

// Kind implements Volume.
func (Device) Kind() Kind { return KindDevice }

// Forks implements Volume.
func (Device) Forks() bool { return false }

// CheckEpoch implements Volume. A reservation can't be read without privileges, so the device tells only by refusing to be opened.
func (Device) CheckEpoch(context.Context, wire.User, event.Epoch) error { return nil }
