// SPDX-License-Identifier: Apache-2.0

// Package paper rebuilds the table of the VMware FT paper (§4.1, Table 1) for tandem:
// what a backup costs the speed of a guest's work, and how
// much log that work makes.
//
//	alone           VM, and a second one beside it that is as busy
//	reads=log       VM with a backup, the data of disk reads in the log
//	reads=backup    VM with a backup that reads the shared disk itself (§4.2)
//
// The VMs of all modes are booted once and wait; in each round they do the same work one
// after another, in turns of some seconds, since the speed of a machine that is shared with
// others changes by a fifth within a minute. So a pair's speed is also given as a ratio
// to that of the same round without a backup. A VM that is alone runs beside a second one, so that primary and
// backup, which share the processors here, are not compared with a VM that has them for
// itself: contention is not the price of fault tolerance. Each copy keeps to a processor of
// its own, as on a host of its own, and so do these two VMs. The processors of a shared machine
// falter, each at other times, and a pair gets on no faster than the slower of them. So the two
// copies of a pair, and the two VMs, change processors every --exchange: as on hosts that are
// equally fast. All loads run in the guest, and the host's clock times them: from the moment
// the load says that it begins until it says that it has ended, or in turns of a second if it
// has no end.
package paper

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"tandem/internal/base/child"
	"tandem/internal/cli/stage"
	"tandem/internal/host/control"
	"tandem/internal/image"
	"tandem/test/bench/pin"
	"tandem/test/bench/results"
)

type options struct {
	tandem   string
	against  string
	programs string
	arch     image.Arch
	rounds   int
	seconds  int
	settle   time.Duration
	maxLag   time.Duration
	memory   string
	modes    []string
	loads    []string
	keep     string
	beside   bool
	exchange time.Duration
}

// Set is the name of this benchmark.
const Set = "paper"

func (o *options) parse(args []string) error {
	f := pflag.NewFlagSet("bench --set "+Set, pflag.ContinueOnError)
	f.String("set", Set, "what to run")
	f.StringVar(&o.tandem, "tandem", "bin/tandem", "the tandem to measure")
	f.StringVar(&o.against, "against", "", "another tandem, whose pair does the same in the same rounds, with reads=log")
	f.StringVar(&o.programs, "programs", "test/bench/programs", "folder of the benchmark programs, which the guest compiles")
	f.StringVar((*string)(&o.arch), "arch", string(image.RISCV64), "the guests' processor: riscv64 or amd64")
	f.IntVar(&o.rounds, "rounds", 9, "how often each row is measured")
	f.IntVar(&o.seconds, "seconds", 15, "of each load, in each mode and round")
	f.DurationVar(&o.settle, "settle", 10*time.Second, "what the guests get after their boot, before anything is measured")
	f.DurationVar(&o.maxLag, "max-lag", defaultLag, "how far a backup may be behind")
	f.StringVar(&o.memory, "memory", "384M", "of each guest: less than its database needs, so that there are disk reads")
	f.StringSliceVar(&o.modes, "modes", modes, "modes to run; without alone there are no ratios")
	f.StringSliceVar(&o.loads, "loads", names(), "loads to run")
	f.StringVar(&o.keep, "keep", "", "folder for what all processes wrote")
	f.BoolVar(&o.beside, "beside", true, "let the VM that is alone run beside a second one")
	f.DurationVar(&o.exchange, "exchange", 50*time.Millisecond, "how long a copy keeps to a processor before it has the other's; 0 for always")
	if err := f.Parse(args); err != nil {
		return err
	}
	for _, c := range []struct {
		flag      string
		given, of []string
	}{{"modes", o.modes, modes}, {"loads", o.loads, names()}} {
		for _, v := range c.given {
			if !slices.Contains(c.of, v) {
				return fmt.Errorf("--%s %s: choose from %s", c.flag, v, strings.Join(c.of, ", "))
			}
		}
	}
	if !slices.ContainsFunc(o.modes, func(mode string) bool { return len(o.loadsIn(mode)) > 0 }) {
		return fmt.Errorf("--loads %s is not measured with --modes %s: leave one of them out", strings.Join(o.loads, ","), strings.Join(o.modes, ","))
	}
	if o.against != "" {
		o.modes = append(o.modes, against)
	}
	if _, err := image.ParseArch(string(o.arch)); err != nil {
		return fmt.Errorf("--arch: %w", err)
	}
	if o.rounds < 1 || o.seconds < 1 {
		return errors.New("--rounds and --seconds must be at least 1")
	}
	if _, err := exec.LookPath(o.tandem); err != nil {
		return fmt.Errorf("%w: make build", err)
	}
	return nil
}

// loadsIn are the loads to run that a mode has.
func (o *options) loadsIn(mode string) (all []load) {
	for _, l := range loads {
		if slices.Contains(o.loads, l.name) && l.in(mode) {
			all = append(all, l)
		}
	}
	return all
}

