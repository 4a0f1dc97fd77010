// SPDX-License-Identifier: Apache-2.0

package hardware

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"tandem/client"
	"tandem/internal/base/release"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/converge"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/etcd/etcdtest"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/control"
	"tandem/internal/host/volume"
)

// world is a VM with one drive, whose changes the real Changers of two hosts make on a fake clock. Each request to the
// primary takes a random time, in which anything may happen.
type world struct {
	t      *testing.T
	server *etcdtest.Server
	next   func(converge.Report) converge.Step
	stop   map[string]func() // the daemon of a host

	mu      sync.Mutex
	random  *rand.Rand
	primary *primary // nil while the VM is off
}

type primary struct {
	host, token   string
	drive, backup string // the disk that it has, and the one that a failover would leave
	last, acked   uint64
	busy          bool
}

var errGone = errors.New("the primary does not answer")

// door is one daemon's way to the primary.
type door struct {
	Primaries
	*world
	host string
	ctx  context.Context
}

// pause lets others act. w.mu is held.
func (w *world) pause(most time.Duration) {
	d := time.Duration(w.random.Int64N(int64(most)))
	w.mu.Unlock()
	time.Sleep(d)
	w.mu.Lock()
}

func (d door) ask(do func(*primary) error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := d.primary
	defer d.pause(100 * time.Millisecond)
	if p == nil || p.host != d.host || d.ctx.Err() != nil {
		return errGone
	}
	return do(p)
}

func (d door) StatusHere(_, token string) (s control.Status, err error) {
	err = d.ask(func(p *primary) error {
		if p.token != token {
			return errGone
		}
		if s = (control.Status{State: control.Protected, Last: p.last, Acknowledged: p.acked}); p.busy {
			s.Operation = "detach"
		}
		return nil
	})
	return s, err
}

func (d door) Send(_ context.Context, vm string, o control.Order) (*etcd.Client, uint64, error) {
	return nil, 0, d.OrderHere(vm, o)
}

func (door) LendCertificates(context.Context, *registry.Snapshot, string, volume.Disk) error {
	return nil
}

func (d door) OrderHere(_ string, o control.Order) error {
	refused := api.Failf(http.StatusConflict, "refused")
	return d.ask(func(p *primary) error {
		attach, attaches := o.(control.AttachDisk)
		switch check, checks := o.(control.CheckDrive); {
		case checks && check.Disk == p.drive:
			return nil
		case checks, p.busy, attaches != (p.drive == ""), d.random.IntN(5) == 0:
			return refused
		}
		p.busy = true
		d.pause(2 * time.Second)
		if p.busy, p.drive, p.last = false, attach.Disk, p.last+1; p != d.primary || d.random.IntN(3) == 0 {
			return errGone
		} else if d.random.IntN(5) == 0 {
			return refused // as if an earlier daemon's order had overtaken this one
		}
		return nil
	})
}

// restart replaces a host's daemon by one that knows only the records.
func (w *world) restart(host string) {
	if stop := w.stop[host]; stop != nil {
		stop()
	}
	ctx, stop := context.WithCancel(w.t.Context())
	lh := &local.Host{Options: local.Options{Log: slog.New(slog.DiscardHandler)}}
	rc := records.NewRecords(lh)
	rc.SetSettings(&local.Settings{Name: host})
	rc.Connect(w.server.Client(w.t, host, ""))
	ch := NewChanger(lh, rc, door{world: w, host: host, ctx: ctx}, func(context.Context, *registry.Snapshot, registry.VM, client.HardwareChange, string) error {
		return nil
	})
	ch.next, w.stop[host] = w.next, stop
	lh.Go(func() { rc.Watch(ctx, rc.Client()) })
	lh.Go(func() { _ = rc.Await(ctx, func(s *registry.Snapshot) bool { ch.Keep(ctx, s); return false }) })
	w.t.Cleanup(lh.Wait)
}

func (w *world) must(errs ...error) {
	if err := errors.Join(errs...); err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) load() (*etcd.Client, *registry.Snapshot, registry.VM) {
	c := w.server.Client(w.t, "", "")
	s, err := c.Load(w.t.Context())
	w.must(err)
	v, _ := s.VM("db")
	return c, s, v
}

// goLive lets a new primary win the next claim.
func (w *world) goLive(s *registry.Snapshot, drive string) {
	ctx, epoch := w.t.Context(), s.Claims["db"].Epoch+1
	p := &primary{host: []string{"a", "b"}[epoch%2], token: fmt.Sprint("P", epoch), drive: drive, backup: drive}
	c := w.server.Client(w.t, p.host, "")
	w.primary = p
	w.must(c.TakeEpoch(ctx, "db", epoch, p.token),
		c.SaveCopy(ctx, "db", p.host, registry.Copy{Token: p.token, Role: observe.RolePrimary, Epoch: epoch, State: control.Protected, Alive: true}))
}

