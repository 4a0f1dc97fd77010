// SPDX-License-Identifier: Apache-2.0

// Package ship sends a VM's history from its primary to its archive.
//
//	replica ── chunks ──► Writer ── segments ──► Spool (on the host's disk) ──► archive
//	        ── blocks and pages ──► stage (a temporary file) ──► archive.Builder ──┘
//
// Both files take what the replica sends at once, so it never waits for the line. If the spool is full, the log is dropped
// until the spool is empty again, and a new base follows. The Progress rests on what is read back from the archive (proof.go).
//
// # Why does the primary write the archive, and not a backup or a third copy?
//
// A VM may have no backup, and a passive follower would cost a third execution. The primary has the log anyway. Backups
// only keep the part that the archive lacks, so that a failover leaves no gap. The daemon does the compressing and
// uploading, so a slow line never holds up a replica.
//
// # Why is the archive compared with the disks in steps, and not by a base that reads everything?
//
// Such a base would hold up all others for hours on a large disk, and write all data to a temporary file. The steps run
// between bases, and download only checksums.
package ship

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"tandem/internal/base/async"
	"tandem/internal/core/history"
	"tandem/internal/host/feed"
	"tandem/internal/machine/event"
	"tandem/internal/services/archive"
)

// Config is what a Writer needs.
type Config struct {
	History  *archive.History
	Spool    *Spool
	Branch   archive.Branch
	Run      archive.Run
	Interval time.Duration // between two uploads of a busy guest's log
	Dir      string        // for temporary files
	Memory   uint64        // of the guest, in bytes
	VM       VM
}

// VM is what a Writer asks about its VM.
type VM interface {
	// Policy returns the present settings.
	Policy() Policy
	// Definition returns what a base needs to make the VM again, and the paths of its boot files by their SHA-256.
	Definition(context.Context) (json.RawMessage, map[string]string, error)
	// Data calls each, in order, for the ranges of bytes of a disk that may hold data.
	Data(ctx context.Context, slot event.DeviceID, each func(start, end uint64)) error
	// Owners returns the names of the cluster's other VMs by their addresses.
	Owners() map[history.Host][]string
	// Notice is told of trouble that may be over before anybody looks at the Progress.
	Notice(error)
}

// Policy is what can change while a Writer runs.
type Policy struct {
	Revision    string // changes when the definition may have
	Pruning     archive.Pruning
	Prune       bool
	CheckFailed history.Millis // when a rehearsed restore last failed, or 0; a base from before that is followed by another
	Damaged     history.Millis // a base whose origin is earlier can't be built on
	Compare     history.Millis // when a comparison of the newest base with the disks was last asked for, or 0
}

// Progress is how far the archive has come.
type Progress struct {
	Saved   history.Millis // the latest moment that can be restored, or 0
	Current bool           // that is a moment of this run, and the log goes on from there
	Last    event.Seq      // the entry of that moment, if it is current
	Base    history.Millis // of the newest one
	Copied  uint64         // bytes of the base that is being taken

	Hosts []history.Host // the addresses from which the guest sends
	Findings
	Trouble error
	Since   time.Time // of the trouble
}

// Writer archives one primary.
type Writer struct {
	Config
	conn *feed.Conn

	mu      sync.Mutex
	log     logState
	base    *archive.Base     // the newest that is complete
	chain   []archive.Segment // that were uploaded since
	attempt *attempt          // that is under way
	copied  uint64
	trouble trouble
	proof   proof
	talk    talk

	bases          bases      // only its goroutine uses it
	comparison     comparison // likewise
	toldUnreadable int        // likewise: how many sectors the last base lacked
}

// trouble is an error, and since when there has been one.
type trouble struct {
	err   error
	since time.Time
}

func (t *trouble) set(err error) {
	if t.err == nil {
		t.since = time.Now()
	}
	t.err = err
}

// NewWriter returns the Writer for a connection to a primary.
func NewWriter(cfg Config, conn *feed.Conn) *Writer { return &Writer{Config: cfg, conn: conn} }

// Ship works until the connection or ctx ends.
func (w *Writer) Ship(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	var helpers sync.WaitGroup
	defer helpers.Wait()
	defer cancel()
	context.AfterFunc(ctx, func() { w.conn.Close() })
	w.Spool.OnUpload(func(s archive.Segment, arrived bool) {
		w.mu.Lock()
		defer w.mu.Unlock()
		if arrived {
			w.chain = append(w.chain, s)
		} else if s.Run == w.Run {
			w.log.lost = max(w.log.lost, s.Last)
		}
	})
	defer w.Spool.OnUpload(nil)
	if err := cmp.Or(w.Spool.adopt(), w.conn.Send(history.Message{Kind: history.Follow})); err != nil {
		return err
	}
	helpers.Go(func() { w.keepBases(ctx) })
	helpers.Go(func() { w.keepProving(ctx) })
	helpers.Go(func() { w.keepPruning(ctx) })
	helpers.Go(func() { w.keepContacts(ctx) })
	return w.receive(ctx)
}

// Progress returns how far the archive has come.
func (w *Writer) Progress() Progress {
	spool := w.Spool.state()
	w.mu.Lock()
	defer w.mu.Unlock()
	p := Progress{Copied: w.copied, Hosts: slices.Clip(w.talk.own), Findings: w.proof.Findings}
	for _, t := range []trouble{spool.backlog(), w.proof.trouble, w.trouble, spool.trouble} { // the last one is nearest to the cause
		if t.err != nil {
			p.Trouble, p.Since = t.err, t.since
		}
	}
	if w.base == nil {
		return p
	}
	chain := archive.ChainOf(w.base.BaseName, w.chain)
	if w.proof.holdsFor(w.base) {
		w.proof.saved = chain.Until
	}
	p.Saved, p.Base = w.proof.saved, w.base.Time
	if p.Current = p.Saved != 0 && p.Damage == nil && w.base.Run == w.Run && w.proof.base.Run == w.Run && w.log.lost <= w.base.Last; p.Current {
		p.Last = chain.Last
	}
	return p
}

// keepPruning deletes old history now and then. The first time is early, because a VM may never run for long.
func (w *Writer) keepPruning(ctx context.Context) {
	for last, longest := time.Now(), 30*time.Minute; async.Sleep(ctx, time.Second); {
		p := w.VM.Policy()
		if !p.Prune || time.Since(last) < min(max(p.Pruning.Keep/8, 10*time.Second), longest) || w.Progress().Trouble != nil {
			continue
		}
		switch _, err := w.History.Prune(ctx, p.Pruning, time.Now()); {
		case err == nil || ctx.Err() != nil:
		case archive.IsDamage(err):
			w.VM.Notice(fmt.Errorf("pruning has found a damaged base, and keeps what may stand in for it: %w", err))
		case errors.As(err, new(archive.ClockError)):
			w.VM.Notice(fmt.Errorf("old history was not deleted from the archive, because %w", err))
		default:
			w.VM.Notice(fmt.Errorf("old history was not deleted from the archive: %w; if its credentials can't delete, add it again with --append-only", err))
		}
		last, longest = time.Now(), 24*time.Hour
	}
}
