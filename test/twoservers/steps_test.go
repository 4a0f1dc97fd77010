// SPDX-License-Identifier: Apache-2.0

package twoservers

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/nic"
	"tandem/test/machines"
)

func other(server string) string { return map[string]string{"a": "b", "b": "a"}[server] }

// play runs steps that are separated by semicolons. Each is a time to wait, a fault, a command or an expectation.
func (w *world) play(steps string) {
	for step := range strings.SplitSeq(steps, ";") {
		if w.over.Load() {
			return
		}
		w.Logf("== %s", step)
		verb, rest, _ := strings.Cut(strings.TrimSpace(step), " ")
		if d, err := time.ParseDuration(verb); err == nil {
			w.Sleep(d)
		} else if !w.strike(verb, rest) && !w.expect(verb, rest) {
			w.must(w.command(verb, rest))
		}
	}
}

func (w *world) strike(verb, name string) (known bool) {
	switch verb {
	case "off", "unplug":
		w.Machine(name).DeadBMC = verb == "unplug"
		w.Machine(name).PowerOff()
	case "on":
		w.Machine(name).DeadBMC = false
		w.Machine(name).PowerOn()
	case "bmc-down":
		w.Machine(name).DeadBMC = true
	case "cut", "connect":
		w.Machine(name).Cut(verb == "cut")
	case "kill":
		w.Machine(name).KillDaemon()
	case "crash": // of all copies there
		for m := w.Machine(name); len(m.Replicas) > 0; {
			m.Replicas[0].Kill()
		}
	case "routed":
		w.setup.Card = nic.KindRouted
	case "no-pulses":
		w.Machine(name).DropsPulses = true
	case "bridges":
		w.setup.Card = nic.KindBridge
	case "isolate": // from both networks
		w.Machine(name).OffLAN = true
		w.Machine(name).Cut(true)
	case "repair":
		w.Machine(name).OffLAN = false
		w.Machine(name).Cut(false)
	case "hang": // its BMC still says on
		w.Machine(name).KillDaemon()
		w.Machine(name).Cut(true)
		w.Machine(name).Stalled = time.Now().Add(time.Hour)
	case "delay": // of a server's device
		server, delay, _ := strings.Cut(name, " ")
		w.Machine(server).Device.Delay, _ = time.ParseDuration(delay)
	case "port":
		w.Machine(name).Device.Port = true
	case "shared":
		w.Machine(name).Device.Shared = true
	case "drops":
		w.Etcd.Drops.Store(4)
	default:
		return false
	}
	return true
}

// command is typed on the other server than the one that it names, or else on a.
func (w *world) command(verb, rest string) error {
	args := strings.Fields(rest + " -")
	host := args[0]
	switch verb {
	case "vms":
		w.createVMs()
		return nil
	case "plain":
		return w.createPlainVM(host)
	case "witness":
		return w.Add("w", true)
	case "devices":
		return w.ArmDevices()
	case "reboot":
		host = other(host)
	}
	return w.Machine(cmp.Or(other(host), "a")).Ask(func(ctx context.Context, api *client.Client) (err error) {
		switch verb {
		case "dead", "dead-unsure":
			var answer client.Continued
			if answer, err = api.Continue(ctx, client.ContinueRequest{Off: strings.Fields(rest), AcceptRisk: verb == "dead"}); err == nil && answer.Quorum {
				err = api.ChangeNode(ctx, host, client.NodeChange{Dead: new(true), AcceptRisk: verb == "dead"})
			}
		case "confirm": // that the server and any witness are off, as tandem cluster dead --yes does
			off := []string{host}
			if w.setup.Shape == registry.Witnessed {
				off = append(off, "w")
			}
			var answer client.Rescue
			answer, err = api.Dead(ctx, client.DeadRequest{Off: off, AcceptRisk: true})
			w.forecast = answer.VMs
		case "evacuate":
			err = api.ChangeNode(ctx, host, client.NodeChange{Evacuation: new(observe.ForceEvacuate)})
		case "restore":
			err = api.ChangeNode(ctx, host, client.NodeChange{Evacuation: new("")})
		case "reboot":
			_, err = api.PrepareReboot(ctx, client.ShutdownRequest{})
		case "move":
			err = api.Move(ctx, args[0], client.MoveRequest{Role: observe.RolePrimary, To: args[1]})
		case "test-failover":
			err = api.Command(ctx, rest, verb)
		case "tie-breaker":
			err = api.ChangeOptions(ctx, client.OptionsChange{TieBreaker: new(rest == "on")})
		case "metered":
			err = api.ChangeOptions(ctx, client.OptionsChange{MeteredWitness: new(true)})
		case "remove":
			err = api.RemoveNode(ctx, host)
		case "device":
			err = api.SetFenceDevice(ctx, host, client.FenceDevice{Agent: "fence_apc", Options: map[string]string{"plug": args[1], "password": "secret"}})
		case "forget-device":
			err = api.DeleteFenceDevice(ctx, host)
		case "begin-test":
			err = api.TestFenceDevice(ctx, host)
		case "test":
			err = machines.TestDevice(ctx, api, host)
		default:
			panic("there is no step " + verb)
		}
		return err
	})
}

