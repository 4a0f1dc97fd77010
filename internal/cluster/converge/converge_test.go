// SPDX-License-Identifier: Apache-2.0

package converge

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"

	"tandem/client"
)

// world is a VM with one drive: its record, its copies, and the daemons that work on its changes. Each action is one
// step of one of them, and any can follow any other.
type world struct {
	*rand.Rand
	next func(Report) Step
	ends func(w *world, d *daemon) bool // whether a daemon may end the change that it has looked at

	vm       client.VM
	claim    int // which primary there is, or was
	on, runs bool
	drive    client.Disk  // of the primary
	backup   *client.Disk // what a backup would have after a failover
	orders   []order      // that the primary has not read yet
	begun    *order
	daemons  []*daemon
	requests int
}

// order is a request to the primary. Its answer goes nowhere if its daemon has died.
type order struct {
	client.HardwareChange
	from *daemon
}

// daemon looks at the world in several steps, as a real one does.
type daemon struct {
	claim   int // of the primary on its host
	phase   int
	seen    client.VM
	report  Report
	refused string // the ID of a change
	waits   bool
}

func wanted(c client.HardwareChange) client.Disk {
	if c.Kind == client.ChangeAttach {
		return c.Disk
	}
	return client.EmptyDrive
}

func (w *world) request() {
	if _, pending := w.vm.PendingChange(); pending {
		return // it waits for its turn
	}
	w.requests++
	c := client.HardwareChange{ID: strconv.Itoa(w.requests), Kind: client.ChangeDetach, Disk: w.vm.Spec.Disks[0]}
	if c.Disk.IsEmpty() {
		c.Kind, c.Disk = client.ChangeAttach, client.Disk("disk"+c.ID)
	}
	w.vm.Revision++
	w.vm.PutChange(c)
}

// serve lets the primary read an order, or finish the one that it has begun.
func (w *world) serve(mayRefuse bool) {
	answer := func(o order, ok bool) {
		if o.from.waits = false; !ok {
			o.from.refused = o.ID
		}
	}
	switch {
	case w.begun != nil && (len(w.orders) == 0 || w.IntN(2) == 0):
		ok := !mayRefuse || w.IntN(4) > 0
		if ok {
			w.drive = wanted(w.begun.HardwareChange)
		}
		answer(*w.begun, ok)
		w.begun = nil
	case len(w.orders) > 0:
		o := w.orders[0]
		if w.orders = w.orders[1:]; w.begun != nil || w.drive.IsEmpty() != (o.Kind == client.ChangeAttach) {
			answer(o, false)
		} else {
			w.begun = &o
		}
	}
}

// work is one step of a daemon. The primary tells its status at once, but what it has only after the orders that came before.
func (w *world) work(d *daemon) {
	if d.waits {
		return
	}
	c, pending := d.seen.PendingChange()
	ours := d.claim == w.claim
	switch d.phase {
	case 0:
		d.seen, d.report = w.vm, Report{}
		if _, pending := w.vm.PendingChange(); !pending || !ours {
			return
		}
		if w.runs {
			d.report.Run = Running
		} else if !w.on {
			d.report.Run = Off
		}
	case 1, 2:
		if d.report.Run == Running && (!ours || !w.runs) {
			d.report.Run = Unsettled
		} else if d.phase == 2 && len(w.orders) > 0 {
			return
		} else if d.phase == 1 {
			d.report.Busy, d.report.Refused = w.begun != nil, d.refused == c.ID
		} else {
			d.report.Has = w.drive == wanted(c)
			d.report.Logged = w.backup == nil || *w.backup == w.drive
		}
	default:
		if pending {
			w.act(d, c)
		}
	}
	d.phase = (d.phase + 1) % 4
}

func (w *world) act(d *daemon, c client.HardwareChange) {
	switch step := w.next(d.report); {
	case step == Order && d.claim == w.claim && w.runs:
		w.orders, d.waits = append(w.orders, order{c, d}), true
	case step == Wait, step == Order, !w.ends(w, d):
	case step == Undo:
		c.Error = "refused"
		w.vm.Revision++
		w.vm.PutChange(c)
	default:
		c.Done, w.vm.Spec.Disks = true, []client.Disk{wanted(c)}
		w.vm.Revision++
		w.vm.PutChange(c)
	}
}

