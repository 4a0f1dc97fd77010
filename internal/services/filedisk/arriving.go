// SPDX-License-Identifier: Apache-2.0

package filedisk

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"tandem/internal/base/async"
)

// A Tracked disk can be used while its data arrives from an Origin:
//
//	read  ── missing? ── fetch it, and wait ──┐
//	sweep ── fetch what is missing, in order ─┴──► the disk's own file, only where it is still missing
//	write ───────────────────────────────────────► the file; those sectors are no longer missing
//
// The rule: a flush ends only when the list of what has arrived (arrived.go) is durable for every write before it. So the origin's
// data never replaces a flushed write. A crash can lose other records, and their data is then fetched again.
//
// # Why is an arriving disk not a volume of its own, which a disk move copies?
//
// A move starts over after each interruption, reads in order whatever the guest needs, and keeps the data twice until it ends. The
// blocks that the guest has read would also be downloaded twice, or be kept in a third place. Here each block is fetched once,
// into the file in which it stays, and the disk is an ordinary replicated disk in every other respect.

// Origin has the data that an arriving disk lacks.
type Origin interface {
	// Fetch returns the data of a span, or else how many bytes from its start on are zeros, which may be more than it has.
	// Somebody waits for an urgent span.
	Fetch(ctx context.Context, s Span, urgent bool) (data []byte, zeros uint64, err error)
}

const (
	// MaxFetch is the longest span that an Origin is asked for.
	MaxFetch = 2 << 20
	// Sweeps is how many spans of a disk are fetched at a time while nobody waits for them, and Waits how many urgent ones.
	Sweeps, Waits = 4, 24

	fetchUnit  = 64 << 10
	sweepPiece = 1 << 20
	saveEvery  = 16 << 20 // bytes; this bounds what a guest's flush has to write along with its own data
	fetchPause = 500 * time.Millisecond
)

// arrival is the state of an arriving disk. The methods that a File calls do nothing for a nil one.
type arrival struct {
	file     *File
	origin   Origin
	size     uint64 // of the origin
	ctx      context.Context
	stop     context.CancelFunc
	sweeps   sync.WaitGroup
	complete atomic.Bool // nothing is missing, also after a crash

	saving sync.Mutex
	list   *arrivedList

	mu       sync.Mutex
	missing  spans
	unlisted spans         // would be missing after a crash
	pending  []Span        // have arrived, and are not in the list
	fetched  uint64        // bytes of data in those
	owed     uint64        // counts the writes to unlisted spans
	paid     uint64        // those that are listed by now
	coming   []Span        // are being fetched
	ended    chan struct{} // is closed and replaced when a fetch ends
	cursor   uint64        // of the sweep
	streams  [8]Span       // the last urgent fetches, the newest first
}

// OpenArriving is OpenTracked for a disk that may still lack data. It fetches that until it is complete or closed.
func OpenArriving(path string, origin Origin, wake func()) (Tracked, error) {
	if !IsArriving(path) {
		return OpenTracked(path, wake)
	}
	t, err := openTracked(path, Options{arriving: true}, wake)
	if err != nil {
		return t, err
	}
	a := &arrival{file: t.file, origin: origin, ended: make(chan struct{})}
	if a.list, a.size, a.missing, err = openArrived(path); err != nil {
		return Tracked{}, errors.Join(err, t.Close())
	}
	a.missing = a.missing.within(Span{0, t.Size()})
	a.ctx, a.stop = context.WithCancel(context.Background())
	a.unlisted, t.file.arrival = slices.Clone(a.missing), a
	for range Sweeps {
		a.sweeps.Go(a.sweep)
	}
	for range Waits - workers { // a read that waits for the origin holds its worker
		t.running.Go(t.worker)
	}
	return t, nil
}

// Fetch returns when the disk's file has a span, for those who read that file themselves.
func (t Tracked) Fetch(s Span) error { return t.file.arrival.await(s) }

func (a *arrival) isOver() bool { return a == nil || a.complete.Load() }

// await returns when a span is no longer missing, however long that takes. It fails only if the disk is closed.
func (a *arrival) await(s Span) error {
	for !a.isOver() {
		a.mu.Lock()
		if !a.missing.overlaps(s) {
			a.mu.Unlock()
			break
		}
		piece, claimed := a.claimUrgent(s)
		ended := a.ended
		a.mu.Unlock()
		if a.fetchOrWait(piece, claimed, true, ended); a.ctx.Err() != nil {
			return a.ctx.Err()
		}
	}
	return nil
}

// sweep fetches all that is missing. It passes over a piece that fails, and returns to it in its next round.
func (a *arrival) sweep() {
	for a.ctx.Err() == nil && !a.isOver() {
		a.mu.Lock()
		piece, claimed := a.claim(Span{a.cursor, a.size}, sweepPiece)
		if !claimed {
			piece, claimed = a.claim(Span{0, a.size}, sweepPiece)
		}
		a.cursor = piece.End
		ended, last, due := a.ended, len(a.missing) == 0, a.fetched >= saveEvery
		if due {
			a.fetched = 0
		}
		a.mu.Unlock()
		if !last {
			a.fetchOrWait(piece, claimed, false, ended)
		}
		if (last || due) && (a.save() != nil || last && !a.isOver()) { // the guest's next flush reports a drive that fails
			async.Sleep(a.ctx, fetchPause)
		}
	}
}

