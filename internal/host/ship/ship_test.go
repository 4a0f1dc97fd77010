// SPDX-License-Identifier: Apache-2.0

package ship

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"tandem/internal/core/history"
	"tandem/internal/host/feed"
	"tandem/internal/machine/event"
	"tandem/internal/machine/mem"
	"tandem/internal/services/archive"
)

const diskBlocks = 4096

// primary stands in for a replica with one page of memory and one disk, and for its VM.
type primary struct {
	conn    *feed.Conn
	compare atomic.Uint64
	holes   history.Extent // if not empty, the disk has data everywhere else

	mu    sync.Mutex
	disk  map[uint64][]byte
	last  event.Seq
	now   history.Millis
	reads int // blocks

	remembers   bool // the disk knows what was written since the base with the name
	name        uint64
	since, next history.Extents
	unreadable  uint64 // the offset of a sector, or 0
	notices     []error
}

func (*primary) Owners() map[history.Host][]string { return nil }
func (p *primary) Policy() Policy                  { return Policy{Compare: history.Millis(p.compare.Load())} }

func (p *primary) clock() history.Millis {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.now
}

func (p *primary) Notice(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.notices = append(p.notices, err)
}

func (*primary) Definition(context.Context) (json.RawMessage, map[string]string, error) {
	return []byte("{}"), nil, nil
}

func (p *primary) Data(_ context.Context, _ event.DeviceID, each func(start, end uint64)) error {
	if p.holes.End != 0 {
		each(0, p.holes.First*history.BlockSize)
		each(p.holes.End*history.BlockSize, diskBlocks*history.BlockSize)
		return nil
	}
	each(0, 64*history.BlockSize)
	return nil
}

// write changes a block, and sends a second of log that does not compress.
func (p *primary) write(block uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.disk[block], p.last, p.now = []byte(rand.Text()), p.last+1, p.now+1000
	k := history.Chunk{After: p.last - 1, Last: p.last, Time: p.now, Urgent: true, Written: []history.Extent{{First: block, End: block + 1}}, Batch: make([]byte, 1000)}
	p.since.Add(k.Written...)
	p.next.Add(k.Written...)
	_, _ = rand.Read(k.Batch)
	_ = p.conn.Send(history.Message{Kind: history.Entries, Data: k.Append(nil)})
}

func (p *primary) serve(requests <-chan history.Message) {
	for m := range requests {
		p.mu.Lock()
		send := func(answer history.Message) { answer.Base = m.Base; _ = p.conn.Send(answer) }
		var list []history.Extent
		switch names, _ := history.DecodeNames(m.Data); {
		case m.Kind == history.Named && p.remembers:
			p.name, p.since = names[0], p.next
		case m.Kind == history.Changes && p.name != 0 && p.name == names[0]:
			send(history.Message{Kind: history.Changed, Data: history.EncodeExtents(p.since.List())})
		case m.Kind == history.Read, m.Kind == history.Take:
			list, _ = history.DecodeExtents(m.Data)
		}
		if m.Kind == history.Take {
			p.now, p.next = p.now+1, history.Extents{}
			shape := history.Shape{Time: p.now, Memory: mem.PageSize, Disks: [event.MaxSlots]uint64{diskBlocks * history.BlockSize}}
			send(history.Message{Kind: history.Begun, Seq: p.last, Data: shape.Encode()})
			send(history.Message{Kind: history.Pages, Data: binary.LittleEndian.AppendUint64(make([]byte, 4+mem.PageSize-8), uint64(p.last))})
		}
		for _, e := range list {
			var data []byte
			for block := e.First; e.Slot == 0 && block < min(e.End, diskBlocks); block++ {
				data, p.reads = append(data, padded(p.disk[block])...), p.reads+1
			}
			if at := p.unreadable - e.First*history.BlockSize; p.unreadable != 0 && at < uint64(len(data)) {
				clear(data[at:][:512])
				send(history.Message{Kind: history.Unreadable, At: p.unreadable})
			}
			send(history.Message{Kind: history.Blocks, Slot: e.Slot, At: e.First * history.BlockSize, Data: data})
		}
		if m.Kind == history.Take {
			send(history.Message{Kind: history.Taken, Seq: p.last})
		}
		p.mu.Unlock()
	}
}

