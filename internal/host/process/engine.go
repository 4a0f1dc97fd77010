// SPDX-License-Identifier: Apache-2.0

package process

import (
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"tandem/internal/host"
	"tandem/internal/host/codemem"
	"tandem/internal/host/confine"
	"tandem/internal/host/kvm"
	"tandem/internal/host/mmu"
	"tandem/internal/host/perfmap"
	"tandem/internal/host/ram"
	"tandem/internal/machine"
	"tandem/internal/machine/jit/native"
)

// Engine executes the machines of this process.
type Engine struct {
	cache int  // bytes for translated code, 0 for the interpreter
	mmu   bool // the host lends its own
	stats bool
	perf  *perfmap.Map // or nil
	path  string       // of perf
	shelf *host.Shelf  // for what machines boot, or nil
	used  *machine.Machine
	code  []*codemem.Memory
	lacks func() []string // of AVX-512, the host

	listAt *uint64 // see EngineConfig

	kvm     *kvm.System // nil unless that is the engine
	devices sync.Mutex  // held during a turn, and by a vCPU's thread while it uses the machine
	vm      *kvm.VM
}

// EngineConfig chooses what executes a guest, and what is told of it.
type EngineConfig struct {
	Cache   int  // bytes for translated code, 0 for the interpreter
	KVM     bool // the host's processors execute the guest
	MMU     bool // the host's finds the pages of programs, where it can
	Stats   bool // Close prints what it did
	Perf    bool // translated code has names for Linux' perf
	Symbols []string
	Shelf   *host.Shelf // for what machines boot, or nil
	ListAt  *uint64     // the guest address whose translations are printed, or nil
}

// NewEngine reads the symbols. It comes before what needs much of the heap.
func NewEngine(cfg EngineConfig) (e *Engine, err error) {
	host.LargeHeap()
	e = &Engine{cache: cfg.Cache, stats: cfg.Stats, shelf: cfg.Shelf, lacks: native.LacksAVX512, listAt: cfg.ListAt}
	if cfg.KVM {
		if e.kvm, err = kvm.Open(); err != nil {
			return nil, fmt.Errorf("--engine kvm: %w", err)
		}
	}
	if e.mmu = cfg.MMU && cfg.Cache >= leastForMMU && mmu.Check() == nil; e.mmu {
		mmu.KeepSecret()
	}
	if cfg.Perf {
		return e, e.openPerf(cfg.Symbols)
	}
	return e, nil
}

// Needs are what the engine may yet use.
func (e *Engine) Needs() confine.Needs {
	n := confine.Needs{Perf: e.perf != nil}
	if e.kvm != nil {
		n.Also(e.kvm.Needs())
	}
	return n
}

func (e *Engine) openPerf(files []string) (err error) {
	var s perfmap.Symbols
	for _, path := range files {
		if err := s.Load(path); err != nil {
			return fmt.Errorf("--symbols %s: %w", path, host.Why(err))
		}
	}
	e.path = perfmap.Path(os.Getpid())
	if e.perf, err = perfmap.Create(e.path, &s); err != nil {
		return fmt.Errorf("--perf %s: %w; perf expects the file at that path, so make the path writable", e.path, host.Why(err))
	}
	return nil
}

// Use gives a machine memory for translated code, for the life of the process, and the
// host what the guest gives back of its memory and the memory of what it boots.
func (e *Engine) Use(m *machine.Machine, memory *ram.RAM) error {
	if err := e.checkKind(m); err != nil {
		return err
	}
	e.used = m
	m.OnRelease(func(off, n uint64) { _ = memory.Release(off, n) }) // refused on hosts with larger pages
	m.KeepBoot(e.shelf.Keep)
	if e.kvm != nil {
		return nil
	}
	if err := e.checkAVX512(m); err != nil || e.cache == 0 {
		return err
	}
	mapped := 0 // of the cache, for code that has the host's MMU
	if m.CanUseMMU() && e.mmu {
		mapped = e.cache / leastForMMU * (leastForMMU / 4)
	}
	code, err := e.newCode(e.cache - mapped)
	if err != nil {
		return err
	}
	m.Translate(code.RW, code.RX())
	m.OnFlush(e.releaseCode)
	if mapped > 0 {
		e.lendMMU(m, memory, mapped)
	}
	if e.perf != nil {
		m.Observe(e.perf.Add)
	}
	return e.listCode(m)
}

// leastForMMU is the smallest code cache that is shared by two translators.
const leastForMMU = 16 << 20

func (e *Engine) newCode(size int) (*codemem.Memory, error) {
	alloc := codemem.New
	if e.perf != nil {
		alloc = codemem.NewAnonymous
	}
	code, err := alloc(size)
	if err == nil {
		e.code = append(e.code, code)
		go code.Enlarge()
	}
	return code, err
}

func (e *Engine) releaseCode(unused []byte) {
	for _, code := range e.code {
		code.Release(unused)
	}
}

// lendMMU gives a machine the host's, with so much memory for code. Where the host refuses, the machine is only slower.
func (e *Engine) lendMMU(m *machine.Machine, memory *ram.RAM, size int) {
	if code, err := e.newCode(size); err == nil {
		if unit, err := mmu.New(memory, code); err == nil {
			unit.MeasurePrice()
			m.UseMMU(unit)
		}
	}
}

// keepBoot gives the host the memory of what a machine will boot.
func (e *Engine) keepBoot(b *machine.Boot) {
	for i := range b.Segments {
		b.Segments[i].Data = e.shelf.Keep(b.Segments[i].Data)
	}
}

// ReturnMemory gives the host what a start or a clone has left behind.
func (e *Engine) ReturnMemory() {
	e.shelf.PutAway()
	host.ReturnMemory()
}

// bootTime is longer than most guests need to boot. A guest that never rests has its work interrupted once, after so many of these.
const (
	bootTime = 5 * time.Second
	mostWork = 10
)

// returnMemoryLater lets the guest boot first, and work: it would wait for some of that memory again.
func (e *Engine) returnMemoryLater() {
	go func() {
		time.Sleep(bootTime)
		for i := 1; i < mostWork && !host.Rests(); i++ {
			time.Sleep(bootTime)
		}
		e.ReturnMemory()
	}()
}

// Close ends the map for perf and prints what was asked for; e may be nil.
func (e *Engine) Close(to io.Writer) error {
	if e == nil {
		return nil
	}
	if e.stats && e.used != nil {
		printStats(to, e.used.Stats(), e.used.Singles())
		printPauses(to)
	}
	if e.perf == nil {
		return nil
	}
	if err := e.perf.Close(); err != nil {
		return fmt.Errorf("--perf %s: %w; free some space there", e.path, host.Why(err))
	}
	if e.used != nil && e.used.Stats().Translated.Resets > 0 {
		fmt.Fprintln(to, "tandem: the code cache was flushed, so perf may attribute samples to the wrong code: give a larger --code-cache")
	}
	return nil
}
