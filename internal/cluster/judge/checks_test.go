// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
)

const redisCheck = `tcp:6379,send=PING\r\n,expect=PONG,name=redis`

// check gives the VM a check, and both hosts a finding of it.
func (p pair) check(f registry.Finding) { p.checkAs(redisCheck, f) }

func (p pair) checkAs(text string, f registry.Finding) {
	spec := &p.VMs[0].Spec
	*spec = spec.Edit(func(s *client.Spec) { s.Checks, s.OnCheckFailure = []string{text}, vmspec.Reboot })
	f.Test, f.Setting, f.Steady = client.TestCheck, spec.Checks()[0].Digest(), true
	p.add("a", f)
	p.add("b", f)
	proof := p.Proofs["db"]
	proof.Grace.Owner = p.Claims["db"].Owner // it has started
	p.Proofs["db"] = proof
}

func (p pair) add(host string, f registry.Finding) {
	all := p.Alive[host].Health.Evidence
	e := all["db"]
	e.Add(f)
	all["db"] = e
}

func (p pair) duplicate(ip string) {
	p.add("a", registry.Finding{Test: client.TestUnique, Result: client.Failed, Station: registry.Station{MAC: "02:00:00:00:09:99", IP: netip.MustParseAddr(ip)}})
}

func (p pair) mute(id string) {
	p.Noted = p.Noted.With(condition.Mute{Mute: client.Mute{Condition: id}})
}

// A check that fails is reported whatever else is wrong. The guest is rebooted only for a fault of its own, in a check that has passed before.
func TestChecks(t *testing.T) {
	broken := registry.Finding{Result: client.Failed, Refused: true, Overdue: true}
	for name, c := range map[string]struct {
		change func(pair)
		want   string // the conditions that are not muted
		reboot bool
	}{
		"it passes":            {func(p pair) { p.check(registry.Finding{Result: client.Passed}) }, "", false},
		"it keeps failing":     {func(p pair) { p.check(broken) }, "check-failing:db:redis", true},
		"it has just failed":   {func(p pair) { p.check(registry.Finding{Result: client.Failed, Refused: true}) }, "check-failing:db:redis", false},
		"it has never passed":  {func(p pair) { p.check(registry.Finding{Result: client.Ignored, Refused: true, Overdue: true}) }, "check-failing:db:redis", false},
		"a firewall drops it":  {func(p pair) { p.check(registry.Finding{Result: client.Ignored}) }, "check-silent:db:redis", false},
		"no host can make it":  {func(p pair) { p.check(registry.Finding{Result: client.Impossible}) }, "check-impossible:db:redis", false},
		"all checks are muted": {func(p pair) { p.check(broken); p.mute("check-failing:db") }, "", false},
		"another VM is muted":  {func(p pair) { p.check(broken); p.mute("check-failing:d") }, "check-failing:db:redis", true},
		"it only warns":        {func(p pair) { p.checkAs(redisCheck+",severity=warning", broken) }, "check-warning:db:redis", false},
		"it is muted":          {func(p pair) { p.check(broken); p.mute("check-failing:db:redis") }, "", false},
		"the LAN is down":      {func(p pair) { p.check(broken); p.set("a", client.Failed, client.TestFrames) }, "check-failing:db:redis cut-off:db:card0 tap-down:db:db0-on-a", false},
		"DHCP may be down":     {func(p pair) { p.check(broken); p.set("a b", client.Failed, client.TestAddress, client.TestPing) }, "check-failing:db:redis guest-silent:db", false},
		"an address is shared": {func(p pair) { p.check(broken); p.duplicate("10.0.0.60") }, "check-failing:db:redis duplicate-address:db:10.0.0.60", false},
		"and that is accepted": {func(p pair) { p.check(broken); p.duplicate("10.0.0.60"); p.mute("duplicate-address:db:10.0.0.60") }, "check-failing:db:redis", true},
		"another one is not": {func(p pair) {
			p.duplicate("10.0.0.60")
			p.duplicate("10.0.0.50")
			p.mute("duplicate-address:db:10.0.0.60")
		}, "duplicate-address:db:10.0.0.50", false},
	} {
		p := newPair()
		c.change(p)
		i, _ := p.judge()
		var ids []string
		for _, k := range i.Conditions.Unmuted() {
			ids = append(ids, k.ID)
		}
		if _, reboot := SurveyOf(p.Snapshot, noon).RestartOf(&i); strings.Join(ids, " ") != c.want || reboot != c.reboot {
			t.Errorf("%s: %v, reboot %v", name, ids, reboot)
		}
	}
}

// The pauses between reboots double up to an hour.
func TestRebootsSlowDown(t *testing.T) {
	p := newPair()
	p.check(registry.Finding{Result: client.Failed, Refused: true, Overdue: true})
	i, _ := p.judge()
	var minutes []int
	for n := range 200 {
		if r, due := SurveyOf(p.Snapshot, noon.Add(time.Duration(n)*time.Minute)).RestartOf(&i); due {
			p.Proofs["db"], minutes = r.Proof, append(minutes, n)
		}
	}
	if !slices.Equal(minutes, []int{0, 5, 15, 35, 75, 135, 195}) {
		t.Error(minutes)
	}
}

