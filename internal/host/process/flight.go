// SPDX-License-Identifier: Apache-2.0

package process

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/klauspost/compress/zstd"

	"tandem/internal/core/ft"
	"tandem/internal/core/replay"
	"tandem/internal/core/replica"
	"tandem/internal/core/world"
	"tandem/internal/host/control"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
)

// # Why does the flight recorder run on the primary's host, and why is a ring two files?
//
// A follower needs the VM's replica certificate, with which it could also become a backup and take over. So the daemon
// runs the follower beside the primary, and the client gets only a stream. A replay needs a snapshot to start from, so
// a ring cannot simply drop old entries. Two overlapping recordings and a rename leave a valid file at every moment,
// even if the client is killed.

// The flight recorder has two halves. A passive follower beside the primary sends a stream (Flight), and
// the client writes the stream to a file (FlightFile). The stream has the log without a gap. Between
// its batches come the pieces of a snapshot: one at first, and for a ring another after each period.
//
// A message is a byte for its kind, the length of its body (uint32, little-endian) and the body.
const (
	flightBegin    = 'B' // a snapshot begins: Seq and Step, uint64 each, of the machine in it
	flightPiece    = 'P' // a Zstandard frame with the snapshot's next bytes
	flightComplete = 'C' // the snapshot is complete
	flightEntries  = 'L' // a batch of the log
	flightAlive    = 'A' // nothing: the sender is still there
	flightCrash    = 'X' // text: the guest has crashed, and the log up to there has been sent
	flightEnd      = 'E' // text: the VM was powered off
	flightFailure  = 'F' // text: why the stream ends while the VM may go on
)

const (
	flightHeader     = 5
	flightBatch      = 64 << 10
	maxFlightMessage = flightBatch + replay.MaxEntry

	flightBeat    = world.Time(2 * time.Second) // between two messages at most
	flightTimeout = time.Minute                 // for the client to read
	// flightSilence is how long the client waits for a message. A primary drops a silent follower sooner.
	flightSilence = 15 * time.Second
	// crashHash is how long the report of a crash waits for a hash of the crashed machine.
	crashHash = world.Time(2 * time.Second)
	// maxFlightSaved is how many pages (64 MiB) a snapshot may hold back before the guest waits for it.
	maxFlightSaved = 16 << 10
)

var errPrimaryGone = errors.New("the VM has failed over, moved to another host or stopped")

// Flight is a passive follower that sends what it sees to a client. A slow client slows only the
// follower, which the primary then drops.
type Flight struct {
	Passive
	Primary string        // control socket of the primary
	Ring    time.Duration // guest time between two snapshots; 0 for only one
}

// Run sends the stream until the VM, the follower or the connection ends. The last message says why.
func (f *Flight) Run(ctx context.Context, client net.Conn) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() { // It ends when the caller closes the connection.
		_, _ = io.Copy(io.Discard, client)
		cancel()
	}()
	s, err := newFlightSender(client, f.Ring)
	if err != nil {
		return err
	}
	s.primaryRuns = f.primaryRuns
	f.Loaded, f.Applied, f.Turned = s.loaded, s.applied, s.turned
	err = f.Passive.Run(ctx)
	s.flush()
	if s.crashed != "" {
		s.send(flightCrash, []byte(s.crashed))
	}
	switch {
	case err != nil:
		s.send(flightFailure, []byte(f.explain(err).Error()))
	case ctx.Err() != nil:
		s.send(flightFailure, []byte("the recorder on the VM's host was stopped"))
	default:
		s.send(flightEnd, []byte("the VM was powered off"))
	}
	return s.err
}

// explain finds out why the primary has fallen silent: to a follower, being dropped looks like a failover.
func (f *Flight) explain(err error) error {
	switch {
	case !errors.Is(err, replica.ErrHalted):
		return err
	case !f.primaryRuns():
		return errPrimaryGone
	case f.lostPrimary:
		return errors.New("the primary has dropped the recorder, because it fell behind or the VM's kernel or disks were changed")
	}
	return err
}

func (f *Flight) primaryRuns() bool {
	st, err := control.NewClient(f.Primary).Status()
	return err == nil && st.Role == "primary" && st.State != ft.Halted.String()
}

