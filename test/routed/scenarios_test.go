// SPDX-License-Identifier: Apache-2.0

package routed

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/observe"
)

const second, minute = time.Second, time.Minute

// The address follows a move and a failover, with one call each, and the status says where it is meanwhile.
func TestAddressFollows(t *testing.T) {
	simulate(t, true, func(w *world) {
		w.setAgent()
		w.next = always(slow)
		w.move("b")
		w.awaitConditions("b", 20*second, condition.AddressMoving)
		w.awaitConditions("b", minute)
		w.machine("b").PowerOff()
		w.await("the primary is on a", 10*second, func() bool { return w.primary() == "a" })
		w.awaitConditions("a", 30*second, condition.AddressAwaited)
		w.awaitConditions("a", minute)
		if w.calls["a"] != 1 || w.calls["b"] != 1 || w.local["a"] || w.local["b"] {
			w.Failf("the calls are %v, and the address is left on %v", w.calls, w.local)
		}
	})
}

// A late call of the old primary is corrected, also if it gives the address to a dead server, which forwards nothing.
func TestLateCall(t *testing.T) {
	for _, dies := range []bool{false, true} {
		simulate(t, true, func(w *world) {
			w.setAgent()
			w.next = always(fate{applies: minute, returns: minute})
			w.move("b")
			w.await("a is a backup", 30*second, func() bool { return w.hasBackup() && w.calls["b"] > 0 })
			if w.next = always(quick); dies {
				w.Sleep(5 * second)
				w.machine("b").PowerOff()
			} else {
				w.move("a")
			}
			w.await("the late call has taken the address", minute, func() bool { return w.owner == "b" })
			w.await("the address is back", 15*second, w.hasArrived)
		})
	}
}

// A call that hangs is ended at its timeout, with a change of its agent, and with its primary.
func TestHangingCall(t *testing.T) {
	simulate(t, true, func(w *world) {
		w.setAgent()
		w.next = always(hanging)
		w.move("b")
		w.await("b has repeated its call", 3*minute, func() bool { return w.calls["b"] == 2 })
		w.awaitConditions("a", 10*second, condition.AddressAgentFailing, condition.AddressElsewhere)
		w.setAgent()
		w.await("b calls the new agent", 5*second, func() bool { return w.calls["b"] == 3 })
		w.ask("a", func(ctx context.Context, api *client.Client) error {
			return api.DeleteWithDisks(client.Confirmed(ctx), vm)
		})
		w.Sleep(minute)
	})
}

// The survivor of two servers calls without a quorum, and so does its next daemon, which keeps the back-off.
func TestWithoutQuorum(t *testing.T) {
	simulate(t, false, func(w *world) {
		w.setAgent()
		w.next = always(failing)
		w.move("b")
		w.await("a is a backup", 30*second, w.hasBackup)
		w.Sleep(10 * second)
		w.machine("a").PowerOff()
		w.await("b has repeated its call", 3*minute, func() bool { return w.calls["b"] == 6 })
		w.next = always(quick)
		w.machine("b").KillDaemon()
		w.machine("b").StartDaemon()
		if w.Sleep(minute); w.calls["b"] != 6 || w.local["b"] {
			w.Failf("the new daemon has made the calls %v, and left the address on %v", w.calls, w.local)
		}
		w.await("the address has arrived", minute, w.hasArrived)
	})
}

// Wrong credentials show before they are needed, and when they are. Neither the API nor the records show the secret.
func TestBrokenAgent(t *testing.T) {
	simulate(t, true, func(w *world) {
		w.broken = "b"
		w.setAgent()
		w.awaitConditions("a", 20*second, condition.AddressImmovable)
		w.move("b")
		w.awaitConditions("a", 3*minute, condition.AddressAgentFailing, condition.AddressElsewhere)
		w.ask("a", func(ctx context.Context, api *client.Client) error {
			tests, err := api.TestAddressAgents(ctx, vm)
			list, unlisted := api.Addresses(ctx)
			events, unread := api.Events(ctx, vm)
			backup, unsaved := api.Backup(ctx)
			got := fmt.Sprint(tests, list, events, backup)
			for _, want := range []string{"[{192.0.2.50 a } {192.0.2.50 b the credentials are wrong}]", "b elsewhere on b, the cred", "on b has failed: the cred", "{address-agent db/192.0.2.50}"} {
				if !strings.Contains(got, want) || strings.Contains(got, secret) {
					return fmt.Errorf("the answers lack %q, or have the secret: %s", want, got)
				}
			}
			return errors.Join(err, unlisted, unread, unsaved)
		})
		if stored := w.storedAgent(); stored == "" || strings.Contains(stored, secret) {
			w.Failf("the record is %q", stored)
		}
		w.broken = ""
		w.awaitConditions("a", 2*minute)
		w.ask("a", func(ctx context.Context, api *client.Client) error {
			return api.DeleteWithDisks(client.Confirmed(ctx), vm)
		})
		w.await("the agent is deleted with its VM", minute, func() bool { return w.storedAgent() == "" })
	})
}

