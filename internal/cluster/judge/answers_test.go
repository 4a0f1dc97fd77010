// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
)

// pair is a protected VM with its primary on a and its backup on b, and evidence that all is well.
type pair struct {
	*registry.Snapshot
}

var guestIP = netip.MustParseAddr("10.0.0.50")

func newPair() pair {
	s := &registry.Snapshot{
		Nodes:  []client.Node{{Name: "a"}, {Name: "b"}},
		VMs:    []registry.VM{{Name: "db", Power: true, FT: true, Spec: vmspec.Parse(client.Spec{Network: "tap:db0,bridge=br0"})}},
		Claims: map[string]registry.Claim{"db": {Node: "a", Owner: "a"}},
		Copies: map[string]map[string]registry.Copy{"db": {}},
		Alive:  map[string]registry.Alive{},
	}
	for _, host := range []string{"a", "b"} {
		e := registry.Evidence{Token: host, Owner: "a"}
		for _, test := range []client.Test{client.TestFrames, client.TestDisk, client.TestArbiter, client.TestAddress, client.TestPing} {
			e.Findings = append(e.Findings, registry.Finding{Test: test, Result: client.Passed, Steady: true, At: noon})
		}
		e.Findings[3].Answering = []netip.Addr{guestIP}
		s.Copies["db"][host] = registry.Copy{Token: host, Alive: true}
		s.Alive[host] = registry.Alive{Health: &registry.Report{Reflects: true, Checks: []registry.Check{{Subject: "bridge br0"}}, Evidence: map[string]registry.Evidence{"db": e}}}
	}
	s.Proofs = map[string]registry.Proof{"db": {Networks: s.VMs[0].Spec.Networks(), Addresses: []registry.GuestAddress{{IP: guestIP}}}}
	return pair{s}
}

// set gives some hosts' findings of some tests a result.
func (p pair) set(hosts string, r client.Result, tests ...client.Test) (changed []*registry.Finding) {
	for _, host := range strings.Fields(hosts) {
		list := p.Alive[host].Health.Evidence["db"].Findings
		for at := range list {
			if f := &list[at]; slices.Contains(tests, f.Test) {
				f.Result, f.Answering, f.Detail, changed = r, nil, "it is "+string(r), append(changed, f)
				if f.Test == client.TestFrames && r == client.Failed {
					f.Responders = []string{map[string]string{"a": "b", "b": "a"}[host]}
				}
			}
		}
	}
	return changed
}

func (p pair) judge() (registry.VMInfo, cluster.Instance) {
	i := registry.VMInfo{VM: p.VMs[0],
		Primary: &client.CopyInfo{Node: "a", State: "running"}, Backup: &client.CopyInfo{Node: "b", State: "protected"}}
	in := cluster.Instance{Primary: cluster.Copy{Host: "a", State: cluster.Running}, Backup: cluster.Copy{Host: "b", State: cluster.Protected}}
	sv := SurveyOf(p.Snapshot, noon.Add(time.Second))
	sv.Describe(&i, FactsOf(p.Snapshot, i.VM, nil))
	sv.ObserveFitness(i.VM, &in)
	return i, in
}

