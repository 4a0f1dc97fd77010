// SPDX-License-Identifier: Apache-2.0

// Command bench times the same programs on this host, in tandem and in other
// emulators, and prints each time in Go's benchmark format: see package results.
//
//	programs/*.c ──host's gcc───► bench-native          console lines
//	     └────guest's gcc──► initrd ─┬─► tandem ──────► BENCH-BEGIN name
//	Debian's stock kernel ───────────┴─► QEMU ────────► BENCH-END name checksum
//
// That is the set "benchmarks". The set "programs" does the same with the scripts of real/:
// what people run, from a Debian disk, and natively those that this host has.
// The sets "servers", "everyday", "firmware", "paper" and "network" work differently, and are in the packages of those names.
//
// A run is one boot that goes through all programs. Its times are read from the
// host's clock when the two lines of a program come out of the emulator, since a
// guest's clock may be anything. Rounds alternate between the engines, so that a
// busy moment of the host hits all alike. A checksum that differs from the
// native one is an error: a fast wrong answer is worth nothing.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/pflag"

	"tandem/internal/image"
	"tandem/test/bench/everyday"
	"tandem/test/bench/firmware"
	"tandem/test/bench/network"
	"tandem/test/bench/paper"
	"tandem/test/bench/results"
	"tandem/test/bench/servers"
)

// bootRow is the time from the emulator's start to the first line of init.
const bootRow = "boot"

// benchmarks are the rows of the set of that name, in the order of programs/main.c.
var benchmarks = []string{
	"int_core",       // a bitwise CRC, a random number generator, remainders and a sieve, all within the caches
	"sha256",         // 256 MiB in plain C: rotations and many live registers
	"chase64M",       // dependent loads along a random cycle: cache and TLB misses
	"memcpy64M",      // the C library's memcpy
	"stream64M",      // copy, scale, add and triad over three arrays of doubles
	"fmatmul256",     // products of matrices of doubles, with separate multiply and add
	"fmatmul256_fma", // the same with fused multiply-add
	"nbody",          // a five-body simulation: square roots and divisions
	"interp",         // a bytecode interpreter, with an indirect jump for each instruction
	"calls",          // recursion, and calls through a table in random order
	"forkexec",       // fork, exec of a static binary, exit and wait
	"pipe",           // one byte to another process and back: context switches
	"getpid",         // the system call getppid
	"pagefault",      // first touches of 4 KiB pages
	"gzip32M",        // deflate of text: hash chains and Huffman codes
	"gunzip32M",      // inflate of the same data
}

// otherSets have packages and flags of their own.
var otherSets = []string{servers.Set, everyday.Set, firmware.Set, paper.Set, network.Set}

type options struct {
	set     set
	rounds  int
	only    []string
	engines []string
	timeout time.Duration
	paths   paths
}

// paths are the files that engines run and read.
type paths struct {
	arch                   image.Arch // of the guest
	tandem, qemu, other    string
	kernel, initrd, native string
	disk                   string // "" for none
	dir                    string // for recordings
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:], os.Stdout); err != nil && !errors.Is(err, pflag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "bench:", err)
		stop()
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, out io.Writer) error {
	switch chosenSet(args) {
	case servers.Set:
		return servers.Run(ctx, args, out)
	case everyday.Set:
		return everyday.Run(ctx, args, out)
	case firmware.Set:
		return firmware.Run(ctx, args, out)
	case paper.Set:
		return paper.Run(ctx, args, out)
	case network.Set:
		return network.Run(ctx, args, out)
	}
	o, err := parse(args)
	if err != nil {
		return err
	}
	chosen, err := choose(&o)
	if err != nil {
		return err
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return fmt.Errorf("no cache directory: %w: set XDG_CACHE_HOME", err)
	}
	cache = filepath.Join(cache, "tandem")
	if err := o.set.prepare(ctx, &o.paths, cache); err != nil {
		return err
	}
	if o.paths.dir, err = os.MkdirTemp(filepath.Join(cache, "bench"), "run-"); err != nil {
		return err
	}
	defer os.RemoveAll(o.paths.dir)
	w := results.New(out, o.set.name)
	if slices.ContainsFunc(chosen, func(e engine) bool { return strings.HasPrefix(e.name, "qemu") }) {
		w.Config("qemu", version(ctx, o.paths.qemu, "--version"))
	}
	w.Config("gcc", version(ctx, hostCompiler.name, "--version"))
	w.Config("guest-gcc", version(ctx, guestCompilers[o.paths.arch].name, "--version"))
	return measure(ctx, o, chosen, w)
}

// chosenSet returns the value of --set, before it is known which other flags there are.
func chosenSet(args []string) string {
	f := pflag.NewFlagSet("bench", pflag.ContinueOnError)
	f.ParseErrorsAllowlist.UnknownFlags = true
	f.BoolP("help", "h", false, "")
	name := f.String("set", "", "")
	_ = f.Parse(args) // the set's own parser reports errors
	return *name
}

