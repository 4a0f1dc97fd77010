// SPDX-License-Identifier: Apache-2.0

// Package routed tests address agents on real daemons in simulated machines. The provider is slow, fails, hangs, and applies
// calls out of order. At all times, a call runs only on a server that has the primary, or has had it until a moment ago.
package routed

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/notify"
	"tandem/internal/cluster/ocf"
	"tandem/internal/cluster/probe"
	"tandem/internal/host/control"
	"tandem/test/machines"
)

const (
	vm     = "db"
	secret = "correct-horse-4711"
	// graceTime is how long a daemon may take to learn that its server has lost the primary.
	graceTime = 8 * time.Second
)

var address = netip.MustParseAddr("192.0.2.50")

// fate is what the provider does with a call.
type fate struct {
	applies time.Duration // after this time it moves the address, even if the agent has ended; 0 for never
	returns time.Duration
	fails   bool
}

var (
	slow    = fate{applies: 45 * time.Second, returns: 45 * time.Second}
	quick   = fate{applies: time.Second, returns: time.Second}
	failing = fate{returns: time.Second, fails: true}
	hanging = fate{returns: time.Hour}
)

// world implements machines.World and machines.Provider.
type world struct {
	*machines.Cluster
	t    *testing.T
	over atomic.Bool

	owner    string      // the server to which the provider sends the address
	next     func() fate // of a call
	broken   string      // the server whose credentials are wrong
	calls    map[string]int
	running  map[string]context.Context // the last call of each server
	local    map[string]bool            // the servers on whose interface an agent has left the address
	served   map[string]time.Time       // when each server last had a primary that served
	arrivals map[*machines.Replica]*lastPackets
}

type lastPackets struct{ direct, forwarded time.Time }

func (w *world) Tick() {
	for _, r := range w.Replicas() {
		if !r.Serves() {
			continue
		}
		w.served[r.Machine.Name] = time.Now()
		if w.arrivals[r] == nil {
			w.arrivals[r] = &lastPackets{}
		}
		if w.owner == r.Machine.Name {
			w.arrivals[r].direct = time.Now()
		} else if w.machine(w.owner).Runs() {
			w.arrivals[r].forwarded = time.Now()
		}
	}
	for server, call := range w.running {
		if call.Err() == nil && time.Since(w.served[server]) > graceTime {
			w.Failf("%s calls the agent without the primary", server)
		}
	}
}

func (w *world) Describe(r *machines.Replica, s *control.Status) {
	age := func(at time.Time) *float64 {
		if at.IsZero() {
			return nil
		}
		return new(time.Since(at).Seconds())
	}
	if last := w.arrivals[r]; last != nil {
		s.Arrivals = []control.Arrival{{Address: address, Direct: age(last.direct), Forwarded: age(last.forwarded)}}
	}
}

func (w *world) Call(ctx context.Context, m *machines.Machine, c ocf.Call) <-chan error {
	result := make(chan error, 1)
	switch {
	case c.Secrets["password"] != secret || c.Server != m.Name || c.Address != address:
		w.Failf("%s calls with %+v", m.Name, c)
	case m.Name == w.broken:
		result <- errors.New("the credentials are wrong")
		return result
	case c.Action == ocf.Validate:
		result <- nil
		return result
	case w.running[m.Name] != nil && w.running[m.Name].Err() == nil:
		w.Failf("%s has two calls under way", m.Name)
	}
	f := w.next()
	w.calls[m.Name]++
	w.running[m.Name], w.local[m.Name] = ctx, true
	if f.applies > 0 {
		w.After(f.applies, func() {
			w.Logf("the provider moves the address to %s", m.Name)
			w.owner = m.Name
		})
	}
	time.AfterFunc(f.returns, func() {
		if f.fails {
			result <- errors.New("the provider refuses")
		}
		close(result)
	})
	return result
}

func (w *world) DropAddress(m *machines.Machine, _ netip.Addr) { delete(w.local, m.Name) }

func (w *world) Boot(*machines.Replica)                     {}
func (w *world) Ordered(*machines.Replica, control.Command) {}

// Ask lets only the guest's own host test it, so that the agent's conditions stand alone.
func (w *world) Ask(_ *machines.Machine, q probe.Question) probe.Outcome {
	if q.Local && q.Test == client.TestAddress {
		return probe.Outcome{Answering: q.Stations}
	}
	return probe.Outcome{Impossible: true}
}