// The two answers are separate, and a failed test counts against a host only if its other end is known to work.
func TestAnswers(t *testing.T) {
	const frames, disk, arbiter, address, ping = client.TestFrames, client.TestDisk, client.TestArbiter, client.TestAddress, client.TestPing
	const failed, ignored = client.Failed, client.Ignored
	for name, c := range map[string]struct {
		change func(pair)
		want   string // the status, the two answers, and the unfit hosts
	}{
		"all is well":              {func(pair) {}, "protected, yes, yes, "},
		"the primary's tap":        {func(p pair) { p.set("a", failed, frames) }, "bridge down, no, yes, a moves"},
		"the backup's tap":         {func(p pair) { p.set("b", failed, frames, address, ping) }, "bridge down, unknown, no, b"},
		"a new backup's tap":       {func(p pair) { p.set("b", ignored, frames, address, ping) }, "bridge down, unknown, no, b"},
		"both taps":                {func(p pair) { p.set("a b", failed, frames) }, "bridge down, no, no, b"},
		"only for a moment":        {func(p pair) { p.set("b", failed, frames)[0].Steady = false }, "protected, yes, unknown, "},
		"nobody has ever answered": {func(p pair) { p.set("a b", ignored, frames) }, "unproven, unknown, unknown, "},
		"b's daemon is stopped":    {func(p pair) { p.set("a", failed, frames); delete(p.Alive, "b") }, "protected, yes, unknown, "},
		"b sends no frames back":   {func(p pair) { p.set("a", ignored, frames); p.Alive["b"].Health.Reflects = false }, "protected, yes, yes, "},
		"b has lost its LAN": {func(p pair) {
			p.set("a b", failed, frames)
			p.set("b", failed, address, ping)
			p.Alive["b"].Health.Checks[0].Trouble = "no carrier"
		}, "bridge down, yes, no, b"},
		"the router is off": {func(p pair) {
			p.Alive["a"].Health.Checks[0].Trouble, p.Alive["b"].Health.Checks[0].Trouble = "silent", "silent"
		}, "bridge down, yes, no, "},
		"the backup can't write":     {func(p pair) { p.set("b", failed, disk) }, "drive down, yes, no, b"},
		"the backup can't claim":     {func(p pair) { p.set("b", failed, arbiter) }, "no arbiter, yes, no, b"},
		"nobody can claim":           {func(p pair) { p.set("a b", failed, arbiter) }, "no arbiter, yes, no, "},
		"the primary can't claim":    {func(p pair) { p.set("a", failed, arbiter) }, "no arbiter, yes, yes, "},
		"a new backup":               {func(p pair) { p.Copies["db"]["b"] = registry.Copy{Token: "new", Alive: true} }, "starting, yes, unknown, "},
		"the guest is silent":        {func(p pair) { p.set("a b", failed, address, ping) }, "service down, no, unknown, "},
		"the guest drops pings":      {func(p pair) { p.set("a b", failed, ping) }, "protected, yes, yes, "},
		"the guest ignores the test": {func(p pair) { p.set("a b", ignored, address, ping); clear(p.Proofs) }, "protected, unknown, unknown, "},
		"the guest is cut off":       {func(p pair) { p.set("b", failed, ping) }, "service down, no, yes, a moves"},
	} {
		p := newPair()
		c.change(p)
		i, in := p.judge()
		got := strings.Join([]string{strings.TrimPrefix(i.Status, "not protected: "), string(i.GuestAnswers.Verdict), string(i.FailoverWorks.Verdict), strings.Join(in.Unfit, " ")}, ", ")
		if in.Ailing {
			got += " moves"
		}
		if got != c.want || i.Protected != (i.Status == "protected") {
			t.Errorf("%s: %q, want %q; %s", name, got, c.want, i.Detail)
		}
	}
}

// A host that is cut off hears nothing from the guest. That says nothing about the copy that may have taken over.
func TestWaitingCopyKnowsNoAnswer(t *testing.T) {
	p := newPair()
	p.set("a", client.Failed, client.TestAddress, client.TestPing)
	for waits, want := range map[bool]client.Verdict{false: client.No, true: client.NotKnown} {
		i := registry.VMInfo{VM: p.VMs[0], Primary: &client.CopyInfo{Node: "a", State: "running"}}
		sv := SurveyAlone("a", p.Nodes, p.Alive["a"].Health, noon)
		f := FactsOf(p.Snapshot, i.VM, nil).Alone()
		if waits {
			f.Waiting = "it has lost its other copy"
		}
		sv.Describe(&i, f)
		silent := slices.ContainsFunc(i.Health, func(c client.Component) bool { return c.Kind == client.KindService })
		if i.GuestAnswers.Verdict != want || silent == waits || len(i.GuestAnswers.Evidence) == 0 {
			t.Errorf("it waits: %v: %+v; %s", waits, i.GuestAnswers, i.Detail)
		}
	}
}

// Two guests that answer at one address on one LAN are reported.
func TestAddressConflict(t *testing.T) {
	ip := netip.MustParseAddr("10.0.0.50")
	for network, conflict := range map[string]bool{"tap:web0,bridge=br0": true, "tap:web0,bridge=br1": false, "tap:web0,bridge=br0,vlan=7": false} {
		p := newPair()
		p.set("a", client.Passed, client.TestAddress)[0].Answering = []netip.Addr{ip}
		all := p.Alive["a"].Health.Evidence
		e := all["db"]
		e.Addresses = []registry.GuestAddress{{IP: ip}}
		all["db"], all["web"] = e, e
		p.VMs = append(p.VMs, registry.VM{Name: "web", Power: true, Spec: vmspec.Parse(client.Spec{Network: network})})
		p.Claims["web"], p.Copies["web"] = p.Claims["db"], p.Copies["db"]
		if i, _ := p.judge(); strings.Contains(i.Detail, "10.0.0.50") != conflict || !i.Protected {
			t.Errorf("%s: %s; %s", network, i.Status, i.Detail)
		}
		for _, v := range p.VMs {
			if got, want := SurveyFor(p.Snapshot, noon, v).conflicts[v.Name], SurveyOf(p.Snapshot, noon).conflicts[v.Name]; !reflect.DeepEqual(got, want) {
				t.Errorf("%s: the survey for %s alone finds %v, want %v", network, v.Name, got, want)
			}
		}
	}
}
