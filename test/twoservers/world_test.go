// SPDX-License-Identifier: Apache-2.0

// Package twoservers tests the tie-breaker and fencing on real daemons in simulated machines. Two VMs begin on different
// servers, and a client of each writes at every tick. At all times, at most one copy of a VM serves, and it has every acknowledged write.
package twoservers

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/notify"
	"tandem/internal/cluster/probe"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/control"
	"tandem/test/machines"
)

// homes are the servers on which the VMs start.
var homes = map[string]string{"x": "a", "y": "b"}

// world implements machines.World.
type world struct {
	*machines.Cluster
	t        *testing.T
	clients  map[string]*writer // by VM
	messages []string
	lan      bool   // the servers hear each other on a LAN that no cut affects
	offLAN   string // the server whose port passes nothing, although it has a carrier
	bridged  bool   // the VMs have taps on a LAN with the real rhythms
	echoed   map[*machines.Replica]time.Time
	mayLose  bool // an operator has overruled a tie-breaker that was used
	lost     int  // how often a VM has served without some acknowledged write
	over     atomic.Bool
}

type writer struct {
	acked    uint64
	host     string // that serves it now, if any
	answered time.Time
	gap      time.Duration // the longest wait since the scenario has last looked
	boots    int
}

func (w *world) Tick() {
	for vm, c := range w.clients {
		c.host = ""
		for _, r := range w.Replicas() {
			if r.VM == vm && r.Serves() {
				w.write(c, r)
			}
		}
		c.gap = max(c.gap, time.Since(c.answered))
	}
	for _, r := range w.Replicas() {
		if w.bridged && w.offLAN == "" && w.machine(other(r.Machine.Name)).Runs() && time.Since(w.echoed[r]) >= 2*time.Second {
			w.echoed[r] = time.Now()
		}
	}
}

func (w *world) write(c *writer, r *machines.Replica) {
	if c.host != "" {
		w.Failf("%s serves on both servers", r.VM)
	}
	if r.Guest.Writes < c.acked {
		if w.lost++; !w.mayLose {
			w.Failf("%s serves on %s with %d of %d acknowledged writes", r.VM, r.Machine.Name, r.Guest.Writes, c.acked)
		}
	}
	r.Guest.Writes++
	r.Share()
	c.acked, c.host, c.answered = r.Guest.Writes, r.Machine.Name, time.Now()
}

func (w *world) Boot(r *machines.Replica) { w.clients[r.VM].boots++ }

func (w *world) Ordered(*machines.Replica, control.Command)          {}
func (w *world) Ask(*machines.Machine, probe.Question) probe.Outcome { return probe.Outcome{} }

// HearsLAN has an answer once a second.
func (w *world) HearsLAN(m *machines.Machine) bool {
	return m.Name != w.offLAN && time.Now().Nanosecond() < 250e6
}

func (w *world) Describe(r *machines.Replica, s *control.Status) {
	if partner := w.machine(other(r.Machine.Name)); w.lan && partner.Runs() {
		s.Rehearsal.Taps = []control.TapTests{{Responders: map[string]float64{partner.Name: 0}}}
	} else if at, ever := w.echoed[r]; ever {
		age := time.Since(at).Seconds()
		s.Rehearsal.Taps = []control.TapTests{{Name: r.VM + "0", MTU: 1500, Passed: true, Silent: max(0, age-2), Responders: map[string]float64{partner.Name: age}}}
	}
}

func (w *world) Deliver(_ *machines.Machine, m notify.Message) error {
	w.messages = append(w.messages, m.Title+": "+m.Text)
	return nil
}

func (w *world) Logf(format string, args ...any) {
	if !w.over.Load() {
		fmt.Fprintln(w.t.Output(), time.Now().Format("04:05.0"), fmt.Sprintf(format, args...))
	}
}

func (w *world) Failf(format string, args ...any) {
	if !w.over.Swap(true) {
		w.t.Errorf("BROKEN: "+format, args...)
	}
}

func (w *world) must(err error) {
	if err != nil {
		w.Failf("%v", err)
	}
}

func (w *world) machine(name string) *machines.Machine {
	return w.Machines[slices.IndexFunc(w.Machines, func(m *machines.Machine) bool { return m.Name == name })]
}

// simulate makes a cluster of two servers, and calls test.
func simulate(t *testing.T, test func(*world)) {
	w := &world{t: t, echoed: map[*machines.Replica]time.Time{}}
	machines.Run(t, w, func(c *machines.Cluster) {
		w.Cluster, w.clients = c, map[string]*writer{"x": {}, "y": {}}
		defer w.over.Store(true)
		w.must(errors.Join(c.Add("a", false), c.Add("b", false)))
		test(w)
	})
}

func (w *world) createVMs() {
	image, err := w.Image()
	w.must(err)
	w.must(w.machine("a").Ask(func(ctx context.Context, api *client.Client) (err error) {
		for vm, host := range homes {
			spec := client.Spec{Image: image, CPUs: 1, Memory: 1 << 28, Host: host, Network: "none", Disks: []client.Disk{vmspec.Replicated}}
			if w.bridged {
				spec.Network = "tap:" + vm + "0,bridge=br0"
			}
			err = errors.Join(err, api.Create(ctx, client.CreateRequest{Name: vm, FT: true, Start: true, Spec: spec}))
		}
		return errors.Join(err, api.SetNotificationTarget(ctx, client.NotifyTarget{Name: "operator", Webhook: "https://example.org/"}))
	}))
	w.awaitPairs()
	for _, c := range w.clients {
		c.gap, c.boots = 0, 0
	}
}

// createPlainVM starts the VM z, which has no fault tolerance.
func (w *world) createPlainVM(host string) error {
	image, err := w.Image()
	spec := client.Spec{Image: image, CPUs: 1, Memory: 1 << 28, Host: host, Network: "none", Disks: []client.Disk{vmspec.Replicated}}
	w.clients["z"] = &writer{}
	return errors.Join(err, w.machine(host).Ask(func(ctx context.Context, api *client.Client) error {
		return api.Create(ctx, client.CreateRequest{Name: "z", Start: true, Spec: spec})
	}))
}

func (w *world) info(host, vm string) (i client.VMInfo) {
	_ = w.machine(host).Ask(func(ctx context.Context, api *client.Client) (err error) { // without an answer, it is empty
		i, _, err = api.VMOrCopy(ctx, vm)
		return err
	})
	return i
}

func (w *world) awaitPairs() {
	for vm := range homes {
		for end := time.Now().Add(7 * time.Minute); !w.over.Load(); w.Sleep(2 * time.Second) {
			if i := w.info("a", vm); i.Paired && w.clients[vm].host != "" {
				break
			} else if time.Now().After(end) {
				w.Failf("%s stays %s: %s", vm, i.Status, i.Detail)
			}
		}
	}
	w.Sleep(3 * time.Second)
}
