// SPDX-License-Identifier: Apache-2.0

package probe

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/nic"
)

// maxAddresses bounds the lists that are read from a copy's status.
const maxAddresses = 64

// watch holds what one call of Step needs to test one VM.
type watch struct {
	*Prober
	vm             registry.VM
	cards          []nic.Card
	proof          registry.Proof
	here           Copy // zero if this host has none
	addresses      []registry.GuestAddress
	serviceAddress netip.Addr // the --service-address, if the VM has one

	primaryCopy registry.Copy

	own     registry.Evidence
	others  []registry.Evidence // of the other hosts, under the same primary
	primary registry.Evidence   // the evidence of the primary's host, if that is another host
}

// watch begins the work on a VM, if this host has to test it. A suspect host keeps testing, because only a pass clears it.
func (p *Prober) watch(v registry.VM, copies []Copy, own registry.Evidence) (*watch, bool) {
	s, claim := p.records, p.records.Claims[v.Name]
	at := slices.IndexFunc(copies, func(c Copy) bool { return c.VM == v.Name })
	if at < 0 && !p.testsWithoutCopy(v) {
		return nil, false
	}
	w := &watch{Prober: p, vm: v, proof: s.Proof(v), serviceAddress: v.Spec.ServiceAddress, own: own}
	if at >= 0 {
		w.here = copies[at]
	}
	w.cards, w.own.Owner = v.Cards(), claim.Owner
	w.primaryCopy = s.Copies[v.Name][claim.Node]
	for _, h := range s.Nodes {
		if report := s.Alive[h.Name].Health; h.Name != p.self && report != nil && report.Evidence[v.Name].Owner == claim.Owner {
			w.others = append(w.others, report.Evidence[v.Name])
			if h.Name == claim.Node {
				w.primary = report.Evidence[v.Name]
			}
		}
	}
	used := w.primary.Addresses
	if w.here.Primary {
		used = append(addressesOf(w.here), configuredAddress(v.Spec)...)
	}
	for _, a := range slices.Concat(w.givenAddresses(), w.proof.Addresses, used) {
		if w.isPossible(a) && !slices.Contains(w.addresses, a) {
			w.addresses = append(w.addresses, a)
		}
	}
	w.putServiceAddressFirst()
	if w.here.Primary {
		w.own.Addresses = w.addresses
	}
	return w, v.Power
}

// testsWithoutCopy reports whether this host tests the VM although it has no copy of it.
func (p *Prober) testsWithoutCopy(v registry.VM) bool {
	s, vm := p.records, v.Name
	if s.Dumped { // the records are too old to tell
		return true
	}
	runs := s.Copies[vm][s.Claims[vm].Node].Alive
	return runs && (replacesBackupHost(s, vm, p.self) || slices.Contains(s.Proof(v).Suspects, p.self) || isRouted(v))
}

// isPossible reports whether the guest could use an address. The address may come from a copy's untrusted status.
func (w *watch) isPossible(a registry.GuestAddress) bool {
	if !a.IP.IsValid() || a.Card < 0 || a.Card >= len(w.cards) {
		return false
	}
	taggedTwice := a.VLAN != 0 && w.cards[a.Card].VLAN != 0
	return w.mayHave(a) && !taggedTwice
}

// putServiceAddressFirst puts the service address first, so that the other hosts ask for it. If the guest has not been seen to use it,
// it is looked for in each of the guest's segments.
func (w *watch) putServiceAddressFirst() {
	if !w.serviceAddress.IsValid() {
		return
	}
	isServiceAddress := func(a registry.GuestAddress) bool { return a.IP == w.serviceAddress }
	first := slices.DeleteFunc(slices.Clone(w.addresses), func(a registry.GuestAddress) bool { return !isServiceAddress(a) })
	if len(first) == 0 {
		for card := range w.cards {
			for _, vlan := range w.vlansOf(card) {
				first = append(first, registry.GuestAddress{Card: card, VLAN: vlan, IP: w.serviceAddress})
			}
		}
	}
	w.addresses = append(first, slices.DeleteFunc(w.addresses, isServiceAddress)...)
}

// replacesBackupHost reports whether a host tests a VM instead of a backup's host. The first other host that is up does so while no such host has a copy.
func replacesBackupHost(s *registry.Snapshot, vm, host string) bool {
	first := ""
	for _, h := range s.Nodes {
		if _, up := s.Alive[h.Name]; up && h.Name != s.Claims[vm].Node {
			first = cmp.Or(first, h.Name)
			if s.Copies[vm][h.Name].Alive {
				return false
			}
		}
	}
	return first == host
}

