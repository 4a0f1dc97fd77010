// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"strings"
	"testing"

	"tandem/client"
)

// The overview puts the worst first, and takes its level from that. What is off or accepted needs no attention.
func TestOverview(t *testing.T) {
	vm := func(name string, a client.Answer) client.VMInfo {
		return client.VMInfo{VM: client.VM{Name: name, Power: true}, Primary: &client.CopyInfo{Node: "a", State: "running"}, GuestAnswers: a}
	}
	vms := []client.VMInfo{vm("good", client.Answer{Verdict: client.Yes}), {VM: client.VM{Name: "off"}, GuestAnswers: client.Answer{Verdict: client.No}},
		vm("accepted", client.Answer{Verdict: client.NotKnown, Accepted: true}), vm("doubtful", client.Answer{Verdict: client.NotKnown}), vm("dead", client.Answer{Verdict: client.No})}
	lost := []client.Component{{Kind: client.KindWitness, Name: "w", State: client.Down}}
	for want, o := range map[string]overview{
		"OK: nothing needs attention":                                   overviewOf(client.Info{}, vms[:3]),
		"WARNING: witness w is down":                                    overviewOf(client.Info{Health: lost}, vms[:3]),
		"CRITICAL: VM dead is down, VM doubtful is not known to answer": overviewOf(client.Info{}, vms),
		"CRITICAL: etcd is down":                                        overviewOf(client.Info{Trouble: "silent"}, nil),
	} {
		var out strings.Builder
		if o.describe(&out, false); !strings.HasPrefix(out.String(), want+"\n"+o.Level.String()) {
			t.Errorf("want %q:\n%s", want, &out)
		}
	}
	if o := askOverview(t.Context(), client.NewClient(t.TempDir())); o.Level != levelUnknown {
		t.Errorf("without a daemon: %+v", o)
	}
}
