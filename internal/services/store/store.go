// SPDX-License-Identifier: Apache-2.0

// Package store serves files and block devices to both hosts of a pair: the
// shared virtual disks of the paper (§2), in a process of its own that outlives
// the replicas. The protocol is standard NBD, so any NBD client can use it.
//
// What it adds is the fence. A replica that lost its claim may still have writes
// on their way, and they must not land after those of the one that won. So a
// protected VM opens its disk under an export name that carries its epoch
// (wire.Name), and
//
//	replica of epoch 4          store                     replica of epoch 5
//	  write ───────────────────► in progress
//	                             │            ◄────────────── open NAME@5
//	                             │ epoch 5 made durable
//	  ◄──────── connection ended │
//	                             done (or dropped)
//	                             negotiation ends ──────────► write …
//	  open NAME@4 ─────────────► refused: fenced
//
// A connection of a newer epoch is let in only when each older one has been
// ended and drained: its operations have finished and no other can begin. The
// newest epoch is kept in a file beside the export, written before anyone is let
// in by it, so that a store which is restarted still knows it. The lock on the
// export makes a new store wait, in effect, for the last operation of the old.
//
// The fence orders the copies of one VM. That no other VM has the export at the same time is
// seen to in owner.go.
//
// A write is acknowledged when it is in the server's file: from then on every
// host reads it here (design §6). A flush, or a write with FUA, is acknowledged when
// fdatasync has returned: from then on the data survives the loss of power, as far
// as the disk tells the truth. One failed fdatasync fails all later flushes: the
// kernel has forgotten what it couldn't write.
//
// Each sector has a checksum, so a read of damaged data fails (verify.go).
//
// With TLS clients must start it before anything else, and show a certificate of
// the same CA. Without, the listener decides who may connect.
//
// # Why does tandem have its own NBD server and client?
//
// For fencing. The server must close and drain the connections of older epochs before it accepts a newer epoch's first
// write, and must remember the epoch across restarts. Other NBD servers cannot do that. The protocol is standard, so
// any NBD client can read a disk; only the export name carries more, as NAME@EPOCH.TRY. The try number does the same
// job within an epoch: after a reconnect, a write left in the server must not land after the client's next write.
//
// # Why does a store reserve a disk for a VM that is off?
//
// Epochs order the copies of one VM, not different VMs. Another VM with a higher epoch would lock the first one out and
// overwrite its data, so the store records the owner. Only the cluster or an operator can tell that a disk was given
// up.
package store

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"tandem/internal/base/async"
	"tandem/internal/base/canary"
	"tandem/internal/base/deadpeer"
	"tandem/internal/services/filedisk"
	"tandem/internal/services/store/wire"
)

// Limits for clients.
const (
	maxConnections   = 64
	connectionMemory = 32 << 20         // bytes of payloads held for one connection, at least one request's
	connectionWork   = 16               // operations in progress for one connection
	handshakeTime    = 30 * time.Second // until an export is chosen
	sendTime         = 60 * time.Second // until a client takes a reply
	fullTime         = 60 * time.Second // until it is said again that a disk is full, or its file gone
)

// Export is a disk under a name.
type Export struct {
	Name     string
	Path     string // a file or block device
	ReadOnly bool   // for installation images and the like; needs no fence
	Raw      bool   // also if the file looks like another format than a raw disk
}

// Config says what to serve.
type Config struct {
	Exports []Export
	// Folder, if set, is one whose disks are exports too, by their names without extension:
	// also those that come and go later.
	Folder string

	// StateDir holds a file NAME.epoch for each export, which belongs to the
	// disk like its contents. If empty it is the folder of the export's file;
	// a block device needs one, since /dev is lost at a reboot.
	StateDir string

	// AllowUnprotected admits clients without an epoch also to exports that a
	// protected VM has used, for instance to copy its disk. They are not fenced
	// from it: use it while the VM is stopped.
	AllowUnprotected bool

	// TLS, if set, is required of each client, and its certificate too if this says so.
	TLS *tls.Config

	// SyncWrites makes each change durable before it is acknowledged, for clients that
	// never flush.
	SyncWrites bool

	// Direct reads and writes past this host's page cache.
	Direct bool

	Log *slog.Logger // nil for none
}

