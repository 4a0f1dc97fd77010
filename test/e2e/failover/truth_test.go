// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package failover

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/internal/cluster/notify"
	"tandem/internal/image"
	"tandem/test/lab"
	"tandem/test/truth"
)

// Real daemons come to the same states as the simulator of test/truth, after each step of its sample of scenarios. Except in a trial,
// only the first one runs. TANDEM_SCENARIO gives another.
func TestTruth(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	sample := truth.Sample()
	if text := os.Getenv("TANDEM_SCENARIO"); text != "" {
		sample = []truth.Example{{Scenario: text}}
	} else if !tier.IsTrial() {
		sample = sample[:1]
	}
	t.Cleanup(func() {
		if !t.Failed() {
			lab.Report(t, "In %d scenarios, real daemons came to the simulator's state after every step.", len(sample))
		}
	})
	for n, e := range sample {
		t.Run(strconv.Itoa(n), func(t *testing.T) {
			t.Parallel()
			sc := lab.Must(truth.Parse(e.Scenario))
			model := truth.Simulate(t, sc, nil)
			s := newRealSite(t, sc.Site)
			s.Must(model.Broken)
			for at, step := range sc.Steps {
				for _, a := range step {
					s.do(a)
				}
				s.reach(model.States[at], truth.Scenario{Site: sc.Site, Steps: sc.Steps[:at+1]})
			}
		})
	}
}

// realSite is a site of a scenario, made of network namespaces.
type realSite struct {
	*lab.Lab
	site   truth.Site
	inbox  *lab.Inbox
	client string // its namespace
	subnet string // of the guest, without the last byte
	off    string // the server that has lost power
}

func newRealSite(t *testing.T, site truth.Site) *realSite {
	if site.Jumbo || site.DHCP || site.Firewall || site.Witness == truth.Routed {
		t.Fatal("jumbo frames, DHCP, a guest's firewall and a router exist only in the simulator")
	}
	s := &realSite{Lab: lab.New(t, lab.ThreeMachines...), site: site, client: lab.World, subnet: "10.99.0."}
	s.Equip(lab.LANNetwork)
	network, img := lab.Network, lab.Guest(t)
	if site.TwoNetworks {
		network, s.subnet = lab.Network-1, "10.20.0."
		s.AddNetwork("b", "eth1", network)
	}
	s.Found(network, lab.ThreeMachines...)
	if site.Tag != truth.Untagged {
		s.client, s.subnet = "client", "10.20.0."
		s.JoinVLAN20(s.client, s.subnet+"1/24", func([]byte) {})
	} else if site.TwoNetworks {
		s.IP("-n", s.NS(lab.World), "address", "add", s.subnet+"1/24", "dev", "br0")
	}
	if site.Deaf {
		s.Run("ip", "netns", "exec", s.NS(s.client), "sh", "-c", "echo 2 >/proc/sys/net/ipv4/conf/all/arp_ignore")
	}
	s.inbox = s.NewInbox()
	s.repair()
	flags := []string{"--append", "tandem.ip=" + s.subnet + "50/24"}
	switch site.Tag {
	case truth.ByCard:
		s.Network += fmt.Sprint(",vlan=", truth.VLAN)
	case truth.ByGuest:
		img, flags = lab.CopyImage(t, lab.Must(trunkImage())), nil
	}
	if site.Port {
		flags = append(flags, "--service-port", "6379")
	}
	s.Ask("a", append([]string{"create", "db", "--image", img, "--memory", "256M", "--timeout", "2s", "--ft", "--host", "a", "--disk", "replicated",
		"--network", s.Network + ",mac=" + realSiteMAC}, flags...)...)
	return s
}

const realSiteMAC = "02:00:00:00:05:00"

var trunkImage = sync.OnceValues(func() (string, error) {
	return lab.CachedImage(image.AMD64, "trunk", "redis-server,iproute2,kmod,linux-image-cloud-amd64")
})

func (s *realSite) nft(script string) { s.Run("ip", "netns", "exec", s.NS(lab.World), "nft", script) }

// repair gives the switch the settings of the site.
func (s *realSite) repair() {
	s.nft("flush ruleset; add table bridge s; add chain bridge s from { type filter hook prerouting priority 0; }; add chain bridge s toward { type filter hook postrouting priority 0; }")
	if s.site.Witness != truth.Inside {
		s.do(truth.Action{Kind: truth.NoVLAN, Machine: lab.Witness})
	}
}

// drops returns what a switch port with a fault drops, in frames from its machine and in those to it.
func (s *realSite) drops(fault truth.Kind) (matches [2]string, is bool) {
	const all, large = "meta length > 0", "meta length > 1400"
	vlan := all
	if s.site.Tag != truth.Untagged {
		vlan = fmt.Sprint("vlan id ", truth.VLAN)
	}
	matches, is = map[truth.Kind][2]string{truth.NoVLAN: {vlan, vlan}, truth.SmallMTU: {large, large}, truth.LossIn: {"", all}, truth.LossOut: {all},
		truth.StickyMAC: {"ether saddr " + realSiteMAC}, truth.BlockedMAC: {"ether saddr " + realSiteMAC + " drop; add rule bridge s from iifname PORT ether daddr " + realSiteMAC}}[fault]
	return matches, is
}

