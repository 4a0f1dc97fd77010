// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"tandem/host/nbd"
	"tandem/netswitch"
	"tandem/registry"
)

// Health is found out in three steps:
//
//  1. Every host checks the stores, switches, bridges and etcd members that VMs depend on, and
//     publishes the results in its Alive record (healthcheck.go).
//  2. A survey combines the results of all hosts into the state of each component (this file) and
//     of each VM (healthvm.go). It reads only the registry, so all hosts come to the same result.
//  3. Changes become events, once for the whole cluster (healthlog.go, healthwatch.go).
//
// A host whose own checks fail is unfit for the VMs that need those things, and they move away (fitness.go).

// Component is something that VMs depend on, and its state.
type Component struct {
	Kind    string    `json:"kind"`
	Name    string    `json:"name"`              // of a host, HOST:PORT of a store or switch, VM/SLOT of a disk
	Machine string    `json:"machine,omitempty"` // that runs a store or switch: a node's name, or else an address
	State   string    `json:"state"`
	Since   time.Time `json:"since,omitzero"`   // when it failed or recovered, if that is known
	Detail  string    `json:"detail,omitempty"` // what is wrong
	Cause   string    `json:"cause,omitempty"`  // kind and name of another component whose failure explains this one
}

// Kinds of components.
const (
	KindHost    = "host"
	KindWitness = "witness"
	KindEtcd    = "etcd"
	KindStore   = "store"
	KindSwitch  = "switch"
	KindBridge  = "bridge"
	KindDisk    = "disk"
	KindLink    = "link"  // a network between two machines
	KindDrive   = "drive" // the file system that holds a host's replicated disks

	// These are checked, and reported as a host or witness and as a disk.
	kindMember = "member"
	kindExport = "export"
)

// States of components.
const (
	Up       = "up"
	Degraded = "degraded" // only some hosts reach it; of a replicated disk, only one copy is current
	Down     = "down"
	Unknown  = "unknown" // no host has checked it
)

// Subject identifies the component in checks, outages and events.
func (c Component) Subject() string { return subject(c.Kind, c.Name) }

func subject(kind, name string) string { return strings.TrimSpace(kind + " " + name) }

// Title names the component in a sentence.
func (c Component) Title() string {
	if vm, slot, ok := strings.Cut(c.Name, "/"); ok && c.Kind == KindDisk {
		return "disk " + slot + " of " + vm
	}
	if c.Machine != "" && !strings.Contains(c.Name, c.Machine+":") && !strings.Contains(c.Name, "["+c.Machine+"]") {
		return c.Subject() + " on " + c.Machine
	}
	return c.Subject()
}

// String is a sentence such as "store 10.0.0.9:10809 is down: connection refused".
func (c Component) String() string {
	return strings.TrimSuffix(fmt.Sprintf("%s is %s: %s", c.Title(), c.State, c.Detail), ": ")
}

// Failed reports whether the component is down or degraded.
func (c Component) Failed() bool { return c.State == Down || c.State == Degraded }

// survey holds the checks of all hosts at one moment.
type survey struct {
	nodes  []registry.Node
	alive  map[string]bool
	checks map[string]map[string]registry.Check // by subject and checking host
	now    time.Time
}

// joinGrace is how long a node that has just joined may be silent without counting as down.
const joinGrace = 15 * time.Second

func surveyOf(s *registry.Snapshot, now time.Time) survey {
	y := survey{nodes: s.Nodes, alive: map[string]bool{}, checks: map[string]map[string]registry.Check{}, now: now}
	for host, a := range s.Alive {
		y.alive[host] = true
		if a.Health != nil {
			y.add(host, a.Health.Checks)
		}
	}
	return y
}

// surveyAlone is the survey of a host that cannot read etcd and has only its own checks.
func surveyAlone(self string, nodes []registry.Node, checks []registry.Check, now time.Time) survey {
	y := survey{nodes: nodes, checks: map[string]map[string]registry.Check{}, now: now}
	y.add(self, checks)
	y.add(self, []registry.Check{{Subject: subject(kindMember, self)}})
	return y
}

func (y survey) add(host string, checks []registry.Check) {
	for _, c := range checks {
		if y.checks[c.Subject] == nil {
			y.checks[c.Subject] = map[string]registry.Check{}
		}
		y.checks[c.Subject][host] = c
	}
}