// Serve serves on ln until ctx ends, and then ends what is in progress, tells
// the disks to keep it and closes them. It returns nil if it was asked to end.
func Serve(ctx context.Context, ln net.Listener, cfg Config) error {
	s, err := open(cfg)
	if err != nil {
		ln.Close()
		return fmt.Errorf("store: %w", err)
	}
	var looking sync.WaitGroup
	over, cancel := context.WithCancel(ctx)
	looking.Go(func() { s.lookForMissing(over) })
	err = s.accept(ctx, ln)
	cancel()
	looking.Wait()
	err = errors.Join(err, s.close())
	if err != nil {
		return fmt.Errorf("store: %w", err)
	}
	return nil
}

type store struct {
	cfg       Config
	log       *slog.Logger
	boot      string        // tells reboots of this host apart, see description
	look      time.Duration // between two looks for disks
	silence   time.Duration // after which a VM's host counts as lost
	clients   sync.WaitGroup
	drives    canary.Dirs
	verifying chan struct{} // see verifier.turn

	looking sync.Mutex         // held while exports are opened and retired; taken before mu
	earlier map[string]*export // retired exports, by name, until their successors are open

	mu      sync.Mutex
	exports []*export
	missing []Export // their disks can't be opened yet

	followed map[string]string // exports that are files of Config.Folder: their paths
	conns    map[*conn]struct{}
}

func open(cfg Config) (*store, error) {
	s := &store{look: lookTime, silence: vmSilence, cfg: cfg, log: cfg.Log, verifying: make(chan struct{}, 1), conns: map[*conn]struct{}{}, followed: map[string]string{}, earlier: map[string]*export{}}
	if s.log == nil {
		s.log = slog.New(slog.DiscardHandler)
	}
	boot, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	s.boot = strings.TrimSpace(string(boot))
	if err := check(cfg.Exports); err != nil {
		return nil, err
	}
	s.missing = cfg.Exports
	if err := errors.Join(s.follow(), s.openMissing()); err != nil && len(s.exports) == 0 {
		return nil, err
	}
	return s, nil
}

// accept lets clients in until ctx ends, and returns when the last one has left.
func (s *store) accept(ctx context.Context, ln net.Listener) error {
	stop := context.AfterFunc(ctx, func() { ln.Close() })
	defer stop()
	defer s.clients.Wait()
	defer s.finishAll()
	for {
		nc, err := ln.Accept()
		switch {
		case ctx.Err() != nil:
			if err == nil {
				nc.Close()
			}
			return nil
		case errors.Is(err, net.ErrClosed):
			return err
		case err != nil: // such as too many open files: it may pass
			s.log.Warn("accepting a client", "error", err)
			async.Sleep(ctx, 50*time.Millisecond)
		default:
			s.admit(nc)
		}
	}
}

func (s *store) admit(nc net.Conn) {
	deadpeer.Limit(nc, clientSilence)
	c := newConn(s, nc)
	s.mu.Lock()
	full := len(s.conns) >= maxConnections
	if !full {
		s.conns[c] = struct{}{}
	}
	s.mu.Unlock()
	if full {
		s.log.Warn("client refused: too many connections", "client", nc.RemoteAddr(), "limit", maxConnections)
		nc.Close()
		return
	}
	s.clients.Go(func() {
		c.serve()
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.conns, c)
	})
}

// finishAll asks each connection to end after what it has in progress.
func (s *store) finishAll() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		c.finish()
	}
}

func (s *store) close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var errs []error
	for _, x := range s.exports {
		x.verifier.stop()
		err := x.disk.Sync()
		if errors.Is(err, filedisk.ErrMoved) {
			err = nil // no write has been acknowledged since
		}
		if err := errors.Join(err, x.disk.Close()); err != nil {
			errs = append(errs, fmt.Errorf("export %s: %w", x.name, err))
		}
	}
	return errors.Join(errs...)
}

// description lets a client notice that this host was restarted between two of
// its connections, and with it lost what had been written but not flushed.
func (s *store) description() string { return wire.StorePrefix + ", boot " + s.boot }

// disk is what an export needs of filedisk.File; tests put others in its place.
type disk interface {
	io.Closer
	Size() uint64
	ReadAt(b []byte, off uint64) error
	WriteAt(b []byte, off uint64) error
	Zero(off, n uint64, hole bool) error
	Grow(size uint64) error
	Sync() error
	CheckPath() error
	Resized() bool
	Freeze(dir string) (*filedisk.Frozen, error)
}