// Run measures, and prints the results.
func Run(ctx context.Context, args []string, out io.Writer) error {
	var o options
	if err := o.parse(args); err != nil {
		return err
	}
	recipe, err := guest(o.programs)
	if err != nil {
		return err
	}
	recipe.Arch = o.arch
	g, err := recipe.Make(ctx, o.tandem, image.NewProgress(os.Stderr))
	if err != nil {
		return err
	}
	all, err := o.measure(ctx, g)
	if err != nil {
		return err
	}
	report(results.New(out, Set), all)
	return nil
}

// report prints the readings. Each pair's speed is compared with that of the unprotected VMs in the same round.
func report(w *results.Writer, all []reading) {
	for _, r := range all {
		figures := results.Figures{"primary-cores": r.Primary}
		if r.Speed > 0 {
			figures["pieces/s"] = r.each()
		}
		if r.Mode != alone {
			figures["backup-cores"], figures["log-bit/s"], figures["wire-bit/s"] = r.Backup, r.Log, r.Wire
			i := slices.IndexFunc(all, func(a reading) bool { return a.Mode == alone && a.Load == r.Load && a.Round == r.Round })
			if i >= 0 {
				figures["of-alone"] = r.each() / all[i].each()
			}
		}
		w.Add(r.Load, r.Mode, figures)
	}
}

// Modes of a run.
const (
	alone       = "alone"
	readsLog    = "reads=log"
	readsBackup = "reads=backup"
	against     = "against" // another binary's pair
)

var modes = []string{alone, readsLog, readsBackup}

// reading is one load in one mode, once. Rates are per second of the host's clock.
type reading struct {
	Round   int
	Load    string
	Mode    string
	Speed   float64 // pieces of work in a second
	Beside  float64 // of the VM beside the one that is alone
	Log     float64 // entries and the messages they travel in, a second
	Wire    float64 // of the channel's TCP connection: with TLS, without TCP's headers
	Primary float64 // of one CPU
	Backup  float64
	Lag     float64 // execution lag at the end
	Waited  float64 // that the primary waited for its backup, or was slowed for it
}

// each is the speed of a VM, on average if there are two.
func (r reading) each() float64 {
	if r.Beside == 0 {
		return r.Speed
	}
	return (r.Speed + r.Beside) / 2
}

// defaultLag is tandem's own --max-lag.
const defaultLag = 100 * time.Millisecond

// second is the VM that is busy beside the one that is alone. The others are called by
// their modes.
const second = "beside"

// measure boots the VMs of all modes and goes through the loads.
func (o *options) measure(ctx context.Context, g *stage.Guest) (all []reading, err error) {
	so := stage.Options{Tandem: o.tandem, Guest: g, Memory: o.memory, VMs: []string{second}, Timeout: 2 * time.Second, Reads: map[string]string{}}
	if o.maxLag != defaultLag { // which a program to compare with may not know
		so.MaxLag = o.maxLag
	}
	for _, mode := range o.modes {
		vm := nameOf(mode)
		so.VMs = append(so.VMs, vm)
		_, so.Reads[vm], _ = strings.Cut(mode, "reads=")
	}
	s, err := stage.New(ctx, so)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	defer func() {
		if err != nil {
			err = fmt.Errorf("%w%s", err, s.Diagnostics())
		}
		if o.keep != "" {
			s.Keep(o.keep, "ft")
		}
	}()
	var worlds []*world
	for _, mode := range o.modes {
		if len(o.loadsIn(mode)) == 0 {
			continue
		}
		w := &world{o: o, mode: mode}
		if err := w.start(ctx, s); err != nil {
			return nil, fmt.Errorf("%s: %w", mode, err)
		}
		worlds = append(worlds, w)
	}
	if err := sleep(ctx, o.settle); err != nil {
		return nil, err
	}
	for _, l := range loads {
		if !slices.Contains(o.loads, l.name) {
			continue
		}
		got, err := o.rows(ctx, l, worlds)
		if err != nil {
			return nil, fmt.Errorf("%s, %w", l.name, err)
		}
		all = append(all, got...)
	}
	return all, nil
}

// rows are the readings of one load: in each round the modes take turns, and every other
// round goes the other way.
func (o *options) rows(ctx context.Context, l load, worlds []*world) (all []reading, err error) {
	worlds = slices.DeleteFunc(slices.Clone(worlds), func(w *world) bool { return !l.in(w.mode) })
	for _, w := range worlds {
		if err := w.run(ctx, l.warm); err != nil {
			return nil, fmt.Errorf("%s: %w", w.mode, err)
		}
	}
	if l.piece != "" {
		return o.turns(ctx, l, worlds)
	}
	for round := range o.rounds {
		for _, w := range worlds {
			r, err := w.load(ctx, l)
			if err != nil {
				return nil, fmt.Errorf("%s, round %d: %w", w.mode, round+1, err)
			}
			if err := w.run(ctx, l.tidy); err != nil {
				return nil, fmt.Errorf("%s, round %d: %w", w.mode, round+1, err)
			}
			fmt.Fprintf(os.Stderr, "%s, %s, %d of %d: %.3f/s, log %.3f Mbit/s, wire %.3f Mbit/s, CPU %.2f and %.2f, lag %.1f ms, waited %.2f s\n",
				l.name, w.mode, round+1, o.rounds, r.each(), r.Log/1e6, r.Wire/1e6, r.Primary, r.Backup, r.Lag*1e3, r.Waited)
			r.Round = round + 1
			all = append(all, r)
		}
		slices.Reverse(worlds)
	}
	for _, w := range worlds {
		if err := w.run(ctx, l.after); err != nil {
			return nil, fmt.Errorf("%s: %w", w.mode, err)
		}
	}
	return all, nil
}