// flightSender turns what a follower sees into messages.
type flightSender struct {
	client      net.Conn
	zip         *zstd.Encoder
	ring        event.Ticks
	primaryRuns func() bool
	err         error // of the connection; final

	m      *machine.Machine
	seq    event.Seq // of the last entry applied
	coder  replay.Encoder
	batch  []byte
	due    world.Time // of the batch
	beat   world.Time // when the next sign of life is due
	missed int        // times in a row that the primary did not answer

	saving *machine.Saving
	began  event.Ticks // guest time of the last snapshot

	crashes  uint64     // noticed so far
	crashed  string     // a crash that is not reported yet
	reportAt world.Time // when it is reported; 0 as soon as possible
}

func newFlightSender(client net.Conn, ring time.Duration) (*flightSender, error) {
	zip, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1))
	return &flightSender{client: client, zip: zip, ring: event.Ticks(ring / (time.Second / event.TicksPerSecond))}, err
}

func (s *flightSender) loaded(m *machine.Machine, seq event.Seq) error {
	s.m, s.seq, s.crashes = m, seq, m.Crashes().Count
	return s.beginSnapshot()
}

func (s *flightSender) applied(e event.Entry) (err error) {
	if len(s.batch) == 0 {
		s.batch = s.coder.Begin(s.batch, e.Seq, e.Step)
	}
	if s.batch, err = s.coder.Append(s.batch, e); err != nil {
		return err
	}
	if s.seq = e.Seq; len(s.batch) >= flightBatch {
		s.flush()
	}
	if c := s.m.Crashes(); c.Count > s.crashes {
		s.crashes, s.reportAt = c.Count, s.beat+crashHash
		s.crashed = fmt.Sprintf("the guest crashed before step %d: %s", e.Step, c.Cause)
	}
	if e.Input.Kind() == event.KindHash {
		s.reportAt = 0
	}
	return s.err
}

// turned does a little of what is due, and returns when more will be.
func (s *flightSender) turned(now world.Time) (next world.Time, err error) {
	if now >= s.beat {
		s.beat = now + flightBeat
		s.send(flightAlive, nil)
		if s.m == nil && !s.awaitsClone() {
			return now, errPrimaryGone
		}
	}
	if now >= s.due {
		s.due = now + recordWithin
		s.flush()
	}
	switch {
	case s.saving != nil:
		s.continueSnapshot()
		return now, s.err
	case s.crashed != "" && now >= s.reportAt:
		s.flush()
		s.send(flightCrash, []byte(s.crashed))
		s.crashed = ""
	case s.crashed == "" && s.m != nil && s.ring > 0 && s.m.Time()-s.began >= s.ring:
		return now, s.beginSnapshot()
	}
	if len(s.batch) > 0 {
		return s.due, s.err
	}
	return s.beat, s.err
}

// awaitsClone reports whether a clone may still come. A follower would dial a dead primary for ever.
func (s *flightSender) awaitsClone() bool {
	if s.missed++; s.primaryRuns() {
		s.missed = 0
	}
	return s.missed < 3
}

func (s *flightSender) beginSnapshot() (err error) {
	if s.saving, err = s.m.StartSaving(); err != nil {
		return err
	}
	s.began = s.m.Time()
	s.flush()
	at := binary.LittleEndian.AppendUint64(nil, uint64(s.seq))
	s.send(flightBegin, binary.LittleEndian.AppendUint64(at, uint64(s.m.Step())))
	return s.err
}

// continueSnapshot sends one piece, or more if the guest writes to its memory faster than that.
func (s *flightSender) continueSnapshot() {
	for s.err == nil {
		piece, more := s.saving.Next()
		if !more {
			s.saving.End()
			s.saving = nil
			s.send(flightComplete, nil)
			return
		}
		for len(piece) > 0 { // a kernel is one piece
			n := min(len(piece), 1<<20)
			s.send(flightPiece, s.zip.EncodeAll(piece[:n], nil))
			piece = piece[n:]
		}
		if s.saving.Saved() < maxFlightSaved {
			return
		}
	}
}

func (s *flightSender) flush() {
	if len(s.batch) > 0 {
		s.send(flightEntries, s.batch)
		s.batch = s.batch[:0]
	}
}

func (s *flightSender) send(kind byte, body []byte) {
	if s.err == nil {
		s.err = s.client.SetWriteDeadline(time.Now().Add(flightTimeout))
	}
	if s.err == nil {
		message := binary.LittleEndian.AppendUint32(append(make([]byte, 0, flightHeader+len(body)), kind), uint32(len(body)))
		_, s.err = s.client.Write(append(message, body...))
	}
}
