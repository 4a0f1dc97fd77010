// SPDX-License-Identifier: Apache-2.0

package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"tandem/internal/base/sparse"
	"tandem/internal/core/world"
	"tandem/internal/host"
	"tandem/internal/machine/event"
	"tandem/internal/services/filedisk"
)

// Source is a disk to read from.
type Source = frozen

// plain is a file with the bytes of a disk.
type plain struct {
	f    *os.File
	size uint64
	lock io.Closer // nil for none
	sums filedisk.Checker

	damaged func() // is told of a read that fails; may be nil
}

func (p plain) Size() uint64 { return p.size }

func (p plain) Close() error {
	p.sums.Close()
	err := p.f.Close()
	if p.lock != nil {
		err = errors.Join(err, p.lock.Close())
	}
	return err
}

func (p plain) ReadAt(b []byte, off uint64) error {
	_, err := p.f.ReadAt(b, int64(off))
	if err == nil {
		err = p.sums.Check(b, off)
	}
	if err != nil && p.damaged != nil {
		p.damaged()
	}
	return err
}

// NextData implements sparseSource.
func (p plain) NextData(off uint64) (start, end uint64, err error) {
	start, end = sparse.Next(p.f, off, p.size)
	return start, end, nil
}

// OpenDisk opens what the disk in a slot held in the snapshot at a path.
func OpenDisk(path string, slot event.DeviceID) (Source, error) {
	s, err := openStored(path)
	if err != nil {
		return nil, err
	}
	return s.open(int(slot))
}

// OpenImage opens the disk of an image, which no guest may write to meanwhile.
func OpenImage(path string) (Source, error) { return OpenIdle(path, nil) }

// OpenIdle is OpenImage for a VM's disk that no copy uses. It calls damaged for each read that fails.
func OpenIdle(path string, damaged func()) (Source, error) {
	lock, err := filedisk.OpenFile(path, filedisk.Options{ReadOnly: true, Raw: true})
	if err != nil {
		return nil, err
	}
	from, err := openPlain(path, lock)
	if err != nil {
		lock.Close()
		return nil, err
	}
	p := from.(plain)
	p.damaged = damaged
	return p, nil
}

// openPlain opens what a process with fewer rights than ours may have written.
func openPlain(path string, lock io.Closer) (Source, error) {
	if filedisk.IsArriving(path) {
		return nil, fmt.Errorf("disk %s: %w", path, filedisk.ErrArriving)
	}
	f, err := host.OpenPlain(path)
	if err != nil {
		return nil, err
	}
	st, err := f.Stat()
	if err != nil {
		f.Close()
		return nil, err
	}
	return plain{f, uint64(st.Size()), lock, filedisk.NewChecker(f, uint64(st.Size())), nil}, nil
}

const (
	pourAhead = 8 // writes on their way
	pourTime  = time.Minute
)

// pourer writes to a disk.
type pourer struct {
	ctx   context.Context
	to    world.Disk
	woken <-chan struct{}
	id    uint64
	under int
}

// Pour has a disk hold what another one does, and zeros behind it. woken gets a value when the disk
// calls its wake; an empty disk needs no zeros. progress is told of bytes that are done.
func Pour(ctx context.Context, to world.Disk, woken <-chan struct{}, from Source, empty bool, progress func(n uint64)) error {
	size := from.Size()
	if to.Size() < size {
		return fmt.Errorf("the disk has %d bytes but must hold %d: enlarge it", to.Size(), size)
	}
	data, err := dataOf(from)
	if err != nil {
		return err
	}
	p := &pourer{ctx: ctx, to: to, woken: woken}
	// Holes take no time, so progress is the share of the data that is done, scaled to the disk's size.
	var done, reported, next uint64
	total := data.bytes()
	for off, length := range data.blocks() {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		b := make([]byte, length)
		if err := from.ReadAt(b, off); err != nil {
			return fmt.Errorf("read at %d: %w", off, err)
		}
		if err := p.discard(next, off, empty); err != nil {
			return err
		}
		if err := p.put(b, off, empty); err != nil {
			return err
		}
		done, next = done+length, off+length
		scaled := min(size, uint64(float64(size)*float64(done)/float64(total)))
		progress(scaled - reported)
		reported = scaled
	}
	if err := p.discard(next, to.Size(), empty); err != nil {
		return err
	}
	progress(size - reported)
	return p.flush()
}

// flush waits for all requests, and makes them durable.
func (p *pourer) flush() error {
	if err := p.finish(); err != nil {
		return err
	}
	if err := p.begin(event.DiskRequest{Op: event.DiskFlush}); err != nil {
		return err
	}
	return p.finish()
}

// discardPart bounds one discard, which a device without holes carries out by writing zeros.
const discardPart = 128 << 20

// discard makes the bytes from start to end read as zeros, unless the disk is empty anyway.
func (p *pourer) discard(start, end uint64, empty bool) error {
	for ; start < end && !empty; start += discardPart {
		if err := p.begin(event.DiskRequest{Op: event.DiskDiscard, Offset: start, Length: min(discardPart, end-start)}); err != nil {
			return err
		}
	}
	return nil
}

// put writes a block, or makes it read as zeros.
func (p *pourer) put(b []byte, off uint64, empty bool) error {
	r := event.DiskRequest{Op: event.DiskWrite, Offset: off, Length: uint64(len(b)), Data: b}
	if filedisk.IsZero(b) {
		if empty {
			return nil
		}
		r.Op, r.Data = event.DiskDiscard, nil
	}
	return p.begin(r)
}

func (p *pourer) begin(r event.DiskRequest) error {
	for p.under >= pourAhead {
		if err := p.await(); err != nil {
			return err
		}
	}
	p.id++
	r.ID = p.id
	p.under++
	p.to.Submit(r)
	return nil
}

func (p *pourer) finish() error {
	for p.under > 0 {
		if err := p.await(); err != nil {
			return err
		}
	}
	return nil
}

// drain waits for the requests that are left after a failure, so that the next pourer does not get their answers.
func (p *pourer) drain() {
	for before := -1; p.under > 0 && p.under != before; {
		before = p.under
		_ = p.await() // the first failure was reported
	}
}

// await takes one answer.
func (p *pourer) await() error {
	timeout := time.NewTimer(pourTime)
	defer timeout.Stop()
	for {
		done, ok := p.to.Poll()
		switch {
		case ok && done.Status != event.DiskOK:
			p.under--
			return errors.New("a write failed: the disk's storage may be full; the store's log has the reason")
		case ok:
			p.under--
			return nil
		case p.to.Fenced():
			return errors.New("another client has taken over the disk")
		}
		select {
		case <-p.woken:
		case <-p.ctx.Done():
			return context.Cause(p.ctx)
		case <-timeout.C:
			return fmt.Errorf("the disk has not answered for %v", pourTime)
		}
	}
}
