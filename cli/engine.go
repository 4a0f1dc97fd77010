// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"errors"
	"fmt"
	"io"

	"github.com/spf13/pflag"

	"tandem/host"
	"tandem/host/codemem"
	"tandem/host/process"
	"tandem/host/ram"
	"tandem/machine"
	"tandem/machine/riscv/jit"
)

// The engines; both give the same bits.
const (
	engineInterpreter = "interpreter"
	engineJIT         = "jit"
)

// defaultEngine is the fastest that this host has.
func defaultEngine() string {
	if codemem.Supported() {
		return engineJIT
	}
	return engineInterpreter
}

// engineFlags choose what executes a guest, and what is told of it.
type engineFlags struct {
	engine  string
	cache   string
	hostMMU bool
	stats   bool
	perf    bool
	symbols []string

	listCode string

	files *host.Shelf // what its machines boot; see shelf
}

// shelf is where files that a machine boots are kept: nil if there is none.
func (v *engineFlags) shelf() *host.Shelf {
	if v.files == nil {
		var err error
		if v.files, err = host.NewShelf(); err != nil {
			diagnostics().Info("what the guest boots stays in memory", "err", err)
		}
	}
	return v.files
}

func (v *engineFlags) add(f *pflag.FlagSet) {
	f.StringVar(&v.engine, "engine", defaultEngine(), "execution engine: jit (compiles frequently executed guest code) or interpreter")
	f.StringVar(&v.cache, "code-cache", fmt.Sprintf("%dM", min(256<<20, jit.MaxCache)>>20), "memory for translated code, in bytes or with K or M; the cache is flushed when it is full")
	f.BoolVar(&v.hostMMU, "host-mmu", true, "use the host's MMU for the busy programs of an x86-64 guest; false is slower and gives identical results")
	f.BoolVar(&v.stats, "stats", false, "print the engine's statistics to standard error on exit")
	f.BoolVar(&v.perf, "perf", false, "write /tmp/perf-PID.map, so that perf can name the guest's translated code")
	f.StringVar(&v.listCode, "list-code", "", "print on stderr the host code generated for the x86-64 guest instruction at this hexadecimal `address`")
	f.StringArrayVar(&v.symbols, "symbols", nil, "with --perf: ELF file, System.map or copy of the guest's /proc/kallsyms with function names; may be repeated")
}

// open checks the flags and reads the symbols.
func (v *engineFlags) open() (*engine, error) {
	size, err := parseSize(v.cache)
	switch {
	case err != nil:
		return nil, usageError{fmt.Errorf("--code-cache %s: want a number of bytes, for instance 32M", v.cache)}
	case size < jit.MinCache || size > jit.MaxCache:
		return nil, usageError{fmt.Errorf("--code-cache %s: choose %d KiB to %d MiB", v.cache, jit.MinCache>>10, jit.MaxCache>>20)}
	case v.engine != engineInterpreter && v.engine != engineJIT:
		return nil, usageError{fmt.Errorf("--engine %s: choose interpreter or jit", v.engine)}
	case v.perf && v.engine != engineJIT:
		return nil, usageError{errors.New("--perf names translated code: give it with --engine jit")}
	case len(v.symbols) > 0 && !v.perf:
		return nil, usageError{errors.New("--symbols are names for --perf: give both")}
	case v.engine == engineJIT && !codemem.Supported():
		return nil, errors.New("--engine jit: there is no translator for this host's CPU: use --engine interpreter")
	}
	cfg := process.EngineConfig{MMU: v.hostMMU, Stats: v.stats, Perf: v.perf, Symbols: v.symbols, Shelf: v.shelf()}
	if cfg.ListAt, err = v.listAddress(); err != nil {
		return nil, err
	}
	if v.engine == engineJIT {
		cfg.Cache = int(size)
	}
	e, err := process.NewEngine(cfg)
	return &engine{e}, err
}

// engine executes the machines of this process.
type engine struct{ *process.Engine }

func (e *engine) use(m *machine.Machine, memory *ram.RAM) error { return e.Use(m, memory) }

func (e *engine) close(to io.Writer) error { return e.Close(to) }

// maxDescribed and undescribe are of the machine in the head of a recording.
const maxDescribed = process.MaxDescribed

func undescribe(b []byte, limit int64) (machine.Config, error) { return process.Undescribe(b, limit) }
