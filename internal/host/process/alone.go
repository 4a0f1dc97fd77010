// SPDX-License-Identifier: Apache-2.0

package process

import (
	"cmp"
	"context"
	"errors"
	"os"

	"tandem/internal/core/checkpoint"
	"tandem/internal/core/replica"
	"tandem/internal/core/replica/report"
	"tandem/internal/core/world"
	"tandem/internal/host"
	"tandem/internal/host/agent"
	"tandem/internal/host/confine"
	"tandem/internal/host/ram"
	"tandem/internal/host/site"
	"tandem/internal/host/term"
	"tandem/internal/machine"
)

// Alone is a VM without a backup, on the terminal of this process.
type Alone struct {
	VM
	Engine *Engine
	Record string   // file for the log of this run, or empty
	Writes []string // folders in which files are made once it has ended
	// Variables keeps the UEFI variables; nil if nothing does.
	Variables VariableStore
	// ResetOnCrash resets a guest that has crashed.
	ResetOnCrash bool
	// SetClock has the guest agent set the clock of a guest that is resumed.
	SetClock bool
	// Ended makes what Run returns of the guest's exit code.
	Ended func(code int) error
	// Confine takes from the process what it will not need again.
	Confine func(confine.Needs) error
}

// errOtherKernel ends a recording, which has one machine.
var errOtherKernel = errors.New("the guest was reset into another kernel, and a recording can cover only one")

// ErrLeft says that whoever sat at the terminal has left the VM.
var ErrLeft = errors.New("the user left the console")

// Run runs a machine that was made, or restored, by VM.
func (a *Alone) Run(ctx context.Context, m *machine.Machine, memory *ram.RAM) error {
	if err := a.Engine.Use(m, memory); err != nil {
		return err
	}
	host.LeanHeap()
	a.Engine.returnMemoryLater()
	clock := host.NewClock()
	waker, err := host.NewWaker()
	if err != nil {
		return err
	}
	s := site.New(site.Config{VM: a.Name, Slots: a.Slots, Wake: waker.Wake, Loop: waker})
	devices, err := s.OpenNow(0)
	if err != nil {
		return err
	}
	defer site.Close(devices)
	rec, err := newRecording(a.Record, a.Machine, clock)
	if err != nil {
		return err
	}
	console, err := term.New(os.Stdin, os.Stdout, waker.Wake)
	if err != nil {
		return err
	}
	defer console.Close()
	viewers, socket, stopScreen := offerScreen(m, console, waker.Wake)
	defer stopScreen()
	cfg := replica.DefaultConfig()
	cfg.FT.VM = [16]byte{'r', 'u', 'n'}
	cfg.Console, cfg.ResetOnCrash = a.Console, a.ResetOnCrash
	if m.Config().Checkpoints {
		cfg = cfg.WithCheckpoints(checkpoint.Config{})
	}
	if rec != nil {
		cfg.Sink, rec.tell = rec.append, console.Tell
	}
	cfg.Report = func(e replica.Event) {
		if e.Kind == report.DiskFailed || e.Kind == report.Crashed || e.Kind == report.UnknownMSR || a.Loader != nil && (e.Kind == report.Restarted || e.Kind == report.Trouble) {
			console.Tell("tandem: " + e.Text)
		}
		if e.Kind == report.Restarted && rec != nil {
			_ = rec.check(errOtherKernel)
		}
	}
	saver := startSaver(a.Variables, func(text string) { console.Tell("tandem: " + text) })
	guestAgent := agent.New(waker.Wake, func(_ agent.Kind, text string) { console.Tell("tandem: " + text) })
	defer guestAgent.Close()
	if a.SetClock {
		guestAgent.SetClock()
		cfg.Resumed = true
	}
	r, err := replica.NewPrimary(cfg, replica.World{Clock: clock, Quiet: waker.Quiet, Loaded: waker.Offload().Activate,
		Entropy: host.Entropy{}, Site: s, Terminal: console, Agent: guestAgent, Viewers: viewers, Hardware: a.Engine.Hardware(waker.Wake),
		Starts: a.restarts(s, a.Engine, waker.Wake), KeepVariables: saver.keep}, m, 1, devices)
	if err != nil {
		return err
	}
	needs := s.Needs()
	needs.Also(a.Engine.Needs())
	needs.Also(waker.Needs())
	needs.Write = append(needs.Write, a.Writes...)
	if i, ok := a.bootSlot(); ok {
		needs.Read = append(needs.Read, a.Slots[i].Disk)
		if a.Loader.Keep != "" {
			needs.Write = append(needs.Write, a.Loader.Keep)
		}
	}
	if err := a.Confine(needs); err != nil {
		return err
	}
	ctx, end := beginEnding(ctx, console, waker.Wake)
	defer end.now()
	err = a.Engine.Loop(ctx, clock, waker, rec.during(func() (world.Time, bool) {
		end.turn(r, a.Slots)
		socket.Serve(r)
		defer socket.Settle(r)
		return r.Turn()
	}))
	saver.close(r, true)
	console.Close()
	if err := rec.close(); err != nil {
		return err
	}
	select {
	case <-console.Quit():
		return ErrLeft
	default:
	}
	if err != nil {
		return errors.New("stopped by a signal: the guest was not shut down")
	}
	if err := r.Err(); !errors.Is(err, replica.ErrEnded) {
		return err
	}
	return cmp.Or(a.Ended(r.ExitCode()), console.Err())
}
