// SPDX-License-Identifier: Apache-2.0

package process

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/sys/unix"

	"tandem/internal/core/replay"
	"tandem/internal/core/world"
	"tandem/internal/host"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
)

// stillClock stands until it is moved.
type stillClock struct {
	world.Clock
	now world.Time
}

func (c *stillClock) Now() world.Time { return c.now }

func testRecording(t *testing.T) (*recording, *stillClock) {
	t.Helper()
	clock := &stillClock{}
	r, err := newRecording(filepath.Join(t.TempDir(), "log"), machine.Config{}, clock)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.file.Close() })
	return r, clock
}

// recorded counts the entries that the file has now.
func recorded(t *testing.T, r *recording) (n int, end error) {
	t.Helper()
	f, err := os.Open(r.path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	in, err := replay.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	for {
		if _, err := in.Next(); err != nil {
			return n, err
		}
		n++
	}
}

func said(seq event.Seq) event.Entry {
	return event.Entry{Seq: seq, Step: event.Step(seq), GoLive: true, Input: event.ConsoleIn{Data: make([]byte, 1000)}}
}

// What a quiet guest did last is in the file soon, though no batch is full: the loop is
// woken for it.
func TestRecordingIsWrittenInTime(t *testing.T) {
	r, clock := testRecording(t)
	turn := r.during(func() (world.Time, bool) { return host.Never, false })
	if next, _ := turn(); next != host.Never {
		t.Errorf("nothing to write, and the next turn is at %d", next)
	}
	if err := r.append(said(1)); err != nil {
		t.Fatal(err)
	}
	next, _ := turn()
	if next != recordWithin {
		t.Fatalf("the next turn is at %d", next)
	}
	clock.now = next
	if next, _ := turn(); next != host.Never {
		t.Errorf("all is written, and the next turn is at %d", next)
	}
	if n, err := recorded(t, r); n != 1 || !errors.Is(err, replay.ErrTruncated) {
		t.Errorf("%d entries, %v", n, err)
	}
}

// A file that can't grow ends the recording: it is told once and at once, what is there
// is whole, and the VM is not disturbed.
func TestRecordingFileIsFull(t *testing.T) {
	if !inChild(t) {
		return
	}
	r, clock := testRecording(t)
	var told []string
	r.tell = func(line string) { told = append(told, line) }
	st, err := r.file.Stat()
	if err != nil {
		t.Fatal(err)
	}
	var old unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_FSIZE, &old); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Setrlimit(unix.RLIMIT_FSIZE, &old) }()
	if err := unix.Setrlimit(unix.RLIMIT_FSIZE, &unix.Rlimit{Cur: uint64(st.Size()) + 3500, Max: old.Max}); err != nil {
		t.Fatal(err)
	}
	seq := event.Seq(0)
	turn := r.during(func() (world.Time, bool) {
		seq++
		_ = r.append(said(seq))
		return host.Never, false
	})
	for range 10 {
		turn()
		clock.now += recordWithin
	}
	if len(told) != 1 || !strings.Contains(told[0], "file too large") {
		t.Errorf("told %q", told)
	}
	if n, err := recorded(t, r); n != 2 || err != io.EOF {
		t.Errorf("%d entries, %v", n, err)
	}
	if err := r.close(); !errors.Is(err, unix.EFBIG) {
		t.Errorf("at the end: %v", err)
	}
}

// A recording that unpacks to more than a machine can be, or asks its decoder for a lot
// of memory, is refused.
func TestDescription(t *testing.T) {
	vm := machine.Config{RAM: 64 << 20, Harts: 1, Boot: machine.Boot{Segments: []machine.Segment{{Data: make([]byte, 3<<20)}}}}
	b, err := Describe(vm)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := Undescribe(b, 4<<20); err != nil || len(got.Boot.Segments) != 1 || len(got.Boot.Segments[0].Data) != 3<<20 {
		t.Errorf("%d segments, %v", len(got.Boot.Segments), err)
	}
	if _, err := Undescribe(b, 2<<20); err == nil {
		t.Error("more than the limit was unpacked")
	}
	window := []byte("\x28\xb5\x2f\xfd\x00\x90\x21\x00\x00text") // 256 MiB
	if _, err := Undescribe(window, MaxDescribed); !errors.Is(err, zstd.ErrWindowSizeExceeded) {
		t.Errorf("the window: %v", err)
	}
}

// Other users can't read a recording, even if they could read the file that it replaces.
func TestRecordingIsPrivate(t *testing.T) {
	path := filepath.Join(t.TempDir(), "log")
	for _, file := range []string{"a new file", "a file that was public"} {
		r, err := newRecording(path, machine.Config{}, nil)
		if err != nil {
			t.Fatal(err)
		}
		if st, err := r.file.Stat(); err != nil || st.Mode().Perm() != 0o600 {
			t.Errorf("%s: %v, %v", file, st.Mode(), err)
		}
		if err := errors.Join(r.file.Chmod(0o644), r.file.Close()); err != nil {
			t.Fatal(err)
		}
	}
}