// lose ends the primary. Its daemon may live on, and not know that yet.
func (w *world) lose() {
	w.runs, w.orders, w.begun = false, nil, nil
	for _, d := range w.daemons {
		d.waits = false
	}
}

func (w *world) goLive(drive client.Disk) {
	w.claim++
	w.runs, w.drive, w.backup = true, drive, nil
	w.daemons = []*daemon{w.daemons[len(w.daemons)-1], {claim: w.claim}}
}

func (w *world) step(faults bool) {
	switch n := w.IntN(40); {
	case n < 20:
		w.work(w.daemons[w.IntN(len(w.daemons))])
	case n < 26:
		w.serve(faults)
	case n < 28 && w.runs:
		w.backup = new(w.drive) // it acknowledges the log, or is cloned
	case n == 28 && w.on && !w.runs:
		w.goLive(w.vm.Spec.Disks[0])
	case !faults:
	case n < 34:
		w.request()
	case n < 36:
		w.daemons[len(w.daemons)-1] = &daemon{claim: w.claim}
	case n == 36 && w.runs && w.backup != nil:
		w.lose()
		w.goLive(*w.backup)
	case n == 37 && w.IntN(3) == 0: // all copies are lost
		w.lose()
	case n == 38 && w.IntN(3) == 0:
		w.vm.Revision++
		if w.on = !w.on; !w.on {
			w.lose()
		}
	}
}

// simulate returns the first rule that is broken, and counts the changes that were made and given up.
func simulate(seed uint64, next func(Report) Step, ends func(*world, *daemon) bool, outcomes map[bool]int) error {
	w := &world{Rand: rand.New(rand.NewPCG(seed, 0)), next: next, ends: ends, on: true, daemons: []*daemon{{}}}
	w.vm.Spec.Disks = []client.Disk{client.EmptyDrive}
	for n := range 3000 {
		w.step(n < 2000)
		_, pending := w.vm.PendingChange()
		switch {
		case !w.runs:
		case !w.drive.IsEmpty() && !w.vm.Keeps(string(w.drive)):
			return fmt.Errorf("step %d: the guest has %s, which belongs to nobody", n, w.drive)
		case !pending && w.drive != w.vm.Spec.Disks[0]:
			return fmt.Errorf("step %d: the guest has %s, and its definition %s", n, w.drive, w.vm.Spec.Disks[0])
		}
	}
	if c, pending := w.vm.PendingChange(); pending {
		return fmt.Errorf("%v never ends", c)
	}
	for _, c := range w.vm.HardwareChanges {
		outcomes[c.Done]++
	}
	return nil
}

func unchanged(w *world, d *daemon) bool {
	return d.seen.Revision == w.vm.Revision && d.claim == w.claim
}

// With crashes of the daemon, failovers, stops and further requests at every step, the definition and the guest end up
// equal, and a disk that the guest has always belongs to the VM.
func TestConvergence(t *testing.T) {
	outcomes := map[bool]int{}
	for seed := range uint64(1000) {
		if err := simulate(seed, Next, unchanged, outcomes); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
	if outcomes[true] == 0 || outcomes[false] == 0 {
		t.Errorf("%d changes were made, and %d given up", outcomes[true], outcomes[false])
	}
}

// Each rule is needed: without it, the simulator finds a fault.
func TestPlantedBugs(t *testing.T) {
	with := func(change func(*Report)) func(Report) Step {
		return func(r Report) Step { change(&r); return Next(r) }
	}
	for name, bug := range map[string]struct {
		next func(Report) Step
		ends func(*world, *daemon) bool
	}{
		"an operation is not waited for": {with(func(r *Report) { r.Busy = false }), unchanged},
		"the backup is not waited for":   {with(func(r *Report) { r.Logged = true }), unchanged},
		"a refusal is believed":          {with(func(r *Report) { r.Has = r.Has && !r.Refused }), unchanged},
		"the claim is not compared":      {Next, func(w *world, d *daemon) bool { return d.seen.Revision == w.vm.Revision }},
	} {
		var err error
		for seed := uint64(0); seed < 1000 && err == nil; seed++ {
			err = simulate(seed, bug.next, bug.ends, map[bool]int{})
		}
		if err == nil {
			t.Errorf("nothing goes wrong if %s", name)
		}
	}
}
