// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"errors"
	"fmt"
	"slices"

	"tandem/internal/core/ft"
	"tandem/internal/core/replica/report"
	"tandem/internal/machine/event"
)

// What an operator asks of a protected VM (paper §3.3). Each request either begins, or
// returns an error that says why it can't be now and what to do. Those about the VM
// become control entries, so that both copies carry them out at one step; those about
// the pair end it in order, and Operation tells what came of them.

// ErrRefused is wrapped by the errors of requests that the present state forbids.
var ErrRefused = errors.New("not possible now")

func refused(format string, args ...any) error {
	return fmt.Errorf("%w: "+format, append([]any{ErrRefused}, args...)...)
}

// The least share of a CPU that a machine can be given, in thousandths.
const LeastCPUShare = 10

// switchTime is how long a change of roles may keep the guest waiting for its own disk
// I/O (§3.3: "the primary can simply wait for its own") before it is given up.
const switchTime = ft.Second

// Names of operations.
const (
	SwitchOperation = "switch"
	DetachOperation = "detach"
	ResizeOperation = "resize"
	InsertOperation = "attach"      // as commands call it
	EjectOperation  = "disk-detach" // of a replicated disk
)

// Operation is a request that takes a while: the newest one.
type Operation struct {
	Name  string // empty: there was none
	Under bool   // it is under way
	Err   error  // why it was given up

	// Holders names the backups that had done all requests to a replicated disk when they were dismissed for its detach.
	Holders []string

	deadline ft.Time // of a switch: the machine waits until then at most; of others: the disk
	slot     event.DeviceID
	size     uint64         // of a resize: the disk's
	whom     []*ft.Follower // of a switch or a detach
}

// Operation returns how the newest Switch or Detach goes.
func (r *Replica) Operation() Operation { return r.primary().op }

// PowerOff pulls the plug on the VM: both copies end.
func (r *Replica) PowerOff() error {
	p, err := r.operable()
	if err != nil {
		return err
	}
	if _, ended := p.m.Exited(); !ended {
		p.control(event.PowerOff, 0)
	}
	return nil
}

// Shutdown asks the guest to shut down: it presses the power button, and again for a minute.
// What comes of it is the guest's affair; if it powers off, both copies end.
func (r *Replica) Shutdown() error {
	p, err := r.running()
	if err != nil {
		return err
	}
	if p.m.ButtonDriver() == 0 {
		return refused("the guest has no driver for its power button yet (virtio_input, or ACPI's): try again once it has booted, run poweroff at its console, or cut its power with stop --yes")
	}
	p.wake(true)
	p.button = button{}
	p.control(event.PowerButton, 0)
	return nil
}

// Reset presses the reset button.
func (r *Replica) Reset() error {
	p, err := r.running()
	if err != nil {
		return err
	}
	p.wake(true)
	p.control(event.Reset, 0)
	return nil
}

// SetCPUShare bounds what the machine uses of one CPU, in thousandths, on this host and
// on that of any copy that goes on later.
func (r *Replica) SetCPUShare(thousandths int) error {
	if thousandths < LeastCPUShare || thousandths > ft.FullShare {
		return refused("a CPU share of %d: choose from %d to %d thousandths", thousandths, LeastCPUShare, ft.FullShare)
	}
	p, err := r.running()
	if err != nil {
		return err
	}
	p.control(event.CPUShare, uint64(thousandths))
	return nil
}

// SetMemory asks the guest to run in so many bytes of its memory, and to give back the
// rest: its balloon driver does so as far as it can. Memory tells how far that is.
func (r *Replica) SetMemory(bytes uint64) error {
	p, err := r.running()
	if err != nil {
		return err
	}
	ram := p.m.Config().RAM
	if bytes < min(event.LeastMemory, ram) || bytes > ram {
		return refused("memory of %d bytes: choose from %d to %d, the VM's total memory", bytes, min(event.LeastMemory, ram), ram)
	}
	if _, driven := p.m.Given(); !driven {
		return refused("the guest has not loaded virtio_balloon, the driver for its memory balloon: try again once it has booted")
	}
	p.wake(true)
	p.control(event.Balloon, ram-bytes)
	return nil
}

