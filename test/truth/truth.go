// SPDX-License-Identifier: Apache-2.0

// Package truth compares what tandem says and decides with what a VM's client experiences.
//
// A scenario is a site and a list of steps, in one line of text:
//
//	tag=card witness=outside port: vlan@b start; service move; repair
//
// The actions of a step follow each other within seconds, and the cluster then gets some time. Simulate runs a scenario
// with the real packages probe, judge, cluster and notify, on a model of the LAN (lan.go) and of the copies (sim.go).
// It checks six rules (rules.go). The end-to-end test TestTruth runs the same text on real daemons, and compares.
package truth

import (
	"fmt"
	"slices"
	"strings"
)

// Site is how two servers, a witness, a guest and its client are connected.
type Site struct {
	Witness     Place
	Tag         Tagging
	TwoNetworks bool // the cluster has a network of its own
	Jumbo       bool
	DHCP        bool
	Firewall    bool // the guest drops the hosts' pings and connections
	Port        bool // the VM has a --service-port
	Deaf        bool // no neighbour answers the hosts' ARP requests
	Told        bool // the operator has given the guest's address, and a check that expects an answer
	ProxyARP    bool // the router answers all ARP requests in the guest's VLAN, and passes the packets on
	EVPN        bool // the switches answer ARP requests for the guest from their table, while its port passes its frames
	Automatic   bool // the guest is reset if a check fails, and started if it powers off (automatic.go)
}

// Place is where the witness is.
type Place string

// The places. Behind a router, the hosts can reach the guest through that router too.
const (
	Inside  Place = "inside" // the guest's VLAN
	Outside Place = "outside"
	Routed  Place = "routed"
)

// Tagging says who gives the guest's frames a VLAN tag.
type Tagging string

// The kinds of tagging.
const (
	Untagged Tagging = "none"
	ByCard   Tagging = "card"
	ByGuest  Tagging = "guest"
)

// Kind is what an action does.
type Kind string

// These are faults of one machine's switch port.
const (
	NoVLAN     Kind = "vlan"
	StickyMAC  Kind = "mac"      // it drops frames from the guest's MAC address
	BlockedMAC Kind = "mac-both" // and those to it
	SmallMTU   Kind = "mtu"
	LossIn     Kind = "loss-in" // nothing reaches the machine
	LossOut    Kind = "loss-out"
)

// These faults are the same on every host.
const (
	DeadService Kind = "service"
	HungService Kind = "hang" // the guest's kernel still accepts connections
	HungGuest   Kind = "freeze"
	DeadDHCP    Kind = "dhcp-server"
	NewAddress  Kind = "address"
	Duplicate   Kind = "duplicate"
)

// These are events.
const (
	Start         Kind = "start"
	Stop          Kind = "stop"
	Move          Kind = "move"     // tandem migrate
	Failover      Kind = "failover" // the primary's host loses power, if the VM has a backup
	Return        Kind = "return"   // and gets it back
	Reboot        Kind = "reboot"   // of the guest
	RestartDaemon Kind = "daemon"   // of one machine
	PowerCut      Kind = "power-cut"
	Accept        Kind = "accept"   // tandem ft accept
	PowerOff      Kind = "poweroff" // inside the guest
	Mute          Kind = "mute"     // each condition that lasts
	Repair        Kind = "repair"   // of all faults
)

var (
	places      = []Place{Inside, Outside, Routed}
	taggings    = []Tagging{Untagged, ByCard, ByGuest}
	machines    = []string{"a", "b", witness}
	portFaults  = []Kind{NoVLAN, StickyMAC, BlockedMAC, SmallMTU, LossIn, LossOut}
	guestFaults = []Kind{DeadService, HungService, HungGuest, DeadDHCP, NewAddress, Duplicate}
	events      = []Kind{Start, Stop, Move, Failover, Return, Reboot, PowerCut, Accept, PowerOff, Mute, Repair}
)

const witness = "w"

// Action is a fault that arises, or an event.
type Action struct {
	Kind    Kind
	Machine string // a, b or w, if the kind needs one
}

func (a Action) String() string { return strings.TrimSuffix(string(a.Kind)+"@"+a.Machine, "@") }

// Scenario is what happens at a site.
type Scenario struct {
	Site
	Steps [][]Action
}

type option struct {
	name string
	set  *bool
}

func (s *Site) options() []option {
	return []option{{"two-networks", &s.TwoNetworks}, {"jumbo", &s.Jumbo}, {"dhcp", &s.DHCP}, {"firewall", &s.Firewall}, {"port", &s.Port}, {"deaf", &s.Deaf},
		{"told", &s.Told}, {"proxy-arp", &s.ProxyARP}, {"evpn", &s.EVPN}, {"automatic", &s.Automatic}}
}

func (s Scenario) String() string {
	text := fmt.Sprintf("tag=%s witness=%s", s.Tag, s.Witness)
	for _, o := range s.options() {
		if *o.set {
			text += " " + o.name
		}
	}
	var steps []string
	for _, step := range s.Steps {
		steps = append(steps, strings.Trim(fmt.Sprint(step), "[]"))
	}
	return text + ": " + strings.Join(steps, "; ")
}

// Parse reads a scenario.
func Parse(text string) (Scenario, error) {
	s := Scenario{Site: Site{Witness: Inside, Tag: Untagged}}
	site, steps, _ := strings.Cut(text, ":")
	for word := range strings.FieldsSeq(site) {
		name, value, _ := strings.Cut(word, "=")
		switch at := slices.IndexFunc(s.options(), func(o option) bool { return o.name == word }); {
		case at >= 0:
			*s.options()[at].set = true
		case name == "tag" && slices.Contains(taggings, Tagging(value)):
			s.Tag = Tagging(value)
		case name == "witness" && slices.Contains(places, Place(value)):
			s.Witness = Place(value)
		default:
			return s, fmt.Errorf("a site has no property %q: see the type Site", word)
		}
	}
	for step := range strings.SplitSeq(steps, ";") {
		var actions []Action
		for word := range strings.FieldsSeq(step) {
			kind, machine, _ := strings.Cut(word, "@")
			known := slices.Concat(guestFaults, events, temptations)
			if machine != "" {
				known = append(slices.Clone(portFaults), RestartDaemon)
			}
			if !slices.Contains(known, Kind(kind)) || machine != "" && !slices.Contains(machines, machine) {
				return s, fmt.Errorf("there is no action %q: see the type Kind", word)
			}
			actions = append(actions, Action{Kind(kind), machine})
		}
		s.Steps = append(s.Steps, actions)
	}
	return s, nil
}
