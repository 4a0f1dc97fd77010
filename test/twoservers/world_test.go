// SPDX-License-Identifier: Apache-2.0

// Package twoservers tests the tie-breaker and fencing on real daemons in simulated machines. Two VMs begin on different
// servers, and a client of each writes at every tick. At all times, at most one copy of a VM serves, and it has every acknowledged write.
package twoservers

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/notify"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
	"tandem/internal/host/nic"
	"tandem/internal/host/volume"
	"tandem/test/machines"
	"tandem/test/matrix"
)

// homes are the servers on which the VMs start.
var homes = map[string]string{"x": "a", "y": "b"}

// world implements machines.World.
type world struct {
	*machines.Cluster
	machines.PlainLAN
	t        *testing.T
	setup    matrix.Setup
	clients  map[string]*writer // by VM
	messages []string
	forecast []client.Forecast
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
	w.SendTestFrames(w.Cluster)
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

func (w *world) Ordered(*machines.Replica, control.Command) {}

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

// plain is the setup of the scenarios that are about no particular card or disk.
var plain = matrix.Setup{Card: nic.KindNone, Disk: volume.KindReplicated, Shape: registry.Pair, Backups: 1}

// simulate makes a cluster without VMs, and calls test.
func simulate(t *testing.T, s matrix.Setup, test func(*world)) {
	w := &world{t: t, setup: s}
	machines.Run(t, w, func(c *machines.Cluster) {
		w.Cluster, w.clients = c, map[string]*writer{"x": {}, "y": {}}
		defer w.over.Store(true)
		w.must(c.Build(s.Shape))
		test(w)
	})
}

func (w *world) createVMs() {
	x, y := w.NewVM("x", homes["x"], w.setup), w.NewVM("y", homes["y"], w.setup)
	w.must(w.Machine("a").Ask(func(ctx context.Context, api *client.Client) error {
		return errors.Join(api.Create(ctx, x), api.Create(ctx, y),
			api.SetNotificationTarget(ctx, client.NotifyTarget{Name: "operator", Webhook: "https://example.org/"}))
	}))
	w.awaitPairs()
	for _, c := range w.clients {
		c.gap, c.boots = 0, 0
	}
}

// createPlainVM starts the VM z, which has no fault tolerance.
func (w *world) createPlainVM(host string) error {
	q := w.NewVM("z", host, matrix.Setup{Card: nic.KindNone, Disk: volume.KindReplicated})
	w.clients["z"] = &writer{}
	return w.Machine(host).Ask(func(ctx context.Context, api *client.Client) error { return api.Create(ctx, q) })
}

func (w *world) info(host, vm string) (i client.VMInfo) {
	_ = w.Machine(host).Ask(func(ctx context.Context, api *client.Client) (err error) { // without an answer, it is empty
		i, _, err = api.VMOrCopy(ctx, vm)
		return err
	})
	return i
}

func (w *world) awaitPairs() {
	for vm := range homes {
		for end := time.Now().Add(7 * time.Minute); !w.over.Load(); w.Sleep(2 * time.Second) {
			if i := w.info("a", vm); (i.Paired || w.setup.Backups == 0) && w.clients[vm].host != "" {
				break
			} else if time.Now().After(end) {
				w.Failf("%s stays %s: %s", vm, i.Status, i.Detail)
			}
		}
	}
	w.Sleep(3 * time.Second)
}
