// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"errors"
	"io"

	"github.com/spf13/pflag"

	"tandem/client"
	"tandem/internal/cli/assemble"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host"
	"tandem/internal/host/codemem"
	"tandem/internal/host/process"
	"tandem/internal/host/ram"
	"tandem/internal/machine"
)

// The engines; both give the same bits.
const (
	engineInterpreter = vmspec.EngineInterpreter
	engineJIT         = vmspec.EngineJIT
)

// defaultEngine is the fastest that this host has.
func defaultEngine() string { return vmspec.DefaultEngine() }

// engineFlags choose what executes a guest, and what is told of it.
type engineFlags struct {
	assemble.Settings
	given   client.Spec // the settings as flags or a file have them; open parses them
	stats   bool
	perf    bool
	symbols []string

	listCode string
}

// shelf is where files that a machine boots are kept: nil if there is none.
func (v *engineFlags) shelf() *host.Shelf {
	if v.Files == nil {
		var err error
		if v.Files, err = host.NewShelf(); err != nil {
			diagnostics().Info("cannot use a temporary file for the boot files, so they stay in memory", "err", err)
		}
	}
	return v.Files
}

func (v *engineFlags) add(f *pflag.FlagSet) { v.addFor(f, vmspec.Replay) }

func (v *engineFlags) addFor(f *pflag.FlagSet, in vmspec.Commands) {
	v.In = in
	vmspec.AddFlags(f, &v.given, in)
	f.BoolVar(&v.stats, "stats", false, "print the engine's statistics to standard error on exit")
	f.BoolVar(&v.perf, "perf", false, "write /tmp/perf-PID.map, so that perf can name the guest's translated code")
	f.StringVar(&v.listCode, "list-code", "", "print on stderr the host code generated for the x86-64 guest instruction at this hexadecimal `address`")
	f.StringArrayVar(&v.symbols, "symbols", nil, "with --perf: ELF file, System.map or copy of the guest's /proc/kallsyms with function names; may be repeated")
}

// open checks all settings, and creates the engine.
func (v *engineFlags) open() (*engine, error) {
	cfg, err := v.config()
	if err != nil {
		return nil, err
	}
	cfg.Shelf = v.shelf()
	e, err := process.NewEngine(cfg)
	if err != nil {
		return nil, err
	}
	v.CPU = e.CPU()
	return &engine{e}, nil
}

func (v *engineFlags) config() (cfg process.EngineConfig, err error) {
	v.Spec = vmspec.Parse(v.given)
	jit, kvm := v.Spec.Engine == engineJIT, v.Spec.Engine == vmspec.EngineKVM
	if err := vmspec.CheckSize(v.given, client.Spec{}); err != nil && v.In == vmspec.Run { // A replica may run a VM that an earlier release stored.
		return cfg, usageError{err}
	}
	switch err := vmspec.Check(v.given, v.In); {
	case err != nil:
		return cfg, usageError{err}
	case kvm && v.In == vmspec.Replay:
		return cfg, usageError{errors.New("--engine kvm can't replay, because it does not execute deterministically: choose jit or interpreter")}
	case v.perf && !jit:
		return cfg, usageError{errors.New("--perf needs translated code: use it with --engine jit")}
	case len(v.symbols) > 0 && !v.perf:
		return cfg, usageError{errors.New("--symbols has no effect without --perf: give both flags")}
	case jit && !codemem.Supported():
		return cfg, errors.New("--engine jit: there is no JIT for this host's CPU; use --engine interpreter")
	}
	cfg = process.EngineConfig{KVM: kvm, MMU: v.Spec.HostMMU == nil || *v.Spec.HostMMU, Stats: v.stats, Perf: v.perf, Symbols: v.symbols}
	if jit {
		cfg.Cache = int(v.Spec.CodeCache)
	}
	cfg.ListAt, err = v.listAddress()
	return cfg, err
}

// engine executes the machines of this process.
type engine struct{ *process.Engine }

func (e *engine) use(m *machine.Machine, memory *ram.RAM) error { return e.Use(m, memory) }

func (e *engine) close(to io.Writer) error { return e.Close(to) }

// maxDescribed and undescribe are of the machine in the head of a recording.
const maxDescribed = process.MaxDescribed

func undescribe(b []byte, limit int64) (machine.Config, error) { return process.Undescribe(b, limit) }
