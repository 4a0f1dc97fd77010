// SPDX-License-Identifier: Apache-2.0

// Package probe decides which tests one host makes, and turns their outcomes into findings. It reads no clock and
// opens no socket: the daemon asks the questions (node/evidence), and so does the simulator.
//
// Every copy rehearses what it would need as the primary (rehearsal.go). The hosts ask each guest at its addresses
// (guest.go). When two servers stop hearing each other, only a third party can tell which of them is cut off, so they
// also ask the guest's neighbours (neighbours.go). Package judge draws the conclusions.
//
// # Why are a guest's neighbours asked by ARP?
//
// Two servers that stop hearing each other need a third party, and the witness is seldom in the guest's VLAN. Every
// IPv4 machine answers ARP, whatever its firewall, and the host needs no address there. A padded request tests the MTU,
// and one from the guest's MAC address tests port security. No request uses the guest's IP address, because that would
// redirect clients if the address had just moved or had a second owner.
package probe

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/control"
	"tandem/internal/host/nic"
)

// Prober makes the tests of one host. It is not safe for concurrent use.
type Prober struct {
	lanTimeout     time.Duration         // how long test frames may be lost
	copies         map[string]*copyState // by VM
	series         map[seriesKey]*series
	checks         map[checkKey]*checkSeries
	lans           map[LAN]*listener
	addressWatches map[lanAddress]*addressWatch
	guests         []string           // the MAC addresses of all cards
	guestsOf       *registry.Snapshot // the records from which guests was read

	// These are set by each call of Step.
	self    string
	records *registry.Snapshot
	now     time.Time
	due     []Question
	service map[string][]ServiceTest // by VM
}

// New returns a Prober. lanTimeout is how long test frames may be lost.
func New(lanTimeout time.Duration) *Prober {
	return &Prober{lanTimeout: lanTimeout, copies: map[string]*copyState{}, series: map[seriesKey]*series{}, checks: map[checkKey]*checkSeries{},
		lans: map[LAN]*listener{}, addressWatches: map[lanAddress]*addressWatch{}}
}

// Copy is a copy of a VM on this host.
type Copy struct {
	VM, Token string
	Primary   bool
	Status    *control.Status // untrusted, because the guest may have taken the copy over
	Heard     time.Time       // when it gave its Status
}

// LAN is a network as a host sees it.
type LAN struct {
	Bridge string
	VLAN   uint16 // the tag on the wire
}

// Question is a test that is due. Whoever asks it passes the outcome to Note.
type Question struct {
	Test         client.Test
	VM           string
	Segment      registry.Segment
	Card         nic.Card
	LAN          LAN
	Local        bool                // the guest runs on this host
	Firewalled   bool                // the VM has rules
	Stations     []registry.Station  // whom to ask
	Port         uint16              // of TestPort
	Size         int                 // of TestFullSize: the guest's MTU
	Check        vmspec.ServiceCheck // of TestCheck
	Secret       string              // of TestCheck: the value of its secret
	MayBeOtherVM bool                // of TestCheck: the records do not show that the address is this guest's alone

	series *series
	checks *checkSeries
}

// Outcome is the result of a Question.
type Outcome struct {
	Answering       []registry.Station // in the question's order
	Impossible      bool               // this host has no way to ask
	Refused, Routed bool               // as in registry.Finding
	Lasting         bool               // a check fails for a reason that a reboot does not end
	Detail          string             // why a check has failed, or is impossible
}

// Step returns this host's evidence for each VM, and the questions that are due.
func (p *Prober) Step(self string, s *registry.Snapshot, copies []Copy, now time.Time) (map[string]registry.Evidence, []Question) {
	if !now.After(p.now) { // a step is recognized by its time
		now = p.now.Add(time.Nanosecond)
	}
	p.self, p.records, p.now, p.due, p.service = self, s, now, nil, map[string][]ServiceTest{}
	all := p.rehearsals(copies)
	for _, v := range s.VMs {
		if w, watched := p.watch(v, copies, all[v.Name]); watched {
			all[v.Name] = w.test()
		}
	}
	maps.DeleteFunc(p.series, func(_ seriesKey, s *series) bool { return !s.used.Equal(now) })
	maps.DeleteFunc(p.checks, func(_ checkKey, s *checkSeries) bool { return !s.used.Equal(now) })
	maps.DeleteFunc(p.addressWatches, func(_ lanAddress, r *addressWatch) bool { return !r.used.Equal(now) })
	return all, p.due
}

// Note records the outcome of a question.
func (p *Prober) Note(q Question, o Outcome, now time.Time) {
	if q.checks != nil {
		q.checks.note(q.Check, o, now)
		return
	}
	q.series.note(o, q.Test.AsksGuest(), now)
}

// Same reports whether two sets of evidence differ only in their times, which change with every test.
func Same(a, b map[string]registry.Evidence) bool {
	return maps.EqualFunc(a, b, func(a, b registry.Evidence) bool {
		sameSource := a.Token == b.Token && a.Former == b.Former && a.Owner == b.Owner
		return sameSource && slices.Equal(a.Addresses, b.Addresses) &&
			slices.EqualFunc(a.Findings, b.Findings, sameFinding) && slices.EqualFunc(a.More, b.More, sameFinding)
	})
}

func sameFinding(a, b registry.Finding) bool {
	return a.Test == b.Test && a.Segment() == b.Segment() && a.Result == b.Result && a.Steady == b.Steady && a.Detail == b.Detail &&
		a.OnlySmall == b.OnlySmall && a.Earlier == b.Earlier && a.Refused == b.Refused && a.Routed == b.Routed && a.Station == b.Station &&
		a.Setting == b.Setting && a.Overdue == b.Overdue && a.Expired == b.Expired && slices.Equal(a.Responders, b.Responders) && slices.Equal(a.Answering, b.Answering)
}

// OneLine shortens an untrusted text, and replaces its control characters.
func OneLine(text string) string {
	return fmt.Sprintf("%.200s", strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, text))
}
