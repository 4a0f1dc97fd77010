// SPDX-License-Identifier: Apache-2.0

package store

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"tandem/internal/services/filedisk"
	"tandem/internal/services/store/wire"
)

// BenchmarkChecksums compares the throughput of a store with and without checksums. The two take turns, so that both see the same
// machine. The client is on loopback without TLS, and reads hit the page cache, which is the worst case for checksums.
func BenchmarkChecksums(b *testing.B) {
	for _, w := range []workload{
		{wire.CmdRead, 1 << 20, false, 0}, {wire.CmdRead, 4096, true, 0},
		{wire.CmdWrite, 1 << 20, false, 64}, {wire.CmdWrite, 4096, true, 1024}, {wire.CmdWrite, 4096, true, 1},
	} {
		b.Run(w.String(), func(b *testing.B) {
			sides := [2]*benchSide{newBenchSide(b, false), newBenchSide(b, true)}
			for _, side := range sides { // both must be in the page cache
				for side.done = 0; side.done < benchSize; {
					side.run(workload{command: wire.CmdRead, length: 1 << 20})
				}
				side.done, side.spent = 0, 0
			}
			for round := 0; b.Loop(); round++ {
				sides[round%2].run(w)
				sides[1-round%2].run(w)
			}
			without, with := sides[0].throughput(), sides[1].throughput()
			b.ReportMetric(without, "MB/s-without")
			b.ReportMetric(with, "MB/s-with")
			b.ReportMetric(100*(1-with/without), "%-cost")
			b.ReportMetric(0, "ns/op")
		})
	}
}

const (
	benchSize  = 256 << 20
	benchDepth = 4 // requests in flight
)

type workload struct {
	command    uint16
	length     uint32
	random     bool
	flushEvery int // requests; 0 for never
}

func (w workload) String() string {
	name := fmt.Sprintf("%s-%dK", map[uint16]string{wire.CmdRead: "read", wire.CmdWrite: "write"}[w.command], w.length>>10)
	if w.flushEvery > 0 {
		name += fmt.Sprintf("-flush-each-%d", w.flushEvery)
	}
	return name
}

type benchSide struct {
	*client
	random     *rand.Rand
	data       []byte
	next, done uint64
	spent      time.Duration
}

func newBenchSide(b *testing.B, checksums bool) *benchSide {
	path := newDisk(b)
	succeed(b, os.Truncate(path, benchSize))
	s := start(b, Config{Exports: []Export{{Name: "disk", Path: path}}}, func(s *store) {
		if x := s.exports[0]; !checksums {
			x.verifier.stop()
			succeed(b, x.disk.Close())
			plain, err := filedisk.OpenFile(path, filedisk.Options{})
			succeed(b, err)
			x.disk = plain
		}
	})
	for checksums && s.exports[0].verifier.answer(wire.Verify{}).Age == 0 { // or the first verification would read beside the workload
		time.Sleep(time.Millisecond)
	}
	side := &benchSide{client: entered(b, s.addr, "disk"), random: rand.New(rand.NewPCG(1, 2)), data: bytes.Repeat([]byte{1}, 1<<20)}
	succeed(b, side.SetDeadline(time.Time{}))
	for side.done < benchSize {
		side.run(workload{wire.CmdWrite, 1 << 20, false, 64})
	}
	return side
}

// run does one turn of a workload.
func (s *benchSide) run(w workload) {
	began, count := time.Now(), 1024
	if w.length > 4096 || w.flushEvery == 1 {
		count = 64
	}
	for inFlight, i := 0, 1; i <= count; i++ {
		r := wire.Request{Command: w.command, Offset: s.next % benchSize, Length: w.length}
		if s.next += uint64(w.length); w.random {
			r.Offset = s.random.Uint64N(benchSize/uint64(w.length)) * uint64(w.length)
		}
		if s.write(r.Append(nil)); w.command == wire.CmdWrite {
			s.write(s.data[:w.length])
		}
		flushes := w.flushEvery > 0 && i%w.flushEvery == 0
		for inFlight++; inFlight == benchDepth || inFlight > 0 && (flushes || i == count); inFlight-- {
			s.receive(w)
		}
		if flushes {
			s.send(wire.Request{Command: wire.CmdFlush}, nil)
			s.receive(workload{})
		}
	}
	s.done, s.spent = s.done+uint64(count)*uint64(w.length), s.spent+time.Since(began)
}

func (s *benchSide) receive(w workload) {
	if reply, ok := wire.ParseReply(s.read(wire.ReplySize)); !ok || reply.Error != 0 {
		s.t.Fatalf("reply %+v", reply)
	}
	if w.command == wire.CmdRead {
		_, err := io.ReadFull(s, s.data[:w.length])
		succeed(s.t, err)
	}
}

func (s *benchSide) throughput() float64 { return float64(s.done) / 1e6 / s.spent.Seconds() }
