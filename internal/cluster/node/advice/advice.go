// SPDX-License-Identifier: Apache-2.0

// Package advice says what an operator should do first in an emergency.
package advice

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/fork"
	"tandem/internal/cluster/fork/splitbrain"
	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/node/health"
	"tandem/internal/cluster/node/keyring"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
)

// Advisor has the parts of the daemon that the advice rests on.
type Advisor struct {
	Local   *local.Host
	Records *records.Records
	Keyring *keyring.Keyring
	Table   *processes.Table
	Health  *health.Monitor
}

// SightOf returns what a forecast needs, for records that are current.
func (r Advisor) SightOf(s *registry.Snapshot) fork.Sight {
	return fork.Sight{Self: splitbrain.PeerState{Name: r.Records.Self()}, Quorum: true, Records: s, Copies: r.Table.Copies()}
}

// Advise returns what an operator should do first, or nil. It does not block.
func (r Advisor) Advise() *client.Advice {
	set, trouble := r.Records.Settings(), r.Records.Trouble()
	lacksQuorum := r.Records.Obstacle() == nil && (r.Records.Client() == nil || records.Silent(trouble))
	var a *client.Advice
	switch view := r.Health.Current(); {
	case set == nil || r.Health.IsStarting() || errors.Is(r.Records.Obstacle(), records.ErrRemoved):
		return nil
	case view != nil:
		a = r.adviseWithRecords(view)
	case set.Embedded && !set.Witness && lacksQuorum:
		a = r.adviseAlone()
	case errors.Is(trouble, etcd.ErrForgot) && !set.Witness:
		a = &client.Advice{Down: r.unservedVMs(r.Records.Last()), Command: "tandem cluster confirm",
			Text: "The cluster's records have gone back to an earlier state. Make sure with tandem list on each server that no VM runs twice, and then run"}
	}
	if split := r.Records.Split().Split; split != "" {
		advice := client.Advice{Text: "Split brain: " + split + "."}
		if a != nil {
			advice.Down = a.Down
		}
		return &advice
	}
	return a
}

// unservedVMs lists the VMs that should run, and that are served neither by this host nor by a host that it can hear.
func (r Advisor) unservedVMs(s *registry.Snapshot) (vms []string) {
	sight := r.SightOf(s)
	for _, v := range s.VMs {
		c, _ := sight.Copy(v.Name)
		isServed := c.Serves() || c.HearsPrimary() || slices.Contains(r.Records.Split().Served, v.Name)
		if fork.ShouldRun(s, v) && !isServed {
			vms = append(vms, v.Name)
		}
	}
	return vms
}

// silentMachines lists the machines that don't answer, and that this host needs for a quorum or that may be running its VMs.
func (r Advisor) silentMachines(s *registry.Snapshot) (names []string) {
	for _, h := range s.Nodes {
		hasSeat := slices.ContainsFunc(r.Keyring.State().Seats, func(at splitbrain.Seat) bool { return at.Name == h.Name })
		matters := h.Dead == "" || hasSeat || !etcd.Begun(filepath.Join(r.Local.State, local.EtcdDir))
		answers := slices.Contains(r.Records.Split().Heard, h.Name) || r.Records.Votes().Answers[h.Name]
		if h.Name != r.Records.Self() && matters && !answers {
			names = append(names, h.Name)
		}
	}
	return names
}

// adviseAlone returns the advice for a server that has no quorum.
func (r Advisor) adviseAlone() *client.Advice {
	s := r.Records.Last()
	silent, unserved := r.silentMachines(s), r.unservedVMs(s)
	switch seen := r.Health.SeenOnLAN(silent); {
	case len(s.Nodes) == 0: // a release before 0.10 has left no copy of the records
		return &client.Advice{Text: "This host has no quorum, and no copy of the records yet. Bring back what is missing. " +
			"If it is really off and stays off, run tandem cluster dead with the names of those machines."}
	case len(silent) == 0:
		return r.noteServed(&client.Advice{Down: unserved, Text: "All machines answer, but this host has no quorum with them. If that lasts for more than a minute, run tandem doctor on each."})
	case r.Health.IsFencing():
		return &client.Advice{Down: unserved, Text: "tandem is switching " + r.Health.FenceOrder().Host + " off through its fence device. Ask again in half a minute."}
	case len(seen) > 0 && r.Health.JustLostEtcd(time.Now()): // those answers may be from before the failure
		return justLost(nil, silent)
	case len(seen) > 0:
		a := stillOn(seen)
		if len(unserved) > 0 {
			a.Text = "This host does not serve " + strings.Join(unserved, ", ") + ". " + a.Text
		}
		return r.noteServed(a)
	case r.Health.LacksLAN():
		return &client.Advice{Text: "This host reaches nothing on the LAN, so the other machines may well be running: check the switch and this host's cable."}
	case r.Health.JustLostEtcd(time.Now()):
		return justLost(unserved, silent)
	}
	return r.noteServed(confirmOff(unserved, silent))
}