func (s *realSite) do(a truth.Action) {
	if matches, is := s.drops(a.Kind); is {
		for at, chain := range []string{"from iifname", "toward oifname"} {
			if matches[at] != "" {
				s.nft(strings.ReplaceAll(fmt.Sprintf("add rule bridge s %s PORT %s drop", chain, matches[at]), "PORT", "v-"+a.Machine))
			}
		}
		return
	}
	primary := cmp.Or(s.VM(lab.Witness, "db").Primary, &client.CopyInfo{}).Node
	inGuest := func(command string) { s.Console(primary, "db").Ask(command+"; echo status=$?", "status=0") }
	switch a.Kind {
	case truth.Start:
		s.startVM()
	case truth.Stop:
		s.Ask("a", "stop", "db", "--yes")
		s.Until("the VM is off", time.Minute, func() bool { return s.VM("a", "db").Off() })
	case truth.Move:
		out, diag, code := s.Try(primary, "migrate", "db", "--to", lab.OtherServer(primary))
		s.T.Logf("tandem migrate: exit %d: %s%s", code, out, diag)
	case truth.Failover:
		s.off = primary
		s.PowerOff(s.off)
	case truth.Return:
		s.PowerOn(s.off)
	case truth.PowerCut:
		s.PowerOff(lab.ThreeMachines...)
		for _, m := range lab.ThreeMachines {
			s.PowerOn(m)
		}
	case truth.Reboot:
		s.Ask(primary, "reset", "db", "--yes")
	case truth.RestartDaemon:
		s.restartDaemon(a.Machine)
	case truth.Accept:
		s.Ask("a", "ft", "accept", "db")
	case truth.Repair:
		s.repair()
	case truth.DeadService:
		inGuest("rm $(which redis-server); sync; redis-cli shutdown")
	case truth.NewAddress:
		inGuest(fmt.Sprintf("ip addr flush dev eth0; ip addr add %s51/24 dev eth0; ping -c 1 %[1]s1", s.subnet))
	case truth.Duplicate: // the client's own machine takes the address
		device := map[bool]string{true: "br0", false: "eth0"}[s.client == lab.World]
		s.IP("-n", s.NS(s.client), "address", "add", s.subnet+"50/24", "dev", device)
	default:
		s.Fatalf("%v exists only in the simulator", a)
	}
}

func (s *realSite) startVM() {
	s.Ask("a", "start", "db", "--no-wait")
	if s.site.Tag == truth.ByGuest {
		s.Until("the VM runs", time.Minute, func() bool { return s.IsRunning("a", "db") })
		con := s.Console("a", "db")
		con.Expect(lab.Ready)
		con.Ask(fmt.Sprintf("ip link add v link eth0 up type vlan id %d; ip address add %s50/24 dev v; echo status=$?", truth.VLAN, s.subnet), "status=0")
	}
}

func (s *realSite) restartDaemon(machine string) {
	for _, pid := range s.PIDs(machine) {
		line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
		if args := strings.Split(string(line), "\x00"); len(args) > 1 && (args[1] == "node" || args[1] == "witness") {
			s.Must(syscall.Kill(pid, syscall.SIGKILL))
		}
	}
	time.Sleep(3 * time.Second)
	s.StartDaemon(machine)
}

// isServed reports whether a new client gets a request of several full frames through.
func (s *realSite) isServed() bool {
	c, err := s.DialFrom(s.client, s.subnet+"50:6379")
	if err != nil {
		return false
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(3 * time.Second))
	_, _ = fmt.Fprintf(c, "ECHO %04000d\r\n", 0)
	_, err = io.ReadFull(c, make([]byte, 4000))
	return err == nil
}

// reach waits until the site has been in a state for long enough that the hosts' findings are steady.
func (s *realSite) reach(want truth.State, after truth.Scenario) {
	const steadyTime = 15 * time.Second
	began := time.Now()
	for differed := began; time.Since(differed) < steadyTime; time.Sleep(time.Second) {
		v := s.VM(lab.Witness, "db")
		got := truth.State{Primary: cmp.Or(v.Primary, &client.CopyInfo{}).Node, Served: s.isServed(), Status: v.Status, Answers: v.GuestAnswers.Verdict, Failover: v.FailoverWorks.Verdict}
		if all := s.inbox.All(); len(all) > 0 {
			got.ToldDown = slices.ContainsFunc(all[len(all)-1].Open, func(i notify.Item) bool { return i.Kind == notify.Down })
		}
		if s.off != "" && !v.Protected && want.Failover == client.No {
			got.Status = want.Status // the simulator has no votes to miss
		}
		if got == want {
			continue
		}
		if differed = time.Now(); differed.Sub(began) > 4*truth.StepTime {
			out, _, _ := s.Try(lab.Witness, "ft", "status", "db")
			s.Fatalf("after %q\nthe daemons say    %+v\nthe simulator says %+v\n%s", after, got, want, out)
		}
	}
	out, _, _ := s.Try(lab.Witness, "status")
	s.T.Logf("%v: %s after %s\n%s", after, want.Summary(), lab.Spell(time.Since(began)-steadyTime), out)
}