func padded(b []byte) []byte {
	return append(bytes.Clone(b), make([]byte, history.BlockSize-len(b))...)
}

// line is a bucket that can be slow or down.
type line struct {
	archive.Bucket
	down  atomic.Bool
	delay time.Duration // of an upload
}

func (l *line) Put(ctx context.Context, name string, data []byte) error {
	if time.Sleep(l.delay); l.down.Load() {
		return errors.New("the line is down")
	}
	return l.Bucket.Put(ctx, name, data)
}

type rig struct {
	*testing.T
	*primary
	line   *line
	vault  string
	room   int // of the spool
	cfg    Config
	writer *Writer
}

func (r *rig) must(err error) {
	if r.Helper(); err != nil {
		r.Fatal(err)
	}
}

// newRig has a spool with room for about ten seconds.
func newRig(t *testing.T) *rig {
	r := &rig{T: t, vault: t.TempDir(), room: 11_000, primary: &primary{disk: map[uint64][]byte{}, now: archive.Now() - 3600_000}}
	bucket, err := archive.OpenBucket(archive.Place{Address: r.vault})
	r.must(err)
	r.line = &line{Bucket: bucket}
	a := archive.New(r.line, archive.NewKey())
	r.must(a.Create(t.Context(), "offsite"))
	r.cfg = Config{History: a.Of("db"), Run: 1, Dir: t.TempDir(), VM: r.primary}
	return r
}

// connect starts a daemon's part, and returns what ends it.
func (r *rig) connect() (end func()) {
	ctx, cancel := context.WithCancel(r.Context())
	spool, err := OpenSpool(r.cfg.History, r.cfg.Dir, r.room)
	r.must(err)
	ours, theirs := net.Pipe()
	r.cfg.Spool, r.conn = spool, feed.NewConn(theirs)
	r.writer = NewWriter(r.cfg, feed.NewConn(ours))
	requests := make(chan history.Message, 1000)
	var all sync.WaitGroup
	all.Go(func() { spool.Upload(ctx) })
	all.Go(func() { _ = r.writer.Ship(ctx) })
	all.Go(func() { r.serve(requests) })
	all.Go(func() {
		for m, err := r.conn.Recv(); err == nil; m, err = r.conn.Recv() {
			requests <- m
		}
		close(requests)
	})
	end = func() { cancel(); all.Wait() }
	r.Cleanup(end)
	return end
}

func (r *rig) await(what string, ok func(Progress) bool) {
	r.Helper()
	for end := time.Now().Add(2 * time.Minute); !ok(r.writer.Progress()); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			r.Fatalf("%s: %+v", what, r.writer.Progress())
		}
	}
}

// saved writes blocks, waits until the archive has that, and returns how many stretches and bases it has.
func (r *rig) saved(blocks ...uint64) (stretches, bases int) {
	r.Helper()
	for _, block := range blocks {
		r.write(block)
	}
	r.await("the archive catches up", func(p Progress) bool { return p.Current && p.Last == r.last && p.Trouble == nil })
	list, err := r.cfg.History.Timeline(r.Context())
	r.must(err)
	for _, s := range list.Stretches {
		bases += s.Bases
	}
	return len(list.Stretches), bases
}

func (r *rig) newestBaseHasDisk() {
	r.Helper()
	base, err := r.cfg.History.Newest(r.Context())
	r.must(err)
	found := 0
	r.must(r.cfg.History.NewReader().Read(r.Context(), base.Images[archive.DiskImage(0)], 0, diskBlocks, func(block uint64, data []byte) error {
		if found++; !bytes.Equal(data, padded(r.disk[block])) {
			r.Errorf("block %d differs", block)
		}
		return nil
	}))
	if found != len(r.disk) {
		r.Errorf("the base has %d of %d blocks", found, len(r.disk))
	}
}