func parse(args []string) (options, error) {
	var o options
	f := pflag.NewFlagSet("bench", pflag.ContinueOnError)
	f.SortFlags = false
	chosen := f.String("set", sets[0].name, "what to run: "+strings.Join(setNames(), ", ")+"; or "+strings.Join(otherSets, ", ")+", which have their own --help")
	f.IntVar(&o.rounds, "rounds", 3, "how often each engine runs")
	f.StringSliceVar(&o.only, "only", nil, "rows to measure; default all of the set")
	f.StringSliceVar(&o.engines, "engines", []string{"native", "tandem", "qemu"}, "engines to measure, of "+strings.Join(engineNames(), ","))
	f.DurationVar(&o.timeout, "timeout", 15*time.Minute, "for one run of one engine")
	f.StringVar(&o.paths.tandem, "tandem", "bin/tandem", "the tandem to measure")
	f.StringVar((*string)(&o.paths.arch), "arch", string(image.RISCV64), "the guest's processor: riscv64 or amd64")
	f.StringVar(&o.paths.qemu, "qemu", "", "the QEMU to measure; default qemu-system-riscv64 or qemu-system-x86_64")
	f.StringVar(&o.paths.other, "other", "", "a program for the engine \"other\": it boots KERNEL INITRD APPEND, its arguments, with the console on stdout")
	f.StringVar(&o.paths.kernel, "kernel", "", "Linux Image; default Debian's stock kernel, fetched once")
	if err := f.Parse(args); err != nil {
		return o, err
	}
	if _, err := image.ParseArch(string(o.paths.arch)); err != nil {
		return o, fmt.Errorf("--arch: %w", err)
	}
	o.paths.qemu = cmp.Or(o.paths.qemu, qemus[o.paths.arch].program)
	i := slices.Index(setNames(), *chosen)
	switch {
	case i < 0:
		return o, fmt.Errorf("--set %s: choose from %s", *chosen, strings.Join(append(setNames(), otherSets...), ","))
	case f.NArg() > 0:
		return o, fmt.Errorf("%q is no flag: rows are chosen with --only", f.Arg(0))
	case o.rounds < 1:
		return o, fmt.Errorf("--rounds %d: give at least 1", o.rounds)
	}
	o.set = sets[i]
	for _, name := range o.only {
		if name != bootRow && !slices.Contains(o.set.programs, name) {
			return o, fmt.Errorf("--only %s: no such row: choose from %s,%s", name, bootRow, strings.Join(o.set.programs, ","))
		}
	}
	return o, nil
}

// names are the programs of a run, in the order of the results.
func (o *options) names() []string {
	if len(o.only) == 0 {
		return o.set.programs
	}
	return slices.DeleteFunc(slices.Clone(o.set.programs), func(n string) bool { return !slices.Contains(o.only, n) })
}

// measure runs all rounds. An engine that failed takes no part in later ones,
// and what it measured before stays.
func measure(ctx context.Context, o options, chosen []engine, w *results.Writer) error {
	want, err := oracle(ctx, o, chosen)
	if err != nil {
		return err
	}
	failed := map[string]error{}
	for round := range o.rounds {
		for _, e := range chosen {
			if failed[e.name] != nil || failed[e.needs] != nil {
				continue
			}
			who := fmt.Sprintf("round %d/%d %s", round+1, o.rounds, e.name)
			got, err := o.run(ctx, e, who)
			if want == nil { // native comes first
				if err != nil {
					return fmt.Errorf("%s: %w", who, err) // nothing to compare with
				}
				want = got.sums
			}
			if err == nil {
				err = compare(got, want)
			}
			o.report(w, e.name, got)
			if err != nil {
				failed[e.name] = fmt.Errorf("%s: %w", who, err)
				fmt.Fprintln(os.Stderr, failed[e.name])
			}
			if ctx.Err() != nil {
				return errors.New("interrupted")
			}
		}
	}
	var all []error
	for _, e := range chosen {
		if failed[e.name] != nil {
			all = append(all, failed[e.name])
		}
	}
	return errors.Join(all...)
}

// report prints the times of one run. A native process boots nothing.
func (o *options) report(w *results.Writer, engine string, got *reading) {
	rows := o.names()
	if engine != native && (len(o.only) == 0 || slices.Contains(o.only, bootRow)) {
		rows = append([]string{bootRow}, rows...)
	}
	for _, row := range rows {
		if t, ok := got.times[row]; ok {
			w.Add(row, engine, results.Figures{results.Seconds: t.Seconds()})
		}
	}
}

// oracle runs the programs natively for their checksums, if no column does.
func oracle(ctx context.Context, o options, chosen []engine) (map[string]string, error) {
	if chosen[0].name == native {
		return nil, nil
	}
	got, err := o.run(ctx, engines[0], "checksums")
	if err != nil {
		return nil, fmt.Errorf("native checksums: %w", err)
	}
	return got.sums, nil
}
