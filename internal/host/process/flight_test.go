// SPDX-License-Identifier: Apache-2.0

package process

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"tandem/internal/core/replay"
	"tandem/internal/core/replay/replaytest"
	"tandem/internal/core/world"
	"tandem/internal/machine/core"
	"tandem/internal/machine/event"
	"tandem/internal/machine/machinetest"
)

// tapped is a connection that keeps what is written, and gives out what it was made with.
type tapped struct {
	net.Conn
	b bytes.Buffer
}

func (c *tapped) Read(b []byte) (int, error)     { return c.b.Read(b) }
func (c *tapped) Write(b []byte) (int, error)    { return c.b.Write(b) }
func (*tapped) Close() error                     { return nil }
func (*tapped) SetReadDeadline(time.Time) error  { return nil }
func (*tapped) SetWriteDeadline(time.Time) error { return nil }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// follow applies a recording's entries to a machine, and calls each after every one.
func follow(t *testing.T, in *replay.Reader, r *replay.Replayer, each func(event.Entry)) error {
	t.Helper()
	r.Applied = each
	for {
		e, err := in.Next()
		if err != nil {
			return err
		}
		must(t, r.Feed(e))
		_, err = r.Advance(^event.Step(0))
		must(t, err)
	}
}

// flightStream is the stream of a follower that joins a running guest, without its last message.
// The guest runs for several periods of the ring, if there is one.
func flightStream(t *testing.T, ring bool) []byte {
	cfg := machinetest.On(t, core.RISCV64, 2, "-DROUNDS=12")
	in, err := replay.NewReader(bytes.NewReader(replaytest.Record(t, cfg, 60_000, nil)))
	must(t, err)
	conn, m := &tapped{}, replaytest.Power(t, cfg)
	s, err := newFlightSender(conn, 0)
	must(t, err)
	if ring {
		s.ring = 1
	}
	now := world.Time(0)
	turn := func() {
		now += recordWithin / 3
		_, err := s.turned(now)
		must(t, err)
	}
	_ = follow(t, in, replay.NewReplayer(m, 0, m.LastOutput()), func(e event.Entry) {
		switch {
		case e.Seq == 10:
			must(t, s.loaded(m, e.Seq))
		case e.Seq > 10:
			must(t, s.applied(e))
			turn()
		}
	})
	s.flush()
	return conn.b.Bytes()
}

func flightMessage(kind byte, body string) []byte {
	conn := &tapped{}
	(&flightSender{client: conn}).send(kind, []byte(body))
	return conn.b.Bytes()
}

func receiveFlight(t *testing.T, f *FlightFile, stream ...[]byte) (FlightEnd, error) {
	conn := &tapped{}
	conn.b.Write(bytes.Join(stream, nil))
	return f.Receive(t.Context(), conn, func(string) {})
}

func newFlightFile(t *testing.T, ring bool) *FlightFile {
	f, err := CreateFlightFile(filepath.Join(t.TempDir(), "flight"), ring)
	must(t, err)
	return f
}

// replayFlight returns the last step of a recording that replays with equal hashes, and why it ends.
func replayFlight(t *testing.T, file []byte) (event.Step, error) {
	t.Helper()
	in, err := replay.NewReader(bytes.NewReader(file))
	must(t, err)
	m, err := RestoreRecorded(in.Snapshot(), func(size uint64) ([]byte, error) { return make([]byte, size), nil })
	if err != nil {
		return 0, err
	}
	err = follow(t, in, replay.NewReplayer(m, in.Snapshot().Seq, m.LastOutput()), nil)
	return m.Step(), err
}

func (f *FlightFile) contents(t *testing.T) []byte {
	b, err := os.ReadFile(f.path)
	must(t, err)
	return b
}

// A recording begins in the middle of a run, and replays however it has ended.
func TestFlight(t *testing.T) {
	if !inChild(t) {
		return
	}
	stream := flightStream(t, false)
	f := newFlightFile(t, false)
	whole, err := receiveFlight(t, f, stream, flightMessage(flightCrash, "crashed"), flightMessage(flightEnd, "off"))
	file := f.contents(t)
	if last, end := replayFlight(t, file); err != nil || !errors.Is(end, io.EOF) || whole.Why != "off" || whole.First == 0 || last != whole.Last || last <= whole.First {
		t.Fatalf("%+v, %v; it replays to step %d, %v", whole, err, last, end)
	}
	if st, err := os.Stat(f.path); err != nil || st.Mode() != 0o600 {
		t.Errorf("the file: %v, %v", st, err)
	}
	if _, err := CreateFlightFile(f.path, false); err == nil || !bytes.Equal(f.contents(t), file) {
		t.Errorf("an existing file was not left alone: %v", err)
	}
	if last, err := replayFlight(t, file[:len(file)-60]); !errors.Is(err, replay.ErrTruncated) || last <= whole.First {
		t.Errorf("the file of a killed recorder replays to step %d, %v", last, err)
	}
	if _, err := replayFlight(t, file[:200]); !errors.Is(err, replay.ErrTruncated) {
		t.Errorf("a file that ends inside its snapshot: %v", err)
	}

	for want, tail := range map[string][]byte{
		"moved away": flightMessage(flightFailure, "moved\naway"),
		"was lost":   flightMessage(flightEntries, "cut off")[:8],
		"invalid":    flightMessage(flightComplete, ""),
		"sent":       {flightPiece, 255, 255, 255, 255},
	} {
		f := newFlightFile(t, false)
		got, err := receiveFlight(t, f, stream, tail)
		if err == nil || !strings.Contains(got.Why, want) || !bytes.Equal(f.contents(t), file) {
			t.Errorf("want %q and the whole recording: %+v, %v", want, got, err)
		}
	}
	f = newFlightFile(t, false)
	got, _ := receiveFlight(t, f, stream[:100])
	if _, err := os.Stat(f.path); got.Saved || err == nil {
		t.Errorf("a recording without a complete snapshot was kept: %+v", got)
	}

	var limit syscall.Rlimit // as if the disk were full
	must(t, syscall.Getrlimit(syscall.RLIMIT_FSIZE, &limit))
	f = newFlightFile(t, false)
	must(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &syscall.Rlimit{Cur: uint64(len(file) - 200), Max: limit.Max}))
	got, err = receiveFlight(t, f, stream)
	must(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &limit))
	if last, _ := replayFlight(t, f.contents(t)); err == nil || !strings.Contains(got.Why, "free some space") || last != got.Last || last <= whole.First {
		t.Errorf("on a full disk: %+v; it replays to step %d", got, last)
	}
}

// A ring forgets its beginning, ends at a crash, and leaves one file.
func TestFlightRing(t *testing.T) {
	all, _ := receiveFlight(t, newFlightFile(t, false), flightStream(t, false))
	f := newFlightFile(t, true)
	got, err := receiveFlight(t, f, flightStream(t, true), flightMessage(flightCrash, "crashed"), flightMessage(flightFailure, "too far"))
	last, end := replayFlight(t, f.contents(t))
	if err != nil || got.Why != "crashed" || got.First <= all.First || last != all.Last || !errors.Is(end, io.EOF) {
		t.Errorf("%+v, %v; it replays to step %d, %v; without a ring %+v", got, err, last, end, all)
	}
	if _, err := os.Stat(f.nextPath()); err == nil {
		t.Error("the younger recording was left behind")
	}
}