func (w *world) expect(verb, rest string) (known bool) {
	first, text, _ := strings.Cut(rest, " ")
	x, y, got := w.clients["x"], w.clients["y"], ""
	switch verb {
	case "paired":
		w.awaitPairs()
	case "may-lose":
		w.mayLose = true
	case "forecast": // of the last confirmation, for x
		got = "none"
		if at := slices.IndexFunc(w.forecast, func(f client.Forecast) bool { return f.VM == "x" }); at >= 0 {
			got = string(w.forecast[at].Fate)
		}
	case "lost":
		got = fmt.Sprint(w.lost)
	case "serving": // the hosts of x and y
		got = cmp.Or(x.host, "-") + " " + cmp.Or(y.host, "-")
	case "set-aside": // how many VMs have such a copy
		got = fmt.Sprint(strings.Count(fmt.Sprint(w.info("a", "x").Conditions, w.info("a", "y").Conditions), "{disk-set-aside:"))
	case "boots":
		got = fmt.Sprint(x.boots + y.boots)
	case "fenced": // how often a and b were
		got = fmt.Sprint(w.Machine("a").Fenced, w.Machine("b").Fenced)
	case "leader":
		got = map[bool]string{true: "witness", false: "server"}[w.Etcd.Leader() == "w"]
	case "told":
		got = fmt.Sprint(len(w.messages) > 0, w.messages)
	case "paused": // a VM, for less than some time
		if limit, _ := time.ParseDuration(text); w.clients[first].gap < limit {
			got = rest
		}
		got, w.clients[first].gap = fmt.Sprint(got, w.clients[first].gap), 0
	case "says": // a host, about x
		i := w.info(first, "x")
		got, rest = fmt.Sprintf("[%s] %s; survives %s; %v", i.Status, i.Detail, i.Survives, i.Conditions), text
	case "never-says": // a host, about a VM
		vm, words, _ := strings.Cut(text, " ")
		if list := w.info(first, vm).Conditions; strings.Contains(fmt.Sprint(list), words) {
			w.Failf("%s has %v", vm, list)
		}
		return true
	case "fails-over": // the answer for x, and after a colon some of its words
		a := w.info("a", "x").FailoverWorks
		if got, rest = string(a.Verdict)+": "+a.Detail, text; string(a.Verdict)+":" != first {
			rest = first
		}
	case "served": // whether x and y are
		got = fmt.Sprint(x.host != "", y.host != "")
	case "sent": // words of a message
		got = fmt.Sprint(w.messages)
	case "lists": // a, the fence devices
		w.must(w.Machine("a").Ask(func(ctx context.Context, api *client.Client) error {
			list, err := api.FenceDevices(ctx)
			got = fmt.Sprintf("%+v", list)
			return err
		}))
	case "calm": // a reports no order to a fence device
		w.must(w.Machine("a").Ask(func(ctx context.Context, api *client.Client) error {
			i, err := api.Info(ctx)
			if i.Conditions.Has(condition.Fenced, condition.FenceUnconfirmed) {
				return fmt.Errorf("the status has %v", i.Conditions)
			}
			return err
		}))
	case "warns": // a, about the cluster
		w.must(w.Machine("a").Ask(func(ctx context.Context, api *client.Client) error {
			i, err := api.Info(ctx)
			got = fmt.Sprint(i.Conditions)
			return err
		}))
	case "refused": // a command, and after a colon some words of the answer
		text, rest, _ = strings.Cut(text, ": ")
		got = fmt.Sprint(w.command(first, text))
	case "try":
		w.Logf("%v", w.command(first, text))
		return true
	default:
		return false
	}
	if !strings.Contains(got, rest) {
		w.Failf("%s: got %q, want %q", verb, got, rest)
	}
	return true
}