// A short outage leaves no gap, although the daemon restarts during it. A long one overflows the spool without holding up the
// primary, and is followed by a base that reads only what has changed.
func TestOutages(t *testing.T) {
	r := newRig(t)
	end := r.connect()
	r.saved(1)
	r.newestBaseHasDisk()

	r.line.down.Store(true)
	r.write(2)
	r.write(3)
	r.await("the trouble is reported", func(p Progress) bool { return p.Trouble != nil && p.Last == 1 })
	end()
	r.line.down.Store(false)
	r.connect()
	if stretches, bases := r.saved(4); stretches != 1 || bases != 1 {
		t.Fatalf("after a short outage there are %d stretches and %d bases", stretches, bases)
	}

	r.line.down.Store(true)
	r.reads = 0
	for block := range uint64(30) {
		r.write(10 + block%3)
	}
	r.await("the log is dropped", func(p Progress) bool { return !p.Current })
	r.line.down.Store(false)
	if stretches, bases := r.saved(); stretches != 2 || bases != 2 || r.reads != 6 {
		t.Errorf("after a long outage there are %d stretches and %d bases, and %d blocks were read", stretches, bases, r.reads)
	}
	r.newestBaseHasDisk()
}

// A daemon that has missed a part of the log does not know what the guest wrote, so it reads the whole disk again.
func TestMissedLog(t *testing.T) {
	r := newRig(t)
	end := r.connect()
	r.saved(1)
	end()
	r.write(2)
	r.connect()
	if stretches, _ := r.saved(3); stretches != 2 {
		t.Errorf("there are %d stretches", stretches)
	}
	r.newestBaseHasDisk()
}

// restart ends the VM, which has written a block that the archive never hears of, and starts it again.
func (r *rig) restart(end func(), block uint64) (next func()) {
	end()
	r.write(block)
	r.cfg.Run, r.last, r.reads = r.cfg.Run+1, 0, 0
	return r.connect()
}

// The first base after a start reads only what the disk lists as written. If the disk knows of another base, it reads everything.
func TestFirstBaseAfterStart(t *testing.T) {
	r := newRig(t)
	r.remembers = true
	end := r.connect()
	r.saved(1, 2)
	r.await("the disk has its name", func(Progress) bool { r.mu.Lock(); defer r.mu.Unlock(); return r.name != 0 })
	end = r.restart(end, 3)
	if r.saved(4); r.reads > 4 {
		t.Errorf("%d blocks were read", r.reads)
	}
	r.newestBaseHasDisk()

	end()
	r.name, r.since = 1, history.Extents{}
	r.disk[5] = []byte("from a restored snapshot")
	r.restart(end, 6)
	r.saved(7)
	r.newestBaseHasDisk()
}

// A sector that can't be read keeps its archived content, the history goes on, and the operator is told.
func TestUnreadableSector(t *testing.T) {
	r := newRig(t)
	end := r.connect()
	r.saved(1)
	end()
	r.unreadable = history.BlockSize
	r.restart(end, 2)
	r.saved(3)
	r.newestBaseHasDisk()
	r.await("a notice", func(Progress) bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return len(r.notices) == 1 && strings.Contains(r.notices[0].Error(), "at byte 65536 of disk 0")
	})
}

// The next daemon of the same run reads a sector again that the newest base lacks.
func TestUnreadableSectorAfterRestart(t *testing.T) {
	r := newRig(t)
	r.unreadable = history.BlockSize
	end := r.connect()
	r.saved(1)
	first := r.writer.Progress().Base
	end()
	r.unreadable = 0
	r.connect()
	r.saved(2)
	r.await("another base", func(p Progress) bool { return p.Base != first })
	r.newestBaseHasDisk()
}

// A comparison corrects blocks that have changed, appeared or vanished without a write, and reports only those. It is made
// although it was asked for while no daemon ran, and the base records it.
func TestComparison(t *testing.T) {
	r := newRig(t)
	r.holes = history.Extent{First: 310, End: 4000}
	end := r.connect()
	r.saved(1, 2, 305)
	first := r.writer.Progress().Base
	end()
	r.disk[2], r.disk[diskBlocks-1], r.holes.First = []byte("changed"), []byte("appeared"), 300
	delete(r.disk, 305)
	r.compare.Store(7)
	end = r.connect()
	r.saved(1)
	r.await("another base", func(p Progress) bool { return p.Base != first })
	end()
	r.newestBaseHasDisk()
	base, err := r.cfg.History.Newest(t.Context())
	if r.must(err); base.Compared != 7 || len(r.notices) != 1 || !strings.Contains(r.notices[0].Error(), "192 KiB") {
		t.Errorf("the base records the comparison %d, and the notices are %v", base.Compared, r.notices)
	}
}
