// SPDX-License-Identifier: Apache-2.0

// Package judge draws conclusions from what the hosts have observed. It reads no clock and does no I/O, so all hosts
// come to the same result, and the simulator in test/truth can compare that result with what a client experiences.
//
//	checks, findings ──┐            ┌─► rules ─► conditions (vm.go, cluster.go), which package condition sums up
//	                   ├─► Survey ──┼─► the hosts that are unfit, for the planner (fitness.go)
//	stored proofs ─────┘            ├─► the proofs to store (memory.go), and the guests to restart (restart.go)
//	                                └─► View ─► outages (log.go) and messages (troubles.go)
//
// Two of these results lead to automatic actions. fitness.go argues when a VM is moved, and restart.go when a guest is restarted.
//
// # Why does a guest get its start timeout after an outage too?
//
// A database may recover after a disk outage just as after a power cut, and nothing outside tells a recovery from a
// hang. A late reset costs minutes, but an early one can begin the recovery again and again.
//
// # Why can a synchronized pair be "not protected: no arbiter"?
//
// Because the backup could not take over. If one of three etcd members is down, losing the primary's host also loses
// the quorum, and the service stops, which protected promises will not happen. One host writes to etcd even when
// nothing happens, because a full etcd still answers reads, and only a write shows that a claim would succeed.
//
// # Why does a reset not count as a start?
//
// After a start, a guest has at least a minute before it counts as down. If each reset restarted that time, a guest
// that keeps resetting would never be reported. So after a crash or a reset, the guest must pass its tests again, and
// their failures are still counted.
//
// # Why is a silent service port not always "down"?
//
// A firewall or a missing route may stop only the hosts, while every client is served. So a port that has never
// answered is down only if it refuses connections. Otherwise the VM is unproven, and the operator is told once. A guest
// that no test can reach at all stays protected, because scripts wait for that word.
//
// # Why does a VM return to a host that has cut it off only when an operator moves it there?
//
// Only a frame with the guest's MAC address can show that the filter is gone, and such a frame from the backup's host
// would draw the clients' traffic there. A trial move costs an outage if it fails, so the operator chooses its moment.
// The host still gets the backup if no other can, because that keeps a second copy of the disks.
package judge

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/cluster/registry"
)

// Survey holds the checks of all hosts at one moment.
type Survey struct {
	nodes  []client.Node
	alive  map[string]bool
	checks map[string]map[string]registry.Check // by subject and checking host
	now    time.Time

	reports   map[string]*registry.Report   // by live host
	conflicts map[string][]client.Component // by VM
	snapshot  *registry.Snapshot            // nil if etcd is unavailable
}

// joinGrace is how long a node that has just joined may be silent without counting as down.
const joinGrace = 15 * time.Second

// SurveyOf combines the reports in the records.
func SurveyOf(s *registry.Snapshot, now time.Time) Survey {
	sv := surveyOfHosts(s, now)
	sv.conflicts = sv.findConflicts(s.VMs)
	return sv
}

// SurveyFor is a cheaper SurveyOf that can describe only one VM.
func SurveyFor(s *registry.Snapshot, now time.Time, v registry.VM) Survey {
	sv := surveyOfHosts(s, now)
	if own := sv.usedAddresses(v); len(own) > 0 {
		var rivals []registry.VM
		for at := range s.VMs {
			if sv.mayUseAny(s.VMs[at].Name, own) {
				rivals = append(rivals, s.VMs[at])
			}
		}
		sv.conflicts = sv.findConflicts(rivals)
	}
	return sv
}

func surveyOfHosts(s *registry.Snapshot, now time.Time) Survey {
	sv := Survey{nodes: s.Nodes, alive: map[string]bool{}, checks: map[string]map[string]registry.Check{}, now: now,
		reports: map[string]*registry.Report{}, snapshot: s}
	for host, a := range s.Alive {
		sv.alive[host] = true
		if a.Health != nil {
			sv.reports[host] = a.Health
			sv.add(host, a.Health.Checks)
		}
	}
	return sv
}