// claim chooses the first piece of a span that is missing and is not being fetched, with a.mu held.
func (a *arrival) claim(s Span, most uint64) (piece Span, claimed bool) {
	for {
		lacking := a.missing.touching(s)
		if len(lacking) == 0 {
			return Span{}, false
		}
		start := max(lacking[0].Start, s.Start) / fetchUnit * fetchUnit
		if i := slices.IndexFunc(a.coming, func(c Span) bool { return c.Start <= start && start < c.End }); i >= 0 {
			s.Start = a.coming[i].End
			continue
		}
		piece = Span{start, start + most}
		for _, c := range a.coming {
			if c.Start > start {
				piece.End = min(piece.End, c.Start)
			}
		}
		lacking = a.missing.touching(piece)
		piece.End = min(piece.End, a.size, (lacking[len(lacking)-1].End+fetchUnit-1)/fetchUnit*fetchUnit)
		a.coming = append(a.coming, piece)
		return piece, true
	}
}

// claimUrgent is claim for a read. One that continues an earlier fetch gets twice as much as that.
func (a *arrival) claimUrgent(s Span) (piece Span, claimed bool) {
	start := max(a.missing.touching(s)[0].Start, s.Start) / fetchUnit * fetchUnit
	most, stream := (s.End-start+fetchUnit-1)/fetchUnit*fetchUnit, len(a.streams)-1
	if i := slices.IndexFunc(a.streams[:], func(earlier Span) bool { return earlier.End == start }); i >= 0 {
		most, stream = max(most, 2*a.streams[i].length()/fetchUnit*fetchUnit), i
	}
	if piece, claimed = a.claim(s, min(most, MaxFetch)); claimed {
		copy(a.streams[1:], a.streams[:stream])
		a.streams[0] = piece
	}
	return piece, claimed
}

// fetchOrWait fetches a piece that was claimed, and otherwise waits for the end of somebody else's fetch.
func (a *arrival) fetchOrWait(piece Span, claimed, urgent bool, ended <-chan struct{}) {
	if !claimed {
		select {
		case <-ended:
		case <-a.ctx.Done():
		}
		return
	}
	data, zeros, err := a.origin.Fetch(a.ctx, piece, urgent)
	if err == nil && data == nil {
		err = a.fill(Span{piece.Start, piece.Start + min(zeros, a.size-piece.Start)}, nil)
	}
	for at := 0; at < len(data) && err == nil; at += fetchUnit { // in units, so that the guest's requests get their turns
		unit := data[at:min(at+fetchUnit, len(data))]
		err = a.fill(Span{piece.Start + uint64(at), piece.Start + uint64(at+len(unit))}, unit)
	}
	a.mu.Lock()
	a.coming = slices.DeleteFunc(a.coming, func(c Span) bool { return c == piece })
	close(a.ended)
	a.ended = make(chan struct{})
	a.mu.Unlock()
	if err != nil { // The origin reports its own trouble, and the host that of its drive.
		async.Sleep(a.ctx, fetchPause)
	}
}

// fill stores the origin's data where it is still missing. Zeros are stored too, because a write that a crash has lost may be there.
func (a *arrival) fill(s Span, data []byte) (err error) {
	isHole := IsZero(data)
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, gap := range a.missing.within(s) {
		if isHole {
			err = a.file.clear(gap.Start, gap.length(), true)
		} else if err = a.file.checkRoom(gap.Start, gap.length()); err == nil {
			err = a.file.write(data[gap.Start-s.Start:gap.End-s.Start], gap.Start)
			a.fetched += gap.length()
		}
		if err != nil {
			return err
		}
		a.missing.remove(gap)
		a.pending = append(a.pending, gap)
	}
	return nil
}

// overwrite makes a change of a span, which then needs nothing from the origin.
func (a *arrival) overwrite(s Span, change func() error) error {
	if a.isOver() {
		return change()
	}
	a.mu.Lock()
	if a.unlisted.overlaps(s) {
		defer a.mu.Unlock()
		if err := change(); err != nil {
			return err
		}
		a.owed, a.pending = a.owed+1, append(a.pending, a.missing.within(s)...)
		a.missing.remove(s)
		return nil
	}
	a.mu.Unlock()
	return change()
}

// isOwed reports whether a flush has to save the list.
func (a *arrival) isOwed() bool {
	if a.isOver() {
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.owed > a.paid
}

// save flushes the disk, and then lists what had arrived before that. It deletes the list of a complete disk.
func (a *arrival) save() error {
	a.saving.Lock()
	defer a.saving.Unlock()
	a.mu.Lock()
	count, owed, arrived := len(a.pending), a.owed, joined(a.pending)
	a.mu.Unlock()
	err := a.file.syncData()
	if err == nil && count > 0 {
		if err = a.file.sums.sync(); err == nil { // The write-intent bitmap does not cover fetched data.
			err = a.list.add(arrived)
		}
	}
	if err != nil {
		return err
	}
	a.mu.Lock()
	for _, s := range arrived {
		a.unlisted.remove(s)
	}
	a.pending, a.paid = a.pending[count:], owed
	complete := len(a.unlisted) == 0
	a.mu.Unlock()
	if complete && !a.isOver() {
		a.complete.Store(a.list.remove() == nil) // otherwise the sweep tries again
	}
	return nil
}

// nextMissing returns the first missing span that ends after an offset.
func (a *arrival) nextMissing(off uint64) (s Span, found bool) {
	if a.isOver() {
		return s, false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if rest := a.missing.from(off); len(rest) > 0 {
		return Span{max(rest[0].Start, off), rest[0].End}, true
	}
	return s, false
}

// interrupt ends all fetching, and the reads that wait for it.
func (a *arrival) interrupt() {
	if a != nil {
		a.stop()
		a.sweeps.Wait()
	}
}

func (a *arrival) close() error {
	if a == nil {
		return nil
	}
	return errors.Join(a.save(), a.list.file.Close())
}