func (w *world) HearsLAN(*machines.Machine) bool                 { return true }
func (w *world) Deliver(*machines.Machine, notify.Message) error { return nil }

func (w *world) Logf(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if strings.Contains(text, secret) {
		w.Failf("a log has the secret")
	}
	if !w.over.Load() {
		fmt.Fprintln(w.t.Output(), time.Now().Format("04:05.0"), text)
	}
}

func (w *world) Failf(format string, args ...any) {
	if !w.over.Swap(true) {
		w.t.Errorf("BROKEN: "+format, args...)
	}
}

func (w *world) machine(name string) *machines.Machine {
	return w.Machines[slices.IndexFunc(w.Machines, func(m *machines.Machine) bool { return m.Name == name })]
}

func (w *world) must(err error) {
	if err != nil {
		w.Failf("%v", err)
	}
}

// simulate makes a cluster of the servers a and b, with a routed VM whose primary and address are on a.
func simulate(t *testing.T, witness bool, test func(*world)) {
	w := &world{t: t, owner: "a", next: always(quick), calls: map[string]int{}, running: map[string]context.Context{}, local: map[string]bool{},
		served: map[string]time.Time{}, arrivals: map[*machines.Replica]*lastPackets{}}
	machines.Run(t, w, func(c *machines.Cluster) {
		w.Cluster = c
		defer w.over.Store(true)
		w.must(errors.Join(c.Add("a", false), c.Add("b", false)))
		if witness {
			w.must(c.Add("w", true))
		}
		image, err := w.Image()
		w.must(err)
		spec := client.Spec{Image: image, CPUs: 1, Memory: 1 << 28, Host: "a", Network: "route:" + address.String(), Disks: []client.Disk{"replicated"}}
		w.ask("a", func(ctx context.Context, api *client.Client) error {
			return api.Create(ctx, client.CreateRequest{Name: vm, FT: true, Start: true, Spec: spec})
		})
		w.await("the VM has a backup", time.Minute, w.hasBackup)
		test(w)
	})
}

func always(f fate) func() fate { return func() fate { return f } }

func (w *world) ask(server string, request func(context.Context, *client.Client) error) {
	w.must(w.machine(server).Ask(request))
}

func (w *world) setAgent() {
	w.ask("a", func(ctx context.Context, api *client.Client) error {
		return api.SetAddressAgent(ctx, vm, client.AddressAgent{Agent: "mock", Secrets: map[string]string{"password": secret}})
	})
	w.Sleep(3 * time.Second)
}

func (w *world) move(to string) {
	w.ask(to, func(ctx context.Context, api *client.Client) error {
		return api.Move(ctx, vm, client.MoveRequest{Role: "primary", To: to})
	})
	w.await("the primary is on "+to, time.Minute, func() bool { return w.primary() == to })
}

// primary names the server whose copy serves, if any.
func (w *world) primary() string {
	for _, r := range w.Replicas() {
		if r.Serves() {
			return r.Machine.Name
		}
	}
	return ""
}

func (w *world) hasBackup() bool {
	return slices.ContainsFunc(w.Replicas(), func(r *machines.Replica) bool { return r.Serves() && r.State == control.Protected })
}

func (w *world) hasArrived() bool { return w.owner == w.primary() }

// await counts simulated time.
func (w *world) await(what string, limit time.Duration, holds func() bool) {
	for end := time.Now().Add(limit); !w.over.Load() && !holds(); w.Sleep(500 * time.Millisecond) {
		if time.Now().After(end) {
			w.Failf("after %v it is not true that %s", limit, what)
		}
	}
}

// awaitConditions waits until a server reports exactly these conditions about the address.
func (w *world) awaitConditions(server string, limit time.Duration, want ...client.ConditionKind) {
	w.await(fmt.Sprint("the conditions are ", want), limit, func() bool {
		var got []client.ConditionKind
		err := w.machine(server).Ask(func(ctx context.Context, api *client.Client) error {
			i, err := api.VM(ctx, vm)
			for _, c := range i.Conditions {
				if strings.HasPrefix(c.Subject, address.String()) {
					got = append(got, c.Kind)
				}
			}
			return err
		})
		slices.Sort(got)
		return err == nil && slices.Equal(got, want)
	})
}

func (w *world) Carries(_, _ *machines.Machine) bool { return true }