func (w *world) storedAgent() (record string) {
	w.must(w.machine("a").Read(func(ctx context.Context, c *etcd.Client) error {
		s, err := c.Load(ctx)
		if err == nil && len(s.AddressAgents) > 0 {
			record = fmt.Sprint(s.AddressAgents)
		}
		return err
	}))
	return record
}

// A server is not safe to switch off while the address arrives through it, even if no agent will ever move it.
func TestMaintenance(t *testing.T) {
	for _, witness := range []bool{false, true} {
		simulate(t, witness, func(w *world) {
			isReady := func() (ready bool) {
				w.ask("b", func(ctx context.Context, api *client.Client) error {
					nodes, err := api.Nodes(ctx)
					ready = slices.ContainsFunc(nodes, func(h client.NodeInfo) bool { return h.Maintenance == client.MaintenanceReady })
					return err
				})
				return ready
			}
			w.ask("b", func(ctx context.Context, api *client.Client) error {
				return api.ChangeNode(ctx, "a", client.NodeChange{Evacuation: new(observe.ForceEvacuate)})
			})
			for range 60 {
				if w.Sleep(second); isReady() {
					w.Failf("a is called safe to switch off")
				}
			}
			w.owner = "b"
			w.await("a is safe to switch off", 20*second, isReady)
		})
	}
}

// The preparation of a reboot waits for the provider, and says so if the address stays.
func TestReboot(t *testing.T) {
	for _, witness := range []bool{false, true} {
		for _, f := range []fate{slow, failing} {
			simulate(t, witness, func(w *world) {
				w.setAgent()
				w.next = always(f)
				var outcomes []client.VMOutcome
				w.ask("a", func(ctx context.Context, api *client.Client) (err error) {
					outcomes, err = api.PrepareReboot(ctx, client.ShutdownRequest{MoveTimeout: 70})
					return err
				})
				if stays := slices.ContainsFunc(outcomes, func(o client.VMOutcome) bool { return o.Outcome == client.AddressStays }); stays != f.fails || stays == w.hasArrived() {
					w.Failf("the outcomes are %v, and the address is on %s", outcomes, w.owner)
				}
			})
		}
	}
}

// Whatever the provider and the servers do, the address is at the primary some minutes after the last fault, and calls then stop.
func TestRandomProvider(t *testing.T) {
	for seed := range uint64(tier.Rounds(2)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			simulate(t, true, func(w *world) { w.storm(seed) })
		})
	}
}

func (w *world) storm(seed uint64) {
	faults, provider := rand.New(rand.NewPCG(seed, 0)), rand.New(rand.NewPCG(seed, 1))
	upTo := func(r *rand.Rand, d time.Duration) time.Duration { return 1 + time.Duration(r.Int64N(int64(d))) }
	w.setAgent()
	w.next = func() fate {
		late := fate{applies: upTo(provider, 2*minute), returns: upTo(provider, minute), fails: provider.IntN(2) == 0}
		return []fate{quick, slow, failing, hanging, late, late}[provider.IntN(6)]
	}
	for range 10 {
		m := w.Machines[faults.IntN(2)]
		switch faults.IntN(4) {
		case 0:
			w.Logf("== move to %s: %v", m.Name, m.Ask(func(ctx context.Context, api *client.Client) error {
				return api.Move(ctx, vm, client.MoveRequest{Role: observe.RolePrimary, To: m.Name})
			}))
		case 1:
			m.PowerOff()
		case 2:
			m.KillDaemon()
		case 3:
			m.Cut(true)
		}
		w.Sleep(upTo(faults, 30*second))
		m.Cut(false)
		m.PowerOn()
		w.Sleep(upTo(faults, 20*second))
	}
	w.next = always(quick)
	w.Sleep(2 * minute) // for the calls that are under way
	w.await("the address has arrived", 2*minute, w.hasArrived)
	w.awaitConditions("a", minute)
	before := fmt.Sprint(w.calls)
	if w.Sleep(2 * minute); fmt.Sprint(w.calls) != before {
		w.Failf("the calls have risen from %s to %v after the proof", before, w.calls)
	}
}
