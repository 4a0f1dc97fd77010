// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package guest

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"tandem/internal/base/tier"
	"tandem/internal/core/replay"
	"tandem/internal/host/codemem"
	"tandem/internal/host/mmu"
	"tandem/internal/host/process"
	"tandem/internal/host/ram"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
	"tandem/internal/machine/mem"
	"tandem/internal/machine/x86/cpu"
	"tandem/test/lab"
)

// System software gives the interpreter's results in every tier, whatever the slices, the caches and the host's
// stalls. Each guest is recorded by the real binary. The recording is then replayed beside the interpreter, by an
// engine whose settings and slices come from the seed.
//
// TANDEM_ROUNDS is the number of seeds, from TANDEM_SEED on. The recording of a failure stays in the directory
// TANDEM_KEEP. With TANDEM_RECORDING, that recording is replayed instead of the guests, which repeats a failure exactly.
func TestDivergence(t *testing.T) {
	tier.Trial(t)
	seeds := uint64(tier.Rounds(1))
	first, err := strconv.ParseUint(cmp.Or(os.Getenv("TANDEM_SEED"), fmt.Sprint(rand.Uint32())), 10, 64)
	if err != nil {
		t.Fatalf("TANDEM_SEED: %v", err)
	}
	if path := os.Getenv("TANDEM_RECORDING"); path != "" {
		for seed := first; seed < first+seeds; seed++ {
			t.Run(fmt.Sprint(seed), func(t *testing.T) { checkRecording(t, path, seed) })
		}
		return
	}
	keep := cmp.Or(os.Getenv("TANDEM_KEEP"), os.TempDir())
	if err := os.MkdirAll(keep, 0o755); err != nil {
		t.Fatal(err)
	}
	guests := systemGuests(t)
	for round := range seeds {
		for i, g := range guests {
			seed := first + round*uint64(len(guests)) + uint64(i)
			t.Run(fmt.Sprint(g.name, "/", seed), func(t *testing.T) {
				path := filepath.Join(keep, fmt.Sprintf("divergence-%s-%d.log", g.name, seed))
				g.record(t, rand.New(rand.NewPCG(seed, 0)), path)
				if checkRecording(t, path, seed); !t.Failed() {
					os.Remove(path)
				}
			})
		}
	}
}

// memoryStride is the number of steps between two comparisons of all memory.
const memoryStride = 200_000_000

// checkRecording replays a recording in lockstep, and explains the first difference.
func checkRecording(t *testing.T, path string, seed uint64) {
	rec, settings := readRecording(t, path), drawSettings(seed)
	t.Logf("%+v", settings)
	jit := settings.start(t, rec.config)
	defer jit.close()
	oracle := interpreted(t, rec.config)
	both := &replay.Lockstep{Machine: jit, Oracle: oracle, Stride: ^event.Step(0)}
	p := rec.play(t, both, 0, 0)
	var equal event.Step // the last step at which all memory was equal
	var err error
	for more := true; more && err == nil; {
		more, err = p.advance(settings.Stride)
		if err = cmp.Or(both.Err(), err); err == nil && (!more || jit.Step()-equal >= memoryStride) {
			if len(differingPages(jit.Machine, oracle)) > 0 {
				err = errors.New("the engines differ in memory")
			} else {
				equal = jit.Step()
			}
		}
	}
	s := jit.Stats()
	t.Logf("%d steps: %d in traces, %d in direct code; %d translations, %d flushes, %d mappings; compared %d times", jit.Step(),
		s.Translated.Steps-s.Translated.Direct, s.Translated.Direct, s.Translated.Regions, s.Translated.Resets, s.Translated.Mappings, both.Compared)
	if err == nil {
		lab.Report(t, "`%s` showed no difference in %d million steps.", strings.TrimPrefix(t.Name(), "TestDivergence/"), jit.Step()/1e6)
		return
	}
	t.Errorf("seed %d: %v\nto repeat it: make trial T=divergence SEED=%[1]d RECORDING=%[3]s", seed, err, path)
	if both.Err() == nil && errors.As(err, new(*replay.Divergence)) {
		t.Error("this engine agrees with the interpreter, so the engine that made the recording went wrong; other seeds may take its path: add SEEDS=20")
		return
	}
	t.Error(explain(t, rec, settings, equal, max(jit.Step(), oracle.Step())))
}

// differingPages returns the pages of RAM in which two machines differ.
func differingPages(a, b *machine.Machine) (pages []mem.PFN) {
	for p := range a.Pages() {
		if !bytes.Equal(a.Page(p), b.Page(p)) {
			pages = append(pages, p)
		}
	}
	return pages
}

// wholeRecording is a recording that starts at power-on.
type wholeRecording struct {
	config  machine.Config
	entries []event.Entry
}

func readRecording(t *testing.T, path string) (rec wholeRecording) {
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	in, err := replay.NewReader(bufio.NewReader(f))
	if err == nil && in.Snapshot() != nil {
		err = errors.New("it starts with a snapshot; make one with tandem run --record")
	}
	if err == nil {
		rec.config, err = process.Undescribe(in.Description(), process.MaxDescribed)
	}
	for err == nil {
		var e event.Entry
		if e, err = in.Next(); err == nil {
			rec.entries = append(rec.entries, e)
		}
	}
	if !errors.Is(err, io.EOF) {
		t.Fatalf("recording %s: %v", path, err)
	}
	return rec
}

