// SPDX-License-Identifier: Apache-2.0

package emergency

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/observe"
	"tandem/internal/host/nic"
	"tandem/internal/host/volume"
	"tandem/test/matrix"
)

// play runs steps that are separated by semicolons. Each is a time to wait, a fault, a command or an expectation.
// The word after the verb is the machine at which it happens.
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
	case "off":
		w.Machine(name).PowerOff()
	case "on":
		w.Machine(name).PowerOn()
		w.rejoined = time.Now()
	case "cut", "connect":
		w.Machine(name).Cut(verb == "cut")
		w.rejoined = time.Now()
	case "busy":
		w.Machine(name).Busy.Store(true)
	case "off-but": // all other machines
		for _, m := range w.Machines {
			if m.Name != name {
				m.PowerOff()
			}
		}
	case "misled":
		w.misled = true
	case "accept", "forget": // that the operator has accepted a loss
		w.accepted = verb == "accept"
	case "save":
		w.restores[name] = w.Machine(name).BackUpState()
	case "put-back":
		w.restores[name]()
	case "lose-log":
		w.must(os.RemoveAll(w.Machine(name).StatePath(local.EtcdDir)))
	case "clock-was-ahead": // when it wrote its disks
		w.must(filepath.WalkDir(w.Machine(name).StatePath(local.DisksDir), func(path string, _ fs.DirEntry, _ error) error {
			return os.Chtimes(path, time.Time{}, time.Now().Add(2*time.Minute))
		}))
	case "lose-key":
		w.must(os.Remove(w.Machine(name).StatePath("machine.json")))
	case "reinstall": // all but its disks
		entries, err := os.ReadDir(w.Machine(name).StatePath())
		w.must(err)
		for _, e := range entries {
			if e.Name() != local.DisksDir {
				w.must(os.RemoveAll(w.Machine(name).StatePath(e.Name())))
			}
		}
	case "rescue":
		w.rescue(name)
	case "try-rescue":
		if w.wanted && w.hasWholeDisk(name) {
			w.rescue(name)
		}
	case "reunite":
		w.reunite()
	case "paired":
		w.awaitPair()
	default:
		return false
	}
	return true
}

func (w *world) command(verb, rest string) error {
	host, arg, _ := strings.Cut(rest, " ")
	switch verb {
	case "dead":
		return w.enter(host, "tandem cluster dead "+arg)
	case "create":
		q := w.NewVM(arg, "", matrix.Setup{Card: nic.KindNone, Disk: volume.KindReplicated})
		return w.Machine(host).Ask(func(ctx context.Context, api *client.Client) error { return api.Create(ctx, q) })
	case "recover":
		return w.recoverOn(host, arg != "only")
	}
	wanted := w.wanted
	err := w.Machine(host).Ask(func(ctx context.Context, api *client.Client) (err error) {
		switch verb {
		case "evacuate":
			err = api.ChangeNode(ctx, arg, client.NodeChange{Evacuation: new(observe.ForceEvacuate)})
		case "restore":
			err = api.ChangeNode(ctx, arg, client.NodeChange{Evacuation: new("")})
		case "mark-dead":
			err = api.ChangeNode(ctx, arg, client.NodeChange{Dead: new(true)})
		case "confirm": // without a terminal
			_, err = api.Dead(ctx, client.DeadRequest{Off: strings.Fields(arg), AcceptRisk: true})
		case "reboot":
			_, err = api.PrepareReboot(ctx, client.ShutdownRequest{})
		case "move":
			err = api.Move(ctx, vmName, client.MoveRequest{Role: observe.RolePrimary, To: arg})
		case "rotate":
			err = api.Rotate(ctx)
		case "remove":
			err = api.ForceRemoveNode(ctx, arg, true)
		case "backup":
			w.backup, err = api.Backup(ctx)
		case "start", "stop":
			if err = api.ChangeVM(client.Confirmed(ctx), cmp.Or(arg, vmName), client.VMChange{Power: new(verb == "start")}); err == nil && arg == "" {
				wanted = verb == "start"
			}
		default:
			panic("there is no step " + verb)
		}
		return err
	})
	w.wanted = wanted
	return err
}

func (w *world) expect(verb, rest string) (known bool) {
	first, text, _ := strings.Cut(rest, " ")
	var got string
	switch verb {
	case "serving":
		got = cmp.Or(w.host, "-")
	case "twice":
		got = fmt.Sprint(w.twice > 0)
	case "set-aside": // how many copies, and how many of those for nothing
		got = fmt.Sprint(w.checkWrites())
	case "says", "never-says":
		i, vm := w.status(first)
		got, rest = fmt.Sprintf("%v; %v; %s; %v", i.Advice, i.Conditions, i.Trouble, vm.Conditions), text
	case "told", "never-told":
		got, w.messages = fmt.Sprint(w.messages), nil
	case "events":
		w.must(w.Machine(first).Ask(func(ctx context.Context, api *client.Client) error {
			list, err := api.ClusterEvents(ctx)
			got, rest = fmt.Sprint(list), text
			return err
		}))
	case "in-maintenance":
		w.must(w.Machine(first).Ask(func(ctx context.Context, api *client.Client) error {
			hosts, err := api.Nodes(ctx)
			is := slices.ContainsFunc(hosts, func(h client.NodeInfo) bool { return h.Name == first && h.Evacuation != "" })
			got, rest = fmt.Sprint(is), text
			return err
		}))
	case "saved": // how many cluster backups a server has left
		files, err := filepath.Glob(w.Machine(first).StatePath("before-rejoin*.json"))
		w.must(err)
		got, rest = fmt.Sprint(len(files)), text
	case "refused": // a command, and after a colon some words of the answer
		text, rest, _ = strings.Cut(text, ": ")
		accepted, misled := w.accepted, w.misled
		got, w.accepted, w.misled = fmt.Sprint(w.command(first, text)), accepted, misled
	case "try":
		w.Logf("%v", w.command(first, text))
		return true
	default:
		return false
	}
	if strings.Contains(got, rest) == strings.HasPrefix(verb, "never-") {
		w.Failf("%s %q: got %q", verb, rest, got)
	}
	return true
}
