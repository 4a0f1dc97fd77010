// SPDX-License-Identifier: Apache-2.0

// Package truth compares what tandem says and decides with what a VM's client experiences.
//
// A scenario is a site and a list of steps, in one line of text:
//
//	tag=card witness=outside port: vlan@b start; service move; repair
//
// The actions of a step follow each other within seconds, and the cluster then gets some time. Simulate runs a scenario
// on three real daemons (package machines) and a model of the LAN (lan.go), and checks nine rules (rules.go). The
// end-to-end test TestTruth runs the same text with real guests, networks and etcd, and compares.
package truth

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"tandem/internal/cluster/registry"
	"tandem/internal/host/nic"
	"tandem/internal/host/volume"
	"tandem/test/matrix"
)

// Site is how two servers, a witness, a guest and its client are connected.
type Site struct {
	// Setup with a routed card has an untagged LAN, whose filters for the guest go by its IP address (routed.go).
	matrix.Setup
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
	Fast        bool // the VM has --failover-time 50ms
}

// usual is the Setup of a scenario that names no other.
var usual = matrix.Setup{Card: nic.KindBridge, Disk: volume.KindReplicated, Shape: registry.Witnessed, Backups: 1}

func (s Site) isRouted() bool { return s.Card == nic.KindRouted }

// isPrivate reports whether the guest is on no LAN. Its client is then another guest, on whichever server has the primary.
func (s Site) isPrivate() bool { return s.Card == nic.KindPrivate }

// address is where the client expects the guest.
func (s Site) address() netip.Addr {
	if s.isPrivate() {
		return privateAddress
	}
	return usualAddress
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
	BlockedMAC Kind = "mac-both" // it also drops frames to that address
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

// DeafRouter lets the router of a routed guest ignore the primary.
const DeafRouter Kind = "deaf-router"

// Only Random has these faults.
const (
	Cable       Kind = "cable"   // a machine loses all its networks
	Split       Kind = "split"   // it loses only the cluster's
	Busy        Kind = "busy"    // its copies stand still for 0.3 s in every 3 s
	DeadNetwork Kind = "network" // inside the guest
	FullDisk    Kind = "full"    // a file system of the guest
)

// These are events.
const (
	Failover Kind = "failover" // the primary's host loses power, if the VM has a backup
	Return   Kind = "return"   // all machines and daemons come back
	Reboot   Kind = "reboot"   // of the guest
	PowerOff Kind = "poweroff" // inside the guest
	PowerCut Kind = "power-cut"
	Election Kind = "election" // the backup crashes just as etcd's leader has a Blip, and some writes are applied late or never
	Repair   Kind = "repair"   // of all faults
)

// These happen to one machine.
const (
	Off           Kind = "off"
	On            Kind = "on"
	Blip          Kind = "blip"  // it loses the cluster's network for 3 s
	Crash         Kind = "crash" // of its copy
	RestartDaemon Kind = "daemon"
	RestartTwice  Kind = "twice" // the daemon is stopped again while it starts
	KillDaemon    Kind = "kill"  // the daemon is killed, and starts again
	StopDaemon    Kind = "halt"
)

// These are an operator's commands. The last three name a server.
const (
	Start    Kind = "start"
	Stop     Kind = "stop"
	Move     Kind = "move"   // tandem migrate
	Accept   Kind = "accept" // tandem ft accept
	Mute     Kind = "mute"   // each condition that lasts
	LinkDown Kind = "link-down"
	LinkUp   Kind = "link-up"
	Quicken  Kind = "quicken"  // --failover-time 50ms
	Slacken  Kind = "slacken"  // the default again
	Rollback Kind = "rollback" // restore etcd to just before a reboot of the guest, and confirm that
	Advice   Kind = "advice"   // whatever the remedies say, until the VM is protected
	Dead     Kind = "dead"     // tandem cluster dead, typed there
	Evacuate Kind = "evacuate"
	Restore  Kind = "restore"
)

// Random does not have these commands.
const (
	DeadThenOff  Kind = "dead-off" // Dead, and the server loses power as soon as it has answered
	NoTieBreaker Kind = "no-ties"
)

var (
	places        = []Place{Inside, Outside, Routed}
	taggings      = []Tagging{Untagged, ByCard, ByGuest}
	names         = []string{"a", "b", witness}
	portFaults    = []Kind{NoVLAN, StickyMAC, BlockedMAC, SmallMTU, LossIn, LossOut}
	guestFaults   = []Kind{DeadService, HungService, HungGuest, DeadDHCP, NewAddress, Duplicate}
	events        = []Kind{Failover, Return, Reboot, PowerOff, PowerCut, Election, Repair}
	machineFaults = []Kind{Cable, Split, Busy}
	machineEvents = []Kind{Off, On, Blip, Crash, RestartDaemon, RestartTwice, KillDaemon, StopDaemon}
	commands      = []Kind{Start, Stop, Move, Accept, Mute, LinkDown, LinkUp, Quicken, Slacken, Rollback, Advice}
	hostCommands  = []Kind{Dead, Evacuate, Restore}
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
		{"told", &s.Told}, {"proxy-arp", &s.ProxyARP}, {"evpn", &s.EVPN}, {"automatic", &s.Automatic}, {"fast", &s.Fast}}
}

func (s Scenario) String() string {
	text := fmt.Sprintf("tag=%s witness=%s", s.Tag, s.Witness)
	if s.Setup != usual {
		text += " " + strings.ReplaceAll(s.Setup.String(), ",", " ")
	}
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
	s := Scenario{Site: Site{Setup: usual, Witness: Inside, Tag: Untagged}}
	site, steps, _ := strings.Cut(text, ":")
	for word := range strings.FieldsSeq(site) {
		name, value, _ := strings.Cut(word, "=")
		switch at := slices.IndexFunc(s.options(), func(o option) bool { return o.name == word }); {
		case at >= 0:
			*s.options()[at].set = true
		case s.Set(name, value):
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
			known := slices.Concat(guestFaults, events, commands, falseResetCauses, []Kind{DeadNetwork, FullDisk, NoTieBreaker, DeafRouter})
			if machine != "" {
				known = slices.Concat(portFaults, machineFaults, machineEvents)
			}
			if machine != "" && machine != witness {
				known = slices.Concat(known, hostCommands, []Kind{DeadThenOff})
			}
			if !slices.Contains(known, Kind(kind)) || machine != "" && !slices.Contains(names, machine) {
				return s, fmt.Errorf("there is no action %q: see the type Kind", word)
			}
			actions = append(actions, Action{Kind(kind), machine})
		}
		s.Steps = append(s.Steps, actions)
	}
	return s, nil
}