// noteServed puts the VMs that this host still serves at the beginning of the advice.
func (r Advisor) noteServed(a *client.Advice) *client.Advice {
	var vms []string
	for _, p := range r.Table.Copies() {
		if p.Serves() {
			vms = append(vms, p.VM)
		}
	}
	if len(vms) > 0 {
		a.Text = "This host serves " + strings.Join(vms, ", ") + ". " + a.Text
	}
	return a
}

func justLost(down, silent []string) *client.Advice {
	return &client.Advice{Down: down, Text: "This host has just lost contact with " + strings.Join(silent, " and ") + ". Ask again in a few seconds."}
}

func stillOn(machines []string) *client.Advice {
	return &client.Advice{Text: "The LAN still has answers from " + strings.Join(machines, " and ") +
		", which may be serving clients. Leave all machines on, and repair the network or the firewall between them."}
}

func confirmOff(down, silent []string) *client.Advice {
	return &client.Advice{Down: down, Command: "tandem cluster dead " + strings.Join(silent, " "),
		Text: fmt.Sprintf("There is no answer from %s. Bring back what is missing. If it is really off and stays off, run", strings.Join(silent, " and "))}
}

// adviseWithRecords returns the advice for the first VM that is down, and prefers advice that has a command.
func (r Advisor) adviseWithRecords(view *judge.View) (a *client.Advice) {
	var down []string
	for _, i := range view.VMs {
		if !judge.IsDown(&i) {
			continue
		}
		if i.Conditions.Has(condition.NotRunning) || i.Conditions.Has(condition.WaitsForProof) || i.GuestAnswers.Verdict == client.No {
			down = append(down, i.Name)
			if next := r.adviseOn(i); a == nil || a.Command == "" && next.Command != "" {
				a = next
			}
		}
	}
	if a != nil {
		a.Down = down
	}
	return a
}

func (r Advisor) adviseOn(i registry.VMInfo) *client.Advice {
	if i.Conditions.Has(condition.NotRunning) || i.Conditions.Has(condition.WaitsForProof) {
		if a := r.adviseStart(r.Records.Newest(), i.VM); a != nil {
			return a
		}
	}
	worst := i.Conditions.Where(func(c client.Condition) bool { return c.Severity == client.SeverityCritical })[0]
	return &client.Advice{Text: worst.Remedy}
}

// adviseStart returns nil if neither a lost server, nor stale disks, nor maintenance keep a VM from running.
func (r Advisor) adviseStart(s *registry.Snapshot, v registry.VM) *client.Advice {
	sight := r.SightOf(s)
	left := sight.ServersLeft(nil)
	var lost []string
	unconfirmed := r.Records.Split().Behind != ""
	for _, h := range s.Nodes {
		if !h.Witness && !slices.Contains(left, h.Name) {
			lost, unconfirmed = append(lost, h.Name), unconfirmed || h.Dead == ""
		}
	}
	o := sight.Forecast(v, lost, nil)
	host, _ := s.Node(o.Host)
	switch seen := r.Health.SeenOnLAN(lost); {
	case len(seen) > 0:
		return stillOn(seen)
	case slices.ContainsFunc(lost, func(name string) bool { return slices.Contains(r.Records.Split().Heard, name) }):
		return &client.Advice{Text: "A server that was away is rejoining. Ask again in a minute."}
	case o.Fate == client.FateWaits:
		return &client.Advice{Text: v.Name + " " + o.Text + "."}
	case len(lost) > 0 && (unconfirmed || o.Fate == client.FateStale && fork.IsInMaintenance(host)):
		return confirmOff(nil, lost)
	case o.Fate == client.FateStale:
		why := "No copy of its disks is known to be current."
		if len(lost) > 0 {
			why = "Newer disks may be on " + strings.Join(lost, " and ") + ", which you have confirmed to be off."
		}
		return &client.Advice{Command: fmt.Sprintf("tandem start %s --from-stale %s --yes", v.Name, o.Host),
			Text: fmt.Sprintf("%s The newest copy at hand is on %s, and was last written at %s. To lose all later writes and continue from it, run",
				why, o.Host, observe.WrittenAt(s.Storage[o.Host].VMs[v.Name].Written))}
	case o.Fate == client.FateRestarts && fork.IsInMaintenance(host):
		return &client.Advice{Command: "tandem cluster restore " + o.Host, Text: "Only " + o.Host + " could run it, and is in maintenance. To end that, run"}
	}
	return nil
}