// world is what one mode runs in.
type world struct {
	o               *options
	mode            string
	primary, backup *stage.Copy
	second          *stage.Copy  // the VM that is busy beside the one that is alone
	shell, beside   *stage.Shell // of the first VM, and of the second if there is one
	workers         []*worker    // at an endless load
}

// nameOf is that of a mode's VM: reads=log has the VM log.
func nameOf(mode string) string { return strings.TrimPrefix(mode, "reads=") }

func (w *world) start(ctx context.Context, s *stage.Stage) (err error) {
	vm := nameOf(w.mode)
	s.Tandem = w.o.tandem
	if w.mode == against {
		s.Tandem = w.o.against
	}
	err = pin.OnCPU(0, func() (err error) {
		w.primary, err = s.Primary(vm)
		return err
	})
	if err != nil {
		return err
	}
	err = pin.OnCPU(1, func() (err error) {
		switch {
		case w.mode != alone:
			w.backup, err = s.Backup(w.primary)
		case w.o.beside:
			w.second, err = s.Primary(second)
		}
		return err
	})
	if err != nil {
		return err
	}
	if w.shell, err = ready(ctx, s, vm); err != nil {
		return err
	}
	if w.mode == alone && w.o.beside {
		if w.beside, err = ready(ctx, s, second); err != nil {
			return err
		}
	}
	if w.backup != nil {
		return child.Until(ctx, 2*time.Minute, "protected", w.primary.Protected)
	}
	return nil
}

// ready returns a shell of a guest whose database answers.
func ready(ctx context.Context, s *stage.Stage, vm string) (*stage.Shell, error) {
	sh, err := s.Shell(ctx, vm)
	if err != nil {
		return nil, err
	}
	_, err = sh.Run(ctx, untilPostgres)
	return sh, err
}

// sample is what is counted, at one moment.
type sample struct {
	at              time.Time
	step            uint64
	log, wire       uint64
	primary, backup time.Duration
	lag, waited     float64
}

// sample is that of the pair, or of a VM that is alone.
func (w *world) sample(vm *stage.Copy) (s sample, err error) {
	st, err := vm.Status()
	if err != nil {
		return s, err
	}
	s = sample{at: time.Now(), step: st.Step, log: st.LogSentBytes, primary: vm.CPUTime(), lag: st.LagSeconds, waited: st.WaitTime + st.Slowed}
	if w.backup != nil {
		if st.State != control.Protected {
			return s, fmt.Errorf("the VM is not protected any more: %s", st.State)
		}
		s.backup = w.backup.CPUTime()
		s.wire, err = vm.ChannelBytes()
	}
	return s, err
}

// between is a reading of all but the load and its speed.
func (w *world) between(a, b sample) reading {
	s := b.at.Sub(a.at).Seconds()
	return reading{Mode: w.mode, Lag: b.lag, Waited: b.waited - a.waited, Log: float64(b.log-a.log) * 8 / s, Wire: float64(b.wire-a.wire) * 8 / s,
		Primary: (b.primary - a.primary).Seconds() / s, Backup: (b.backup - a.backup).Seconds() / s}
}

// run runs a script in all guests, if there is one.
func (w *world) run(ctx context.Context, script string) error {
	for _, sh := range []*stage.Shell{w.shell, w.beside} {
		if sh == nil || script == "" {
			continue
		}
		if out, err := sh.Run(ctx, script); err != nil {
			return fmt.Errorf("%w:\n%s", err, out)
		}
	}
	return nil
}

// load runs one load, on the second VM too.
func (w *world) load(ctx context.Context, l load) (r reading, err error) {
	if l.script != "" {
		end := w.exchange(ctx)
		defer func() { err = errors.Join(err, end()) }()
	}
	if w.beside != nil {
		other := make(chan error, 1)
		var beside float64
		go func() {
			work, took, err := l.run(ctx, w.beside, w.o.seconds)
			beside = work / took.Seconds()
			other <- err
		}()
		defer func() {
			err = errors.Join(err, <-other)
			r.Beside = beside
		}()
	}
	before, err := w.sample(w.primary) // now, while nothing is on its way
	if err != nil {
		return r, err
	}
	work, took, err := l.run(ctx, w.shell, w.o.seconds)
	if err != nil {
		return r, err
	}
	after, err := w.sample(w.primary)
	if err != nil {
		return r, err
	}
	r = w.between(before, after)
	r.Load, r.Speed = l.name, work/took.Seconds()
	return r, nil
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}
