// SPDX-License-Identifier: Apache-2.0

package emergency

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"tandem/client"
)

// rescue is rule 3: an operator at a server types only the commands that its status prints.
func (w *world) rescue(host string) {
	const patience = 2 * time.Minute // after each command
	typed := 0
	w.Sleep(time.Second)
	for end := time.Now().Add(patience); w.host == "" && !w.over.Load(); w.Sleep(5 * time.Second) {
		i, vm := w.status(host)
		switch a := i.Advice; {
		case w.host != "":
		case time.Now().After(end):
			w.Failf("rule 3: the VM stays down after %d commands: %s %s; advice: %v", typed, vm.Detail, i.Trouble, a)
		case a == nil || a.Command == "":
		case typed == 2:
			w.Logf("a third command: %v", a)
		case !slices.Contains(a.Down, vmName) || strings.Contains(a.String(), "etcd"):
			w.Failf("rule 3: the status does not say plainly that the VM is down: %+v", *a)
		default:
			w.Logf("the status on %s says: %v", host, a)
			typed, end = typed+1, time.Now().Add(patience)
			if err := w.enter(host, a.Command); err != nil {
				w.Logf("the operator reads: %v", err)
			}
			w.Sleep(15 * time.Second)
		}
	}
}

// enter runs a command at a terminal, and answers its question with yes.
func (w *world) enter(host, command string) error {
	words := strings.Fields(command)
	isDead := strings.HasPrefix(command, "tandem cluster dead ")
	if isDead {
		w.misled = w.misled || slices.ContainsFunc(words[3:], func(name string) bool { return !w.Machine(name).Off })
	}
	w.accepted = w.accepted || isDead || strings.Contains(command, "--from-stale")
	return w.Machine(host).Ask(func(ctx context.Context, api *client.Client) error {
		switch {
		case isDead:
			q := client.DeadRequest{Off: words[3:], AcceptRisk: true}
			plan, _ := api.Dead(ctx, client.DeadRequest{Off: q.Off, FromStale: true, DryRun: true}) // the next request fails in the same way
			for _, f := range plan.VMs {
				if f.Fate == client.FateStale {
					q.FromStale, q.StaleVMs = true, append(q.StaleVMs, f.VM)
				}
			}
			answer, err := api.Dead(ctx, q)
			w.Logf("%+v", answer)
			return err
		case strings.HasPrefix(command, "tandem start "+vmName+" --from-stale "):
			_, err := api.StartStale(ctx, vmName, client.StaleStartRequest{Host: words[4], AcceptLoss: slices.Contains(words, "--yes")})
			return err
		case strings.HasPrefix(command, "tandem cluster restore "):
			return api.ChangeNode(ctx, words[3], client.NodeChange{Evacuation: new("")})
		case command == "tandem cluster confirm":
			return api.Confirm(ctx)
		}
		return fmt.Errorf("the operator does not know the command %q", command)
	})
}

// recoverOn rebuilds the cluster on a server from the last cluster backup, as the guide says.
func (w *world) recoverOn(host string, chooseCopy bool) error {
	m, b := w.Machine(host), w.backup
	w.accepted = true
	return m.Ask(func(ctx context.Context, api *client.Client) error {
		if w.isMember(ctx, api) {
			if err := api.Leave(client.Confirmed(ctx)); err != nil {
				return err
			}
		}
		for time.Sleep(time.Second); ctx.Err() == nil; time.Sleep(time.Second) {
			if _, err := api.Init(ctx, client.InitRequest{Name: host, Address: m.Address}); err == nil {
				break
			}
		}
		if _, err := api.Succeed(ctx, client.SucceedRequest{Origins: b.Origins}); err != nil {
			return err
		}
		err := api.Restore(ctx, client.RestoreRequest{Cluster: b.Cluster, Epoch: b.Epochs[vmName], Start: true, VM: &b.VMs[0], Copies: b.Copies[vmName]})
		if err != nil && chooseCopy { // it names this command
			_, err = api.StartStale(ctx, vmName, client.StaleStartRequest{Host: host, AcceptLoss: true})
			return err
		}
		return nil
	})
}

func (w *world) isMember(ctx context.Context, api *client.Client) bool {
	i, err := api.Info(ctx)
	return err != nil || i.Name != ""
}

// reunite is rule 4.
func (w *world) reunite() {
	for _, m := range w.Machines {
		w.play("connect " + m.Name + "; on " + m.Name)
	}
	w.Sleep(90 * time.Second)
	for _, host := range w.servers() { // the maintenance is over
		_ = w.enter("a", "tandem cluster restore "+host) // awaitPair notices a failure
	}
	if _, vm := w.status("a"); vm.Name != "" && vm.Power != w.wanted {
		w.Failf("the operator wants the VM's power to be %v, and the cluster has %v", w.wanted, vm.Power)
	}
	if !w.wanted {
		w.play("try start a")
		w.wanted = true
	}
	w.Sleep(15 * time.Second)
	w.rescue("a")
	w.awaitPair()
	first, _ := w.status("a")
	voters := len(w.Machines)
	if voters == 2 && w.setup.Backups == 0 { // the second server gets a vote only for a VM with fault tolerance, or for the first one's maintenance
		voters = first.Voters
	}
	for _, m := range w.Machines {
		if i, _ := w.status(m.Name); i.Cluster != first.Cluster || i.Trouble != "" || i.Heard != voters {
			w.Failf("rule 4: %s hears %d voters of the cluster %s, and a is in %s: %s", m.Name, i.Heard, i.Cluster, first.Cluster, i.Trouble)
		}
	}
	if !w.over.Load() {
		w.checkWrites()
	}
	w.accepted, w.misled = false, false
}