// addressesOf returns the addresses that a primary has seen its guest use. If it has seen none, it uses the first IPv4 address that the agent reports.
func addressesOf(p Copy) (list []registry.GuestAddress) {
	for _, a := range p.Status.Addresses[:min(len(p.Status.Addresses), maxAddresses)] {
		list = append(list, registry.GuestAddress{Card: a.Card, VLAN: a.VLAN, IP: a.IP.WithZone("")})
	}
	if agent := p.Status.Agent; agent != nil && !slices.ContainsFunc(list, func(a registry.GuestAddress) bool { return a.IP.Is4() }) {
		for _, text := range agent.Addresses {
			if a, err := netip.ParsePrefix(text); err == nil && a.Addr().Is4() {
				return append(list, registry.GuestAddress{IP: a.Addr()})
			}
		}
	}
	return list
}

// configuredAddress returns the address on the kernel command line. A guest with a fixed address may never send anything by itself.
func configuredAddress(s vmspec.Spec) []registry.GuestAddress {
	for word := range strings.FieldsSeq(s.Append) {
		if value, is := strings.CutPrefix(word, "tandem.ip="); is {
			value, _, _ = strings.Cut(value, "/")
			if ip, err := netip.ParseAddr(value); err == nil && ip.Is4() {
				return []registry.GuestAddress{{IP: ip}}
			}
		}
	}
	return nil
}

// test makes all tests of the VM that are due, and returns this host's evidence.
func (w *watch) test() registry.Evidence {
	for card, c := range w.cards {
		if ask := nic.Match[askCard](c.Network(), cardTests{w}); ask != nil && !c.Down {
			ask(card)
		}
	}
	if w.vm.Spec.Service != 0 && len(w.cards) > 0 {
		w.askPort()
	}
	w.askChecks()
	return w.own
}

// askCard makes the tests of one card.
type askCard func(card int)

// cardTests implements nic.Cases. On the networks without tests, the guest is asked only through its port and its checks.
type cardTests struct{ w *watch }

func (cardTests) None() askCard               { return nil }
func (cardTests) User() askCard               { return nil }
func (cardTests) Switch(nic.Switch) askCard   { return nil }
func (t cardTests) Routed(nic.Routed) askCard { return t.w.askRouted }

func (t cardTests) Tap(tap nic.Tap) askCard {
	if tap.Bridge == "" {
		return nil
	}
	return func(card int) { t.w.askOnBridge(card, tap.Bridge) }
}

func (w *watch) askOnBridge(card int, bridge string) {
	c := w.cards[card]
	for _, vlan := range w.vlansOf(card) {
		q := Question{VM: w.vm.Name, Segment: registry.Segment{Card: card, VLAN: vlan}, Card: c, LAN: LAN{bridge, cmp.Or(c.VLAN, vlan)}, Local: w.here.Primary}
		w.askGuest(q)
		w.askNeighbours(q)
	}
}

// vlansOf lists the tags with which the guest uses a card, beginning with 0 for none.
func (w *watch) vlansOf(card int) []uint16 {
	list := []uint16{0}
	for _, a := range w.addresses {
		if a.Card == card && !slices.Contains(list, a.VLAN) {
			list = append(list, a.VLAN)
		}
	}
	return list
}

// askGuest asks for the guest's addresses in one segment. Other hosts ask only for the first address that answers the primary's host.
func (w *watch) askGuest(q Question) {
	onPrimary, mac := w.primary.Find(client.TestAddress, q.Segment), q.Card.MAC.String()
	for _, a := range w.addresses {
		if a.Segment() == q.Segment && (len(onPrimary.Answering) == 0 || a.IP == onPrimary.Answering[0]) {
			q.Stations = append(q.Stations, registry.Station{MAC: mac, IP: a.IP})
		}
	}
	if len(q.Stations) == 0 {
		return
	}
	w.ask(client.TestAddress, q, w.guestPause(), onPrimary.Passes())
	w.ask(client.TestPing, q, askEvery, w.primary.Find(client.TestPing, q.Segment).Passes())
	if q.Local {
		w.findDuplicates(q)
	}
}

// guestPause is short while the status waits for a guest's first answer.
func (w *watch) guestPause() time.Duration {
	if w.proof.Starting {
		return time.Second
	}
	return askEvery
}

// askPort connects to the service port, which is checked only over IPv4.
func (w *watch) askPort() {
	serviceAddress := w.serviceAddress
	if !serviceAddress.Is4() {
		serviceAddress = netip.Addr{}
	}
	q := w.serviceQuestion(serviceAddress)
	q.Port = w.vm.Spec.Service
	w.ask(client.TestPort, q, w.guestPause(), w.primary.Find(client.TestPort, q.Segment).Passes())
}

