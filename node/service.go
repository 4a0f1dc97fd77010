// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"tandem/host/ram"
	"tandem/netswitch"
	"tandem/registry"
	"tandem/vmspec"
)

// service is what is known of the port at which a VM is to answer. The host of each copy
// looks now and then whether somebody takes a connection there, as create --wait-port does.
// A backup's host does so over the LAN, and so sees what a client sees.
type service struct {
	owner   string // the token of the primary
	port    uint16
	asked   time.Time
	under   bool  // a probe is
	missed  int   // probes since the last answer
	answers *bool // nil: not known
	worked  bool  // it has answered at some time, so this host has a route to it
	alone   int   // probes in a row that it answered while it did not answer a backup's host
}

// found notes what a probe found. One that is missed among others says more of the
// probe than of the service.
func (s *service) found(yes bool) {
	s.under = false
	if yes {
		s.missed, s.worked = 0, true
	} else {
		s.missed, s.alone = s.missed+1, 0
	}
	if yes || s.missed > 1 || s.answers == nil {
		s.answers = &yes
	}
}

// down reports a service that has stopped answering.
func (s *service) down() bool { return s.worked && !*s.answers }

// cutOff reports a service that answers only on its own host. After four probes, the other host would have noticed a recovery too.
func (s *service) cutOff() bool { return s.alone >= 4 }

// KindService is the kind of component that stands for a VM's service port. It is listed only while it is down.
const KindService = "service"

// addServiceDown corrects the status of a VM whose copies are in lockstep, but answer nobody.
func addServiceDown(i *VMInfo, copies map[string]registry.Copy) {
	if !i.Protected || copies[i.Primary.Node].Crash != "" {
		return
	}
	c := Component{Kind: KindService, Name: i.Name, State: Down}
	switch seenBy := missedBy(copies, i.Primary.Node); {
	case copies[i.Primary.Node].ServiceDown:
		c.Detail = fmt.Sprintf("port %d no longer answers: check the service in the guest with tandem console %s", i.Spec.Service, i.Name)
	case seenBy != "":
		c.Detail = fmt.Sprintf("port %d no longer answers host %s over the LAN: check the guest, and the firewall and switch port of host %s", i.Spec.Service, seenBy, i.Primary.Node)
	default:
		return
	}
	i.Health = append(i.Health, c)
	i.Protected, i.Status, i.Detail = false, "not protected: service down", joined(c.String(), i.Detail)
}

// missedBy names a host other than the primary's from which a VM's service no longer answers.
func missedBy(copies map[string]registry.Copy, primary string) string {
	for _, host := range slices.Sorted(maps.Keys(copies)) {
		if c := copies[host]; host != primary && c.Alive && c.ServiceDown {
			return host
		}
	}
	return ""
}

const (
	probeEvery = 5 * time.Second
	probeTime  = 2 * time.Second // also the distance between probes while some host gets no answer
)

// probe begins to look, if it is time to. n.mu is held.
func (n *Node) probe(p *process, now time.Time) {
	if n.snap == nil {
		return
	}
	s, owner := &p.service, n.snap.Claims[p.VM].Owner
	v, _ := n.snap.VM(p.VM)
	if s.port != v.Spec.Service || s.owner != owner {
		*s = service{owner: owner, port: v.Spec.Service}
	}
	if s.port != 0 && n.health.lacksLAN(v.Spec) { // the primary's host would still reach the guest, but no client does
		if s.answers = new(false); owner != p.Token {
			*s = service{}
		}
		return
	}
	pause := probeEvery
	if s.worked && s.missed > 0 || missedBy(n.snap.Copies[p.VM], n.set.Name) != "" {
		pause = probeTime
	}
	if s.port == 0 || s.under || now.Sub(s.asked) < pause {
		return
	}
	s.under, s.asked = true, now
	port, address := s.port, cmp.Or(p.status.GuestAddress, guestOf(n.snap, p.VM, n.set.Name))
	n.wg.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), probeTime)
		defer cancel()
		yes := answers(ctx, vmspec.FirstNetwork(v.Spec), address, port)
		n.mu.Lock()
		defer n.mu.Unlock()
		if s.port == port && s.owner == owner {
			if s.alone++; owner != p.Token || missedBy(n.snap.Copies[p.VM], n.set.Name) == "" {
				s.alone = 0
			}
			s.found(yes)
		}
	})
}

// answers reports that somebody takes connections at a port of a guest.
func answers(ctx context.Context, network, address string, port uint16) bool {
	ip, err := netip.ParseAddr(address)
	if err != nil || !guestly(ip) {
		return false
	}
	to := netip.AddrPortFrom(ip, port)
	var c net.Conn
	switch kind, at, _ := strings.Cut(network, ":"); kind {
	case "switch":
		c, err = netswitch.Reach(ctx, at, to)
	case "tap":
		c, err = (&net.Dialer{}).DialContext(ctx, "tcp", to.String())
	default:
		return false
	}
	if err != nil {
		return false
	}
	c.Close()
	return true
}

// guestly reports that an address can be a guest's. It is the guest that says which it has,
// and it shall lead the daemon neither to what listens on this host alone, nor to what a
// cloud tells its machines.
func guestly(ip netip.Addr) bool { return ip.Is4() && ip.IsGlobalUnicast() }

// memoryOf is what a process has of the host's memory for itself, in bytes: with a replica,
// nearly all of that is its guest's.
func memoryOf(pid int) *float64 {
	b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/statm")
	f := strings.Fields(string(b))
	if err != nil || len(f) < 3 {
		return nil
	}
	resident, err1 := strconv.Atoi(f[1])
	shared, err2 := strconv.Atoi(f[2])
	if err1 != nil || err2 != nil {
		return nil
	}
	return new(float64(int64((resident-shared)*os.Getpagesize()) + ram.SharedBy(pid)))
}
