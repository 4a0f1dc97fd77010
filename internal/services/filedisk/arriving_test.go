// SPDX-License-Identifier: Apache-2.0

package filedisk

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"tandem/internal/machine/event"
)

// testOrigin has some data, of which the second quarter is zeros.
type testOrigin struct {
	data       []byte
	away, lazy atomic.Bool // it answers nothing, or only urgent requests
	fetched    atomic.Int64
}

func newTestOrigin() *testOrigin {
	o := &testOrigin{data: make([]byte, 8<<20+3*SectorSize)}
	_, _ = rand.NewChaCha8([32]byte{}).Read(o.data)
	clear(o.data[2<<20 : 4<<20])
	return o
}

func (o *testOrigin) Fetch(_ context.Context, s Span, urgent bool) ([]byte, uint64, error) {
	switch {
	case o.away.Load() || o.lazy.Load() && !urgent:
		return nil, 0, errors.New("it is away")
	case s.Start >= 2<<20 && s.Start < 4<<20:
		return nil, 4<<20 - s.Start, nil
	}
	o.fetched.Add(int64(s.length()))
	return slices.Clone(o.data[s.Start:s.End]), 0, nil
}

func mustWork(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newDisk makes an empty disk that awaits the origin's data.
func (o *testOrigin) newDisk(t *testing.T) (path string) {
	path = filepath.Join(t.TempDir(), "disk")
	mustWork(t, errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, int64(len(o.data)))))
	d, err := OpenTracked(path, func() {})
	mustWork(t, err)
	mustWork(t, errors.Join(d.Await(Arrival{Size: uint64(len(o.data)), Base: 7}), d.Close()))
	return path
}

func (o *testOrigin) open(t *testing.T, path string) Tracked {
	d, err := OpenArriving(path, o, func() {})
	mustWork(t, err)
	return d
}

func awaitAnswer(d Tracked) event.DiskDone {
	for {
		if done, ok := d.Poll(); ok {
			return done
		}
		time.Sleep(100 * time.Microsecond)
	}
}

func request(t *testing.T, d Tracked, q event.DiskRequest) []byte {
	t.Helper()
	d.Submit(q)
	done := awaitAnswer(d)
	if done.Status != event.DiskOK {
		t.Fatalf("%+v has failed: %s", q.Op, d.Fault())
	}
	return done.Data
}

// A crash keeps every flushed write, and the origin's data replaces none of them. The disk ends with each byte in its place.
func TestArrivingDiskKeepsFlushedWrites(t *testing.T) {
	o, dice := newTestOrigin(), rand.New(rand.NewPCG(1, 2))
	o.lazy.Store(true)
	path, want := o.newDisk(t), slices.Clone(o.data)
	for range 10 {
		d := o.open(t, path)
		for range 20 {
			q := event.DiskRequest{Op: []event.DiskOp{event.DiskRead, event.DiskWrite, event.DiskDiscard}[dice.IntN(3)], Length: (1 + dice.Uint64N(200)) * SectorSize}
			q.Offset = dice.Uint64N((d.Size()-q.Length)/SectorSize+1) * SectorSize
			part := want[q.Offset:][:q.Length]
			switch q.Op {
			case event.DiskWrite:
				q.Data = bytes.Repeat([]byte{byte(dice.Uint32())}, len(part))
				copy(part, q.Data)
			case event.DiskDiscard:
				clear(part)
			}
			if got := request(t, d, q); q.Op == event.DiskRead && !bytes.Equal(got, part) {
				t.Fatalf("wrong data at %d", q.Offset)
			}
		}
		request(t, d, event.DiskRequest{Op: event.DiskFlush})
		listed, err := os.ReadFile(path + ArrivedSuffix)
		mustWork(t, errors.Join(err, d.Close()))
		mustWork(t, os.WriteFile(path+ArrivedSuffix, append(listed, make([]byte, recordSize+5)...), 0o600)) // as a crash leaves it
	}
	o.lazy.Store(false)
	d := o.open(t, path)
	for IsArriving(path) {
		time.Sleep(time.Millisecond)
	}
	mustWork(t, d.Close())
	d, err := OpenTracked(path, func() {})
	mustWork(t, err)
	defer d.Close()
	if !bytes.Equal(request(t, d, event.DiskRequest{Op: event.DiskRead, Length: d.Size()}), want) {
		t.Error("the complete disk has wrong data")
	}
}

// Without its origin a disk takes writes, and a read waits. What has arrived is not fetched again, and does not count as written.
func TestArrivingDiskWaitsForItsOrigin(t *testing.T) {
	o := newTestOrigin()
	o.away.Store(true)
	path := o.newDisk(t)
	d := o.open(t, path)
	request(t, d, event.DiskRequest{Op: event.DiskWrite, Offset: SectorSize, Length: SectorSize, Data: o.data[SectorSize:][:SectorSize]})
	if start, _, _ := d.file.NextData(5 << 20); start != 5<<20 {
		t.Errorf("missing data counts as a hole up to %d", start)
	}
	d.Submit(event.DiskRequest{ID: 1, Op: event.DiskRead, Offset: 5 << 20, Length: fetchUnit})
	mustWork(t, d.Close()) // in spite of that read

	d = o.open(t, path)
	d.Submit(event.DiskRequest{Op: event.DiskRead, Length: 1 << 20})
	o.lazy.Store(true)
	o.away.Store(false)
	if done := awaitAnswer(d); !bytes.Equal(done.Data, o.data[:1<<20]) {
		t.Fatalf("the read has ended with status %v and wrong data", done.Status)
	}
	mustWork(t, d.Close())

	o.lazy.Store(false)
	d = o.open(t, path)
	defer d.Close()
	for IsArriving(path) {
		time.Sleep(time.Millisecond)
	}
	if got, want := o.fetched.Load(), int64(len(o.data)-2<<20); got != want {
		t.Errorf("%d bytes were fetched instead of %d", got, want)
	}
	if written, known := d.SinceBase(7); !known || written[0] != 1 || !IsZero(written[1:]) {
		t.Errorf("the regions that were written since the base are %x, %v", written, known)
	}
}

// Nobody can read an arriving disk's holes as zeros, and a damaged list is not taken for a shorter one.
func TestArrivingDiskIsRefused(t *testing.T) {
	o := newTestOrigin()
	path := o.newDisk(t)
	if _, err := OpenFile(path, Options{ReadOnly: true, Raw: true}); !errors.Is(err, ErrArriving) {
		t.Errorf("opening it without its origin: %v", err)
	}
	list := encodeSpans(Span{0, 8 << 20}, Span{0, SectorSize})
	list[recordSize+len(recordMagic)]++
	mustWork(t, os.WriteFile(path+ArrivedSuffix, list, 0o600))
	if d, err := OpenArriving(path, o, func() {}); err == nil {
		t.Errorf("a damaged list was accepted: %v", d.Close())
	}
}