func diskOf(v registry.VM) string {
	if v.Spec.Disks[0].IsEmpty() {
		return ""
	}
	return v.Spec.Disks[0].String()
}

// step lets one thing happen. w.mu is held.
func (w *world) step(c *etcd.Client, s *registry.Snapshot, v registry.VM, faults bool) {
	ctx, p := w.t.Context(), w.primary
	_, pending := v.PendingChange()
	v.Revision++
	switch n := w.random.IntN(30); {
	case n < 5 && p != nil:
		p.backup, p.acked = p.drive, p.last
	case n < 5:
		v.Power, v.Asked = true, v.Revision
		w.must(c.SaveVM(ctx, s, v))
		w.goLive(s, diskOf(v))
	case !faults:
	case n < 12 && !pending:
		change := client.HardwareChange{ID: fmt.Sprint(v.Revision), Host: "a", Kind: client.ChangeDetach, Disk: v.Spec.Disks[0].Text()}
		if v.Spec.Disks[0].IsEmpty() {
			change.Kind, change.Disk = client.ChangeAttach, client.Disk("/disk"+change.ID)
		}
		v.PutChange(change)
		w.must(c.SaveVM(ctx, s, v))
	case p == nil:
	case n == 12, n == 13:
		w.restart(p.host)
	case n == 14:
		w.goLive(s, p.backup)
	case n == 15 && w.random.IntN(2) == 0: // all copies are lost
		w.goLive(s, diskOf(v))
	case n == 15:
		v.Power, w.primary = false, nil
		w.must(c.SaveVM(ctx, s, v), c.SaveCopy(ctx, "db", p.host, registry.Copy{Token: p.token, Role: observe.RolePrimary, End: control.EndOff}))
	}
}

// run returns the first rule that is broken.
func (w *world) run(steps int) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	outcomes := map[bool]int{}
	for n := range steps + 300 {
		w.pause(400 * time.Millisecond)
		c, s, v := w.load()
		_, pending := v.PendingChange()
		switch p := w.primary; {
		case p != nil && p.drive != "" && !v.Keeps(p.drive):
			return fmt.Errorf("step %d: the guest has %s, which belongs to nobody", n, p.drive)
		case p != nil && !pending && p.drive != diskOf(v):
			return fmt.Errorf("step %d: the guest has %q, and its definition %q", n, p.drive, diskOf(v))
		case !pending && n > steps && len(outcomes) == 2:
			return nil
		case !pending && len(v.HardwareChanges) > 0:
			outcomes[v.HardwareChanges[len(v.HardwareChanges)-1].Done]++
		}
		w.step(c, s, v, n < steps)
	}
	w.t.Errorf("a change never ends, or they were not both made and given up: %v", outcomes)
	return nil
}

func simulate(t *testing.T, steps int, bug func(*converge.Report)) (err error) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, server: etcdtest.New(t), stop: map[string]func(){}, random: rand.New(rand.NewPCG(1, 0)),
			next: func(r converge.Report) converge.Step { bug(&r); return converge.Next(r) }}
		w.server.LeaseTime = 1000 * time.Hour
		c, s, _ := w.load()
		v := registry.VM{Name: "db", Spec: vmspec.Parse(client.Spec{Disks: []client.Disk{client.EmptyDrive}})}
		w.must(c.CreateVM(t.Context(), s, v, registry.Secrets{}), c.SaveState(t.Context(), s, "db", registry.State{}))
		for _, host := range []string{"a", "b"} {
			w.must(c.SaveNode(t.Context(), s, client.Node{Name: host, Release: client.Release(release.Current)}), c.Heartbeat(host).Save(t.Context(), registry.Alive{}))
			w.restart(host)
		}
		err = w.run(steps)
	})
	return err
}

// With crashes of the daemon, failovers, stops and further requests at any moment, the definition and the guest end up
// equal, and a disk that the guest has always belongs to the VM.
func TestConvergence(t *testing.T) {
	if err := simulate(t, 3000, func(*converge.Report) {}); err != nil {
		t.Error(err)
	}
}

// Each rule is needed: without it, the simulation finds a fault.
func TestPlantedBugs(t *testing.T) {
	for name, bug := range map[string]func(*converge.Report){
		"an operation is not waited for": func(r *converge.Report) { r.Busy = false },
		"the backup is not waited for":   func(r *converge.Report) { r.Logged = true },
		"a refusal is believed":          func(r *converge.Report) { r.Has = r.Has && !r.Refused },
	} {
		if simulate(t, 50000, bug) == nil {
			t.Errorf("nothing goes wrong if %s", name)
		}
	}
}