// People are shown the address that clients use, and never one that the guest has given up.
func TestShownAddress(t *testing.T) {
	for name, c := range map[string]struct{ serviceAddress, answering, want string }{
		"Docker was heard last": {"", "172.17.0.1 10.0.0.50", "10.0.0.50"},
		"it has a new one":      {"", "10.0.0.51", "10.0.0.51"},
		"it has none":           {"", "fe80::1", ""},
		"one is given":          {"10.0.0.7", "10.0.0.50 10.0.0.7", "10.0.0.7"},
	} {
		p := newPair()
		p.VMs[0].Spec.ServiceAddress, _ = netip.ParseAddr(c.serviceAddress)
		f := p.set("a", client.Passed, client.TestAddress)[0]
		for ip := range strings.FieldsSeq(c.answering) {
			f.Answering = append(f.Answering, netip.MustParseAddr(ip))
		}
		if got := SurveyOf(p.Snapshot, noon).evidenceOf(p.VMs[0], "a", p.Proof(p.VMs[0])).shownAddress("172.17.0.1"); got != c.want {
			t.Errorf("%s: %q", name, got)
		}
	}
}

// A host is safe to switch off only when it runs no copy, and etcd has a quorum without it.
func TestMaintenance(t *testing.T) {
	p := newPair()
	p.Nodes = append(p.Nodes, client.Node{Name: "w", Witness: true})
	p.Claims["db"], p.States = registry.Claim{Epoch: 1, Node: "a", Owner: "a"}, map[string]registry.State{"db": {}}
	delete(p.Copies["db"], "b")
	witness := registry.Check{Subject: "member w"}
	state := func(host string) string {
		p.Alive["a"].Health.Checks = []registry.Check{witness}
		state, needs := SurveyOf(p.Snapshot, noon).Maintenance(client.Node{Name: host, Evacuation: "force"}, []string{"a", "b", "w"})
		return client.Joined(string(state), needs)
	}
	if a, b := state("a"), state("b"); a != "entering; it runs the primary of db" || b != "ready" {
		t.Errorf("a: %s; b: %s", a, b)
	}
	witness.Trouble = "it does not answer"
	if b := state("b"); b != "entering; etcd would lose its quorum without it" {
		t.Errorf("without the witness: %s", b)
	}
}

// After a reset the VM is not protected until its guest has answered again. A crash says more than that, and so stands alone.
func TestAfterReset(t *testing.T) {
	for crash, want := range map[string]client.ConditionKind{"": condition.GuestRetested, "its kernel panicked": condition.GuestCrashed} {
		p := newPair()
		p.check(registry.Finding{Result: client.Pending, Earlier: true})
		primary := p.Copies["db"]["a"]
		primary.Crash = crash
		p.Copies["db"]["a"] = primary
		if i, _ := p.judge(); len(i.Conditions) != 1 || i.Conditions[0].Kind != want || i.Protected || i.GuestAnswers.Verdict == client.Yes {
			t.Errorf("with the crash %q: %s, %+v, %+v", crash, i.Status, i.GuestAnswers, i.Conditions)
		}
	}
}

// A mute that can match nothing gets a warning, and one that names nothing is unknown.
func TestMuteInAdvance(t *testing.T) {
	p := newPair()
	p.check(registry.Finding{Result: client.Passed})
	for want, ids := range map[string]string{
		"fine":    "db check-failing check-failing:db check-failing:db:redis no-backup:db host-down:a",
		"warning": "check-failing:db:redsi check-warning:db no-backup:db:a witness-down:a no-quorum:a",
		"unknown": "web check-failing:web check-failing: failing:db host-down:db",
	} {
		for id := range strings.FieldsSeq(ids) {
			got := "fine"
			if vm, known := MuteOwner(p.Snapshot, nil, id); !known {
				got = "unknown"
			} else if MuteWarning(p.Snapshot, condition.Mute{VM: vm, Mute: client.Mute{Condition: id}}) != "" {
				got = "warning"
			}
			if got != want {
				t.Errorf("%s: %s, want %s", id, got, want)
			}
		}
	}
}

// A mute of the whole VM covers all its conditions, but does not make it protected.
func TestMuteOfVM(t *testing.T) {
	p := newPair()
	p.duplicate("10.0.0.60")
	p.Noted = p.Noted.With(condition.Mute{VM: "db", Mute: client.Mute{Condition: "db"}})
	if i, _ := p.judge(); len(i.Conditions.Unmuted()) > 0 || i.Protected {
		t.Errorf("%s: %+v", i.Status, i.Conditions)
	}
}

// A witness with a slow drive gives a warning although all writes are fast, and sooner for a VM that should fail over quickly.
func TestFailoverTime(t *testing.T) {
	for _, c := range []struct {
		setting  string
		flush    float64
		want     time.Duration
		warnings int
	}{{"", 0, 0, 0}, {"", 0.125, 550 * time.Millisecond, 0}, {"50ms", 0.125, 280 * time.Millisecond, 1}, {"", 1, 2300 * time.Millisecond, 1}} {
		p := newPair()
		p.VMs[0].Spec = p.VMs[0].Spec.Edit(func(s *client.Spec) { s.FailoverTime = c.setting })
		p.Nodes = append(p.Nodes, client.Node{Name: "w", Witness: true, FlushSeconds: c.flush})
		took, found := SurveyOf(p.Snapshot, noon).evidenceOf(p.VMs[0], "a", registry.Proof{}).failoverTime(Facts{voters: []string{"a", "b", "w"}})
		if took != c.want || len(found) != c.warnings {
			t.Errorf("%+v: %v, %+v", c, took, found)
		}
	}
}
