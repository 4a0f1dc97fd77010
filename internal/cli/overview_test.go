// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"strings"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/overview"
)

// The overview puts the worst first, and takes its level from that. What is off or accepted needs no attention.
func TestOverview(t *testing.T) {
	vm := func(name string, a client.Answer, list ...client.Condition) client.VMInfo {
		return client.VMInfo{VM: client.VM{Name: name, Power: true}, Primary: &client.CopyInfo{Node: "a", State: "running"}, GuestAnswers: a, Conditions: list}
	}
	vms := []client.VMInfo{vm("good", client.Answer{Verdict: client.Yes}), {VM: client.VM{Name: "off"}, GuestAnswers: client.Answer{Verdict: client.No}},
		vm("accepted", client.Answer{Verdict: client.NotKnown, Accepted: true}),
		vm("doubtful", client.Answer{Verdict: client.NotKnown}, client.Condition{ID: "doubtful", Severity: client.SeverityWarning}),
		vm("dead", client.Answer{Verdict: client.No}, client.Condition{ID: "dead", Severity: client.SeverityCritical})}
	lost := []client.Component{{Kind: client.KindWitness, Name: "w", State: client.Down}}
	for want, o := range map[string]overview.Overview{
		"OK: nothing needs attention":                                   overview.Of(client.Info{}, vms[:3]),
		"WARNING: witness w is down":                                    overview.Of(client.Info{Health: lost}, vms[:3]),
		"CRITICAL: VM dead is down, VM doubtful is not known to answer": overview.Of(client.Info{}, vms),
		"CRITICAL: etcd is down":                                        overview.Of(client.Info{Trouble: "silent"}, nil),
	} {
		var out strings.Builder
		if describeOverview(&out, o, false); !strings.HasPrefix(out.String(), want+"\n"+o.Level.String()) {
			t.Errorf("want %q:\n%s", want, &out)
		}
	}
	if o, _ := askOverview(t.Context(), client.NewClient(t.TempDir())); o.Level != overview.Unknown {
		t.Errorf("without a daemon: %+v", o)
	}
}

// Without a quorum, the first line names only the VMs that are down, and the second has the command.
func TestOverviewInAnEmergency(t *testing.T) {
	advice := &client.Advice{Down: []string{"db", "web"}, Text: "There is no answer from a. Run", Command: "tandem cluster dead a"}
	waiting := client.VMInfo{VM: client.VM{Name: "web", Power: true, FT: true}, Status: "not protected", Conditions: condition.List("web", []condition.Finding{{Kind: condition.WaitsForEtcd}})}
	var out strings.Builder
	describeOverview(&out, overview.Of(client.Info{Trouble: "etcd does not answer", Advice: advice}, []client.VMInfo{waiting}), false)
	if want := "CRITICAL: VM web is down, VM db is down\nThere is no answer from a. Run: tandem cluster dead a\n"; !strings.HasPrefix(out.String(), want) {
		t.Errorf("got:\n%s", &out)
	}
}

// The exit status is that of the worst condition that is not muted. Each condition is shown with its remedy, in lines that fit a terminal.
func TestOverviewOfConditions(t *testing.T) {
	for _, m := range condition.Table {
		if m.Kind == condition.DaemonStarting {
			continue
		}
		for _, muted := range []bool{false, true} {
			info, vm := client.Info{Conditions: client.Conditions{}}, client.VMInfo{VM: client.VM{Name: "db", Power: true}, Conditions: client.Conditions{}}
			list, owner, want := &vm.Conditions, "db", overview.Level(m.Severity)
			if m.Is(condition.OfCluster) {
				list, owner = &info.Conditions, ""
			}
			c := condition.New(owner, condition.Finding{Kind: m.Kind, Subject: "b", Host: "b", Summary: m.Means, Evidence: strings.Repeat("long \x1b[2J ", 40)})
			if muted {
				c.Muted, want = &client.Mute{Reason: "known"}, overview.OK
			}
			*list = append(*list, c)
			o := overview.Of(info, []client.VMInfo{vm})
			var out strings.Builder
			describeOverview(&out, o, false)
			text := strings.Join(strings.Fields(out.String()), " ")
			inState := m.Kind == condition.Off || m.Kind == condition.FTOff
			if o.Level != want || !inState && (!strings.Contains(text, c.ID) || !strings.Contains(text, adviceOn(c))) {
				t.Errorf("%s, muted %v:\n%s", m.Kind, muted, &out)
			}
			if names := strings.HasSuffix(text, "Runbook: tandem explain "+string(m.Kind)); names != (want != overview.OK) {
				t.Errorf("%s, muted %v: the runbook is named: %v", m.Kind, muted, names)
			}
			for line := range strings.Lines(out.String()) {
				if len(line) > lineWidth+1 || strings.Contains(line, "\x1b") {
					t.Errorf("%s: %q", m.Kind, line)
				}
			}
		}
	}
}