// SurveyAlone is the survey of a host that cannot read etcd and has only its own checks.
func SurveyAlone(self string, nodes []client.Node, own *registry.Report, now time.Time) Survey {
	sv := Survey{nodes: nodes, reports: map[string]*registry.Report{self: own}, checks: map[string]map[string]registry.Check{}, now: now}
	sv.add(self, own.Checks)
	sv.add(self, []registry.Check{{Subject: client.Subject(client.KindMember, self)}})
	return sv
}

func (sv Survey) add(host string, checks []registry.Check) {
	for _, c := range checks {
		if sv.checks[c.Subject] == nil {
			sv.checks[c.Subject] = map[string]registry.Check{}
		}
		sv.checks[c.Subject][host] = c
	}
}

// withState sets a component's state from the checks of a subject: up if all pass, down if all fail, and otherwise degraded.
func (sv Survey) withState(c client.Component, subject string) client.Component {
	checks := sv.checks[subject]
	var failing []string
	var failed, recovered time.Time
	for _, host := range slices.Sorted(maps.Keys(checks)) {
		switch check := checks[host]; {
		case check.Trouble != "":
			failing, c.Detail = append(failing, host), cmp.Or(c.Detail, check.Trouble)
			if failed.IsZero() || check.Since.Before(failed) {
				failed = check.Since
			}
		case check.Since.After(recovered):
			recovered = check.Since
		}
	}
	switch {
	case len(checks) == 0:
		c.State = client.Unknown
	case len(failing) == 0:
		c.State, c.Since = client.Up, recovered
	case len(failing) == len(checks):
		c.State, c.Since = client.Down, failed
	default:
		c.State, c.Since, c.Detail = client.Degraded, failed, fmt.Sprintf("%s cannot reach it (%s)", strings.Join(failing, " and "), c.Detail)
	}
	return c
}

// trouble returns the error of the first host that fails the check of a subject.
func (sv Survey) trouble(subject string) (text string) {
	for _, host := range slices.Sorted(maps.Keys(sv.checks[subject])) {
		text = cmp.Or(text, sv.checks[subject][host].Trouble)
	}
	return text
}

// Node is the state of a host or witness. A host is up while it renews its lease in etcd. A
// witness has no lease, so the hosts ask its etcd member.
func (sv Survey) Node(h client.Node) client.Component {
	c := sv.withState(client.Component{Kind: client.KindHost, Name: h.Name}, client.Subject(client.KindMember, h.Name))
	switch {
	case h.Witness:
		c.Kind = client.KindWitness
	case sv.alive == nil: // etcd is unavailable: the check of its member is all that we know
	case sv.alive[h.Name] && c.State == client.Up:
	case sv.alive[h.Name]:
		c.State, c.Since, c.Detail = client.Up, time.Time{}, ""
	case c.Failed():
		c.State, c.Detail = client.Down, sv.trouble(client.Subject(client.KindMember, h.Name))
	default:
		c.State, c.Since, c.Detail = client.Down, time.Time{}, "its daemon has stopped reporting"
	}
	failsSinceJoin := c.Failed() && c.Since.Sub(h.Joined) < CheckTime
	if failsSinceJoin && sv.now.Sub(h.Joined) < joinGrace {
		c.State, c.Since, c.Detail = client.Unknown, time.Time{}, ""
	}
	return c
}

// server is the state of a store or switch, as all hosts see it.
func (sv Survey) server(kind, address string) client.Component {
	c := client.Component{Kind: kind, Name: address}
	if host, _, err := net.SplitHostPort(address); err == nil {
		c.Machine = host
		for _, h := range sv.nodes {
			if h.Address == host {
				c.Machine = h.Name
			}
		}
	}
	return sv.withState(c, c.Subject())
}

// Components lists all nodes, then the stores and switches that the VMs use, then links.
func (sv Survey) Components(vms []registry.VMInfo) (list []client.Component) {
	for _, h := range sv.nodes {
		list = append(list, sv.Node(h))
	}
	servers := map[string]client.Component{}
	for _, v := range vms {
		for _, c := range v.Health {
			if c.Kind == client.KindStore || c.Kind == client.KindSwitch {
				servers[c.Subject()] = sv.server(c.Kind, c.Name)
			}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(servers)) {
		list = append(list, servers[key])
	}
	_, links := sv.links()
	return append(list, links...)
}