// Memory returns what the guest is to run in, in bytes, and what it does without at present.
func (r *Replica) Memory() (wanted, given uint64) {
	if r.m == nil {
		return 0, 0
	}
	cfg := r.m.Config()
	given, _ = r.m.Given()
	return cfg.RAM - cfg.Balloon, given
}

// CPUShare returns the bound, in thousandths.
func (r *Replica) CPUShare() int { return r.limit }

// Switch changes the roles of a protected pair: the machine stops until its disk I/O is
// done and its outputs have left, then the backup goes on, and this copy halts. If it
// can't, this copy goes on.
func (r *Replica) Switch() error { return r.SwitchTo("") }

// SwitchTo is Switch with the backup that has a name, or without one the oldest that is protected. The other
// backups follow the new primary.
func (r *Replica) SwitchTo(name string) error {
	p, err := r.protected()
	if err != nil {
		return err
	}
	whom, err := p.choose(name)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(whom, func(f *ft.Follower) bool { return f.State() == ft.Protected })
	if i < 0 {
		return refused("that backup can't take over (%v): wait until its state is Protected", whom[0].State())
	}
	p.op = Operation{Name: SwitchOperation, Under: true, deadline: p.now + switchTime, whom: whom[i : i+1]}
	p.report(Event{Kind: report.Operated, Text: "handing over to the backup: the guest is paused until its disk I/O has finished"})
	return nil
}

// Detach ends all backups: they halt, and this copy goes on alone.
func (r *Replica) Detach() error { return r.DetachBackup("") }

// DetachBackup ends the backup or passive follower that has a name, or without one all backups.
func (r *Replica) DetachBackup(name string) error {
	p, err := r.running()
	if err != nil {
		return err
	}
	whom, err := p.choose(name)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(whom, func(f *ft.Follower) bool { return f.State() != ft.Claiming }) {
		return refused("there is no backup to detach (%v)", p.ft.State())
	}
	p.op = Operation{Name: DetachOperation, Under: true, whom: whom}
	for _, f := range whom {
		_ = f.Detach(p.now, "the operator asked for it") // an error: it is being dropped already
		p.act()
	}
	p.pollDetach()
	return nil
}

// TestFailover reports whether this copy may be killed so that the backup goes on. Who
// asks does the killing, at once.
func (r *Replica) TestFailover() error {
	_, err := r.protected()
	return err
}

// primary returns what this copy has as the VM's primary, which is nothing on a backup.
func (r *Replica) primary() *primary {
	if p, ok := r.role.(*primary); ok {
		return p
	}
	return newPrimary(r, nil)
}

// operable returns the primary, or says why nothing can be asked of this copy now.
func (r *Replica) operable() (*primary, error) {
	r.now = r.clock()
	p, ok := r.role.(*primary)
	if ok {
		p.media.expire()
	}
	switch {
	case r.done != nil:
		return nil, refused("this copy has ended: %w", r.done)
	case !ok:
		return nil, refused("this copy is a backup: ask the VM's primary")
	case p.op.Under:
		return nil, refused("%s is in progress: when it has finished, try again on the copy that is then the primary", p.op.Name)
	}
	return p, nil
}

// running is operable while the VM has not ended.
func (r *Replica) running() (*primary, error) {
	p, err := r.operable()
	if err == nil {
		if _, ended := r.m.Exited(); ended {
			return nil, refused("the VM has ended")
		}
	}
	return p, err
}

// protected is running while there is a backup that may go on.
func (r *Replica) protected() (*primary, error) {
	p, err := r.running()
	if err != nil {
		return nil, err
	}
	switch s := p.ft.State(); s {
	case ft.Protected:
		return p, nil
	case ft.Solo:
		return nil, refused("the VM has no backup (%v): attach one and wait until the state is Protected", s)
	default:
		return nil, refused("the VM is not protected (%v): wait until the state is Protected", s)
	}
}

// control writes an operation into the log.
func (r *leader) control(op event.ControlOp, arg uint64) {
	r.record(event.Control{Op: op, Arg: arg})
	r.act()
}