// player replays a recording.
type player struct {
	*replay.Replayer
	applied event.Seq // the last entry
}

// play returns a player for a machine that has applied the entries up to last, and emitted the outputs up to output.
func (rec wholeRecording) play(t *testing.T, m replay.Machine, last event.Seq, output event.OutputID) *player {
	p := &player{Replayer: replay.NewReplayer(m, last, output), applied: last}
	p.Applied = func(e event.Entry) { p.applied = e.Seq }
	if err := p.Feed(rec.entries[last:]...); err != nil {
		t.Fatal(err)
	}
	return p
}

// advance executes some steps, and reports whether the recording has more.
func (p *player) advance(steps event.Step) (more bool, err error) {
	wait, err := p.Advance(steps)
	p.Outputs()
	return wait == replay.WaitBudget, err
}

func interpreted(t *testing.T, cfg machine.Config) *machine.Machine {
	m, err := machine.New(cfg, make([]byte, cfg.RAM))
	if err == nil {
		err = process.Compute(m)
	}
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// engineSettings are all that decides what a shaken engine does.
type engineSettings struct {
	Seed        uint64
	TraceCache  int        // bytes
	DirectCache int        // bytes, or 0 without the host's MMU
	HotAfter    uint8      // see cpu.HotAfter
	DirectAfter int64      // see cpu.DirectAfter
	SliceBits   int        // a slice has up to 1<<SliceBits steps, and each magnitude is as likely as any other
	Disturbance int        // the mean number of steps between two calls of Forget or Settle
	Stride      event.Step // the steps between two comparisons of the registers and devices
}

func drawSettings(seed uint64) engineSettings {
	r := rand.New(rand.NewPCG(seed, 1))
	return engineSettings{
		Seed: seed, TraceCache: oneOf(r, 2, 8, 32, 192) << 20, DirectCache: oneOf(r, 0, 4, 4, 64) << 20,
		HotAfter: oneOf[uint8](r, 1, 1, 2, 2, 5), DirectAfter: oneOf[int64](r, 0, 50_000, 2<<20),
		SliceBits: oneOf(r, 11, 14, 17, 20), Disturbance: oneOf(r, 30, 300, 3000) << 20, Stride: oneOf[event.Step](r, 100_003, 1_000_003),
	}
}

// shaken is a machine with all translators, which divides its runs into random slices. Since a translation starts
// wherever a slice has ended a few times, short slices make translations that hardly any real run has.
type shaken struct {
	*machine.Machine
	settings engineSettings
	rand     *rand.Rand
	closers  []io.Closer
}

// start powers on a machine. Only one may run at a time, because some settings hold for the whole process.
func (s engineSettings) start(t *testing.T, cfg machine.Config) *shaken {
	m := &shaken{settings: s, rand: rand.New(rand.NewPCG(s.Seed, 2))}
	keep := func(c io.Closer, err error) {
		if err != nil {
			t.Fatal(err)
		}
		m.closers = append([]io.Closer{c}, m.closers...)
	}
	cpu.HotAfter, cpu.DirectAfter = s.HotAfter, s.DirectAfter
	memory, err := ram.New(cfg.RAM)
	keep(memory, err)
	if m.Machine, err = machine.New(cfg, memory.Bytes()); err != nil {
		t.Fatal(err)
	}
	traces, err := codemem.New(s.TraceCache)
	keep(traces, err)
	m.Translate(traces.RW, traces.RX())
	m.OnFlush(func(unused []byte) { clear(unused[:min(len(unused), 1<<20)]) }) // as the host does with what it gets back
	if s.DirectCache > 0 && m.CanUseMMU() && mmu.Check() == nil {
		direct, err := codemem.New(s.DirectCache)
		keep(direct, err)
		unit, err := mmu.New(memory, direct)
		keep(unit, err)
		m.UseMMU(unit)
	}
	return m
}

func (m *shaken) close() {
	for _, c := range m.closers {
		c.Close()
	}
}

// Run implements replay.Machine.
func (m *shaken) Run(limit event.Step) event.Stop {
	for {
		steps := 1 + m.rand.IntN(2<<m.rand.IntN(m.settings.SliceBits))
		to, near := min(limit, m.Step()+event.Step(steps)), m.rand.IntN(2) == 0
		if m.rand.IntN(m.settings.Disturbance) < int(to-m.Step()) {
			oneOf(m.rand, m.Forget, m.Settle, m.Settle)()
		}
		run := m.Machine.Run
		if near && to < limit {
			run = m.Machine.RunNear
		}
		if stop := run(to); stop != event.StopLimit || m.Step() == limit {
			return stop
		}
	}
}

// RunNear implements replay.Machine. It stops exactly, as it does inside a replay.Lockstep.
func (m *shaken) RunNear(limit event.Step) event.Stop { return m.Run(limit) }