// judge sets a component's state from the checks of a subject: up if all pass, down if all fail.
func (y survey) judge(c Component, subject string) Component {
	checks := y.checks[subject]
	var failing []string
	var failed, recovered time.Time
	for _, host := range slices.Sorted(maps.Keys(checks)) {
		switch k := checks[host]; {
		case k.Trouble != "":
			failing, c.Detail = append(failing, host), cmp.Or(c.Detail, k.Trouble)
			if failed.IsZero() || k.Since.Before(failed) {
				failed = k.Since
			}
		case k.Since.After(recovered):
			recovered = k.Since
		}
	}
	switch {
	case len(checks) == 0:
		c.State = Unknown
	case len(failing) == 0:
		c.State, c.Since = Up, recovered
	case len(failing) == len(checks):
		c.State, c.Since = Down, failed
	default:
		c.State, c.Since, c.Detail = Degraded, failed, fmt.Sprintf("%s cannot reach it (%s)", strings.Join(failing, " and "), c.Detail)
	}
	return c
}

// trouble is what the first host that fails a check says about it.
func (y survey) trouble(subject string) (text string) {
	for _, host := range slices.Sorted(maps.Keys(y.checks[subject])) {
		text = cmp.Or(text, y.checks[subject][host].Trouble)
	}
	return text
}

// node is the state of a host or witness. A host is up while it renews its lease in etcd. A
// witness has no lease, so the hosts ask its etcd member.
func (y survey) node(h registry.Node) Component {
	c := y.judge(Component{Kind: KindHost, Name: h.Name}, subject(kindMember, h.Name))
	switch {
	case h.Witness:
		c.Kind = KindWitness
	case y.alive == nil: // etcd is unavailable: the check of its member is all that we know
	case y.alive[h.Name] && c.State == Up:
	case y.alive[h.Name]:
		c.State, c.Since, c.Detail = Up, time.Time{}, ""
	case c.Failed():
		c.State, c.Detail = Down, y.trouble(subject(kindMember, h.Name))
	default:
		c.State, c.Since, c.Detail = Down, time.Time{}, "its daemon has stopped reporting"
	}
	if starting := c.Since.Sub(h.Joined) < checkTime; c.Failed() && starting && y.now.Sub(h.Joined) < joinGrace {
		c.State, c.Since, c.Detail = Unknown, time.Time{}, ""
	}
	return c
}

// server is the state of a store or switch, as all hosts see it.
func (y survey) server(kind, address string) Component {
	c := Component{Kind: kind, Name: address}
	if host, _, err := net.SplitHostPort(address); err == nil {
		c.Machine = host
		for _, h := range y.nodes {
			if h.Address == host {
				c.Machine = h.Name
			}
		}
	}
	return y.judge(c, c.Subject())
}

// cluster lists all nodes, then the stores and switches that the VMs use, then links.
func (y survey) cluster(vms []VMInfo) (list []Component) {
	for _, h := range y.nodes {
		list = append(list, y.node(h))
	}
	servers := map[string]Component{}
	for _, v := range vms {
		for _, c := range v.Health {
			if c.Kind == KindStore || c.Kind == KindSwitch {
				servers[c.Subject()] = y.server(c.Kind, c.Name)
			}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(servers)) {
		list = append(list, servers[key])
	}
	_, links := y.links()
	return append(list, links...)
}

// storeOf splits a disk into its store's HOST:PORT and its export; ok is false for other disks.
func storeOf(disk registry.Disk) (store, export string, ok bool) {
	if !nbd.IsURL(disk.Address()) {
		return "", "", false
	}
	p := placeOf(disk)
	return net.JoinHostPort(p.host, p.port), p.disk, p.host != ""
}

// switchOf returns the address of a network's switch, without its parameters.
func switchOf(network string) (address string, ok bool) {
	full, ok := strings.CutPrefix(network, "switch:")
	_, _, address = netswitch.Opens(full)
	return address, ok
}

// bridgeOf returns the bridge that a network's tap joins.
func bridgeOf(network string) (bridge string, ok bool) {
	if !strings.HasPrefix(network, "tap:") {
		return "", false
	}
	_, bridge, _ = strings.Cut(network, ",bridge=")
	bridge, _, _ = strings.Cut(bridge, ",")
	return bridge, bridge != ""
}
