// SPDX-License-Identifier: Apache-2.0

package evidence

import (
	"context"
	"crypto/sha256"
	"net/netip"
	"slices"
	"sync"
	"time"

	"tandem/client"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/lan"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
)

// This file gives servers a sign of life from each other on the networks that have no test frames (nic.SignOfLife). Each server
// stores its addresses on those networks in its record, and the others send pulses there. That needs no quorum.

// PulseEvery is the time between two pulses. Several in a row must be lost before the tie-breaker takes a server for silent.
const PulseEvery = 500 * time.Millisecond

// maxPulseAddresses bounds the addresses of one server.
const maxPulseAddresses = 4

func pulsesToward(spec vmspec.Spec) (hosts []string) {
	for _, c := range spec.Cards {
		hosts = append(hosts, c.Network().SignOfLife().PulsesToward...)
	}
	return hosts
}

// ReportAddresses stores where this server wants to get pulses, and whether it misses them, so that the next daemon knows that.
// It keeps the old addresses while their devices are down.
func (ec *Collector) ReportAddresses(ctx context.Context, c *etcd.Client, s *registry.Snapshot, _ time.Time) error {
	var hosts []string
	for _, v := range s.VMs {
		hosts = append(hosts, pulsesToward(v.Spec)...)
	}
	slices.Sort(hosts)
	var own []netip.Addr
	for _, host := range slices.Compact(hosts) {
		if ip := ec.lan.AddressToward(host); ip.IsValid() && !slices.Contains(own, ip) && len(own) < maxPulseAddresses {
			own = append(own, ip)
		}
	}
	self, known := s.Node(ec.records.Self())
	misses := ec.missesPulses(self)
	if isDown := len(own) == 0 && len(hosts) > 0; !known || isDown || slices.Equal(self.PulseAddresses, own) && self.MissesPulses == misses {
		return nil
	}
	self.PulseAddresses, self.MissesPulses = own, misses
	return c.SaveNode(ctx, s, self)
}

// missesPulses is what this daemon has found, or what an earlier one has found if no pulse has arrived since.
func (ec *Collector) missesPulses(self client.Node) bool {
	return len(self.PulseAddresses) > 0 && (ec.health.MissesPulses.Load() || self.MissesPulses && !ec.everPulsed.Load())
}

// SendPulses is a controller's pass. Two servers always send them, because fencing begins within seconds. More servers need them
// only when an operator says that one is off.
func (ec *Collector) SendPulses(context.Context) {
	s := ec.records.Last()
	self, known := s.Node(ec.records.Self())
	partner, isPair := s.Partner(self.Name)
	ec.watchPulses(s, self, partner)
	for _, h := range s.Nodes {
		_, up := s.Alive[h.Name]
		if needed := isPair || !up || ec.health.Current() == nil; known && needed && h.Name != self.Name {
			for _, to := range h.PulseAddresses[:min(len(h.PulseAddresses), maxPulseAddresses)] {
				ec.lan.SendPulse(to, pulseOf(s, self))
			}
		}
	}
}

// exchangeTime limits one exchange with a switch, so that a switch that is down does not keep this server from the others.
const exchangeTime = 2 * time.Second

// PulseThroughSwitches is a controller's pass. While another server is lost, the VMs' switches pass on the pulses too, because a
// firewall may drop those that go directly.
func (ec *Collector) PulseThroughSwitches(ctx context.Context) {
	s := ec.records.Last()
	self, known := s.Node(ec.records.Self())
	if !known || self.Witness {
		return
	}
	var wg sync.WaitGroup
	ctx, cancel := context.WithTimeout(ctx, exchangeTime)
	defer cancel()
	for _, h := range s.Nodes {
		if _, up := s.Alive[h.Name]; h.Witness || h.Name == self.Name || up && ec.health.Current() != nil {
			continue
		}
		for _, address := range switchesOf(s.VMs) {
			wg.Go(func() {
				asked := time.Now()
				if age, err := ec.lan.ExchangePulses(ctx, address, pulseOf(s, self), pulseOf(s, h)); err == nil {
					ec.health.NoteAlive(h.Name, asked.Add(-age))
				}
			})
		}
	}
	wg.Wait()
}

func switchesOf(vms []registry.VM) (addresses []string) {
	for _, v := range vms {
		for _, p := range v.Spec.Paths() {
			if p.Kind == client.KindSwitch && !slices.Contains(addresses, p.Address) {
				addresses = append(addresses, p.Address)
			}
		}
	}
	return addresses
}

// pulsesLostAfter is how long a server that is up may go unheard. It is much longer than a lease outlasts its server.
const pulsesLostAfter = 30 * time.Second

// watchPulses notes whether the pulses of the other of two servers fail to arrive. That holds until one arrives, also while that server is down.
func (ec *Collector) watchPulses(s *registry.Snapshot, self, partner client.Node) {
	_, up := s.Alive[partner.Name]
	switch now := time.Now(); {
	case len(self.PulseAddresses) == 0, ec.partnerPulsed.Swap(false):
		ec.pulseDue = now.Add(pulsesLostAfter)
		ec.health.MissesPulses.Store(false)
	case ec.missesPulses(self):
		ec.health.MissesPulses.Store(true)
	case !up, ec.health.Current() == nil, ec.pulseDue.IsZero():
		ec.pulseDue = now.Add(pulsesLostAfter)
	case now.After(ec.pulseDue):
		ec.health.MissesPulses.Store(true)
	}
}

// pulseOf returns the value of a server's pulses, which a stranger can't guess.
func pulseOf(s *registry.Snapshot, h client.Node) lan.Pulse {
	return sha256.Sum256([]byte("pulse " + s.Identity.ID + " " + h.Name + " " + h.MachineKey))
}

func (ec *Collector) pulsed(p lan.Pulse) {
	s := ec.records.Last()
	for _, h := range s.Nodes {
		if h.Name != ec.records.Self() && pulseOf(s, h) == p {
			ec.health.NoteAlive(h.Name, time.Now())
			ec.everPulsed.Store(true)
			ec.partnerPulsed.Store(true)
		}
	}
}

// notePrimaries takes a guest's answer to the host of its backup as a sign of life from its primary's server, in case pulses are
// filtered. On these networks, no switch can answer instead of the guest. The caller holds ec.mu.
func (ec *Collector) notePrimaries(replicas []processes.Replica) {
	s := ec.records.Last()
	for _, p := range replicas {
		v, _ := s.VM(p.VM)
		partner, isPair := s.Partner(ec.records.Self())
		if cards := v.Spec.Cards; !isPair || p.Status.Role != observe.RoleBackup || len(cards) != 1 || len(pulsesToward(v.Spec)) == 0 {
			continue
		}
		for _, t := range ec.prober.Service(p.VM) {
			if !t.Inside && t.Passed.Before(p.Heard) { // so the answer was not that of this copy, after it went live
				ec.health.NoteAlive(partner.Name, t.Passed)
			}
		}
	}
}