// serviceQuestion returns a question to where clients find the guest: the given address, or else an address of the first card that answers.
func (w *watch) serviceQuestion(serviceAddress netip.Addr) Question {
	q := Question{VM: w.vm.Name, Local: w.here.Primary, Firewalled: len(w.vm.Spec.Rules()) > 0}
	last, _ := netip.ParseAddr(observe.GuestOf(w.records, w.vm.Name, w.self))
	ip, best := cmp.Or(serviceAddress, last), -1
	for _, a := range w.addresses {
		eligible := a.Card == 0 && a.IP.Is4() && a.IP.IsGlobalUnicast()
		if serviceAddress.IsValid() {
			eligible = a.IP == serviceAddress
		}
		rank := 0
		if slices.Contains(w.own.Find(client.TestAddress, a.Segment()).Answering, a.IP) || slices.Contains(w.primary.Find(client.TestAddress, a.Segment()).Answering, a.IP) {
			rank = 2
		}
		if len(w.proof.Addresses) == 0 && a.IP == last { // otherwise the addresses that it has had for longest come first
			rank++
		}
		if eligible && rank > best {
			ip, best, q.Segment = a.IP, rank, a.Segment()
		}
	}
	if len(w.cards) > 0 {
		q.Card = w.cards[q.Segment.Card]
	}
	q.Stations = []registry.Station{{IP: ip}}
	return q
}

// ask repeats a question when that is due, and adds its finding.
//
// A failure counts against a host when it contrasts with a similar test that passes, and contrast says whether that
// test does. After a repair, the tests pass again one by one. So a failure is steady only once it has been repeated since
// that test, or a more basic one of this host, has begun to pass. That holds however slowly the questions leave.
func (w *watch) ask(test client.Test, q Question, pause time.Duration, contrast bool) {
	passing := 0
	for _, passes := range []bool{contrast, w.own.Find(client.TestFrames, q.Segment).Passes(), w.own.Find(client.TestAddress, q.Segment).Passes()} {
		if passes {
			passing++
		}
	}
	s := w.repeat(test, q, pause, passing)
	if s.last.Impossible {
		if test == client.TestPort {
			w.service[w.vm.Name] = append(w.service[w.vm.Name], ServiceTest{Check: true})
		}
		return
	}
	f := s.finding(slices.Contains(w.proof.Passed, registry.HostTest{Host: w.self, Test: test, Segment: q.Segment}), w.now)
	f.Test, f.Card, f.VLAN = test, q.Segment.Card, q.Segment.VLAN
	if test == client.TestPort || test == client.TestAddress {
		usable := f.Result != client.Ignored || f.Refused
		w.addServiceTest(f, ServiceTest{Usable: usable, Fails: s.fails(), Passed: s.passed, MaxAge: askEvery + 2*AskTime}, s.interruption, s.boot)
	}
	if test == client.TestPort {
		w.markOverdue(&s.boot.streak, vmspec.PortCheck, 2, &f)
	}
	switch {
	case !f.Passes():
	case test == client.TestAddress:
		for _, station := range s.answering {
			f.Answering = append(f.Answering, station.IP)
		}
	case !test.AsksGuest():
		f.Station = s.answering[0]
	}
	w.own.Add(f)
}

func (w *watch) repeat(test client.Test, q Question, pause time.Duration, passing int) *series {
	s := w.seriesOf(test, q)
	if test.AsksGuest() {
		s.boot.follow(w.primaryCopy)
	}
	if !s.used.Equal(w.now) { // or else another VM on the same LAN has done this
		if passing > s.passing && s.missed > 0 {
			s.since, s.confirmed = w.now, 0
		}
		s.used, s.passing = w.now, passing
	}
	if s.isDue(pause, w.now) {
		q.Test, q.series, s.running, s.asked = test, s, true, w.now
		w.due = append(w.due, q)
	}
	return s
}

func (w *watch) seriesOf(test client.Test, q Question) *series {
	key := seriesKey{test: test, vm: q.VM, owner: w.own.Owner, segment: q.Segment, number: int(q.Port)}
	if test == client.TestNeighbour || test == client.TestFullSize {
		key = seriesKey{test: test, lan: q.LAN, number: q.Size}
	}
	s := w.series[key]
	if s == nil {
		s = &series{}
		w.series[key] = s
	}
	return s
}

// passesElsewhere reports whether another host passes a test.
func (w *watch) passesElsewhere(test client.Test, in registry.Segment) bool {
	return slices.ContainsFunc(w.others, func(e registry.Evidence) bool { return e.Find(test, in).Passes() })
}