// heed sees a control entry on either side, when it was applied.
func (r *Replica) heed(c event.Control) {
	switch c.Op {
	case event.CPUShare:
		r.limit = int(min(max(c.Arg, LeastCPUShare), ft.FullShare))
		r.report(Event{Kind: report.Operated, Text: fmt.Sprintf("the machine may use %d thousandths of a CPU", r.limit)})
	case event.Reset:
		if c.Arg == 0 { // the event of a crash has announced that reset
			r.report(Event{Kind: report.Operated, Text: "the reset button was pressed"})
		}
	case event.PowerOff:
		r.report(Event{Kind: report.Operated, Text: "the VM was forced off"})
	case event.Resize:
		slot, size := event.Resized(c.Arg)
		r.report(Event{Kind: report.Operated, Text: fmt.Sprintf("the disk in slot %d has %d bytes now", slot, size)})
	case event.Cable:
		r.report(Event{Kind: report.Operated, Text: fmt.Sprintf("the link of the network card in slot %d was set %s", c.Arg>>1, [...]string{"down", "up"}[c.Arg&1])})
	case event.Balloon:
		r.report(Event{Kind: report.Operated, Text: fmt.Sprintf("the guest is asked to give up %d bytes of its memory", c.Arg)})
	case event.PowerButton:
		if r.button.pressed(r.now, r.m.ButtonDriver()) {
			r.report(Event{Kind: report.Operated, Text: "the power button was pressed"})
		}
	}
}

// share is what the machine may use of a CPU, in thousandths.
func (r *Replica) share() int { return max(r.side.Share()*r.allowance()/ft.FullShare, 1) }

// quiescing reports that the machine must not run, for the roles are to change: what is
// outstanding comes to its end.
func (r *leader) quiescing() bool { return r.op.Under && r.op.Name == SwitchOperation }

// handOver changes the roles once the machine's own I/O is done (§3.3), what it said has
// left, and the backups have done its flushes and have nearly no log left to execute.
func (r *leader) handOver() {
	if !r.quiescing() || r.ft.Leaving() {
		return
	}
	to := r.op.whom[0]
	switch s := to.Status(); {
	case s.State != ft.Protected:
		r.endOperation(fmt.Errorf("the backup can't take over any more (%v)", s.State))
	case r.ft.Steady() && r.ft.Status().Deferred == 0 && len(r.held) == 0 && s.Lag < r.cfg.FT.LagCut && len(r.m.PendingDisk()) == 0:
		if err := to.HandOver(r.now); err != nil {
			r.endOperation(err)
		}
		r.act()
	case r.now >= r.op.deadline:
		r.endOperation(fmt.Errorf("not ready within %d ms (%d disk requests outstanding, %d outputs held, a lag of %d ms): the guest continues on this host",
			switchTime/ft.Millisecond, len(r.m.PendingDisk()), len(r.held), s.Lag/ft.Millisecond))
	}
}

// conclude ends an operation that a change of state has decided.
func (r *leader) conclude(c ft.Changed) {
	switch {
	case !r.op.Under:
	case (r.op.Name == ResizeOperation || r.op.Name == InsertOperation || r.op.Name == EjectOperation) && c.To != ft.Halted && c.To != ft.Off: // with or without a backup
	case r.op.Name == DetachOperation && (c.To == ft.Solo || c.To == ft.Off):
		r.endOperation(nil)
	case r.op.Name == SwitchOperation && c.To == ft.Halted && r.ft.Leaving():
		r.endOperation(nil)
	case c.To == ft.Halted, c.To == ft.Off:
		r.endOperation(errors.New(c.Why))
	case c.To == ft.Solo, c.To == ft.Claiming && r.quiescing() && !r.ft.Leaving():
		r.endOperation(fmt.Errorf("the backup did not take over (%s): this copy continues", c.Why))
	}
}

func (r *leader) endOperation(err error) {
	r.op.Under, r.op.Err = false, err
	text := r.op.Name + ": done"
	if err != nil {
		text = fmt.Sprintf("%s: aborted: %v", r.op.Name, err)
	}
	r.report(Event{Kind: report.Operated, Text: text})
}
