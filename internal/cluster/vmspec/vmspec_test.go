// SPDX-License-Identifier: Apache-2.0

package vmspec

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"tandem/client"
)

// Every field of a Spec is a setting, unless the daemon or create works it out. Every setting is
// available in a cluster, and a replica has every setting that run has.
func TestTableIsComplete(t *testing.T) {
	known := []string{"arch", "pins", "disk_sizes"}
	for _, s := range fields() {
		known = append(known, s.JSON)
		if s.In&Create == 0 || s.In&Run != 0 && s.In&Replica == 0 {
			t.Errorf("--%s is missing from create or from replica", s.Flag)
		}
	}
	var fields []string
	for _, f := range specFields {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		fields = append(fields, name)
	}
	slices.Sort(known)
	slices.Sort(fields)
	if !slices.Equal(known, fields) {
		t.Errorf("the table has %v, and client.Spec has %v", known, fields)
	}
}

func parse(t *testing.T, in Commands, args ...string) (client.Spec, *pflag.FlagSet) {
	t.Helper()
	var s client.Spec
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	AddFlags(flags, &s, in)
	if err := flags.Parse(args); err != nil {
		t.Fatal(err)
	}
	return s, flags
}

// Without flags, create sends only fields that released daemons know, and all defaults are valid.
func TestDefaults(t *testing.T) {
	s, _ := parse(t, Create)
	if b, err := json.Marshal(s); err != nil || string(b) != `{"cpus":1,"memory":536870912,"spread":"prefer","network":"none"}` {
		t.Errorf("create sends %s, %v", b, err)
	}
	if err := Check(WithDefaults(s), Create); err != nil {
		t.Error(err)
	}
	for _, in := range []Commands{Run, Replay, Replica} {
		s, _ := parse(t, in)
		if err := Check(s, in); err != nil {
			t.Error(err)
		}
	}
}

// Set changes the settings that it is given and no others, also back to a zero value.
func TestChanges(t *testing.T) {
	yes := true
	s := client.Spec{CPUs: 2, Engine: EngineInterpreter, HostMMU: &yes, CloneRate: 1 << 20, DiskError: "stop"}
	given, flags := parse(t, Set, "--host-mmu=false", "--clone-rate=0", "--code-cache=32M")
	changes := Given(flags, &given)
	changes["disk_error"] = json.RawMessage("null")
	if err := Apply(changes, &s, false); err != nil {
		t.Fatal(err)
	}
	want := [][2]string{{"cpus", "2"}, {"engine", "interpreter"}, {"code-cache", "32M"}, {"host-mmu", "false"}}
	if DefaultEngine() == EngineInterpreter {
		want = slices.Delete(want, 1, 2)
	}
	if got := Describe(s); !slices.Equal(got, want) || !yes {
		t.Errorf("got %v, want %v; the old record has host_mmu %v", got, want, yes)
	}
	for change, want := range map[string]string{
		`{"timeout": "1s"}`:   "while the VM is off",
		`{"kernel": "/x"}`:    "not a setting that can be changed",
		`{"pins": {}}`:        "not a setting that can be changed",
		`{"host_mmu": "off"}`: "wrong type",
	} {
		var c client.Changes
		if err := json.Unmarshal([]byte(change), &c); err != nil {
			t.Fatal(err)
		}
		if err := Apply(c, &s, false); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", change, err, want)
		}
	}
	if err := Apply(client.Changes{"timeout": json.RawMessage(`"1s"`)}, &s, true); err != nil || s.Timeout != "1s" {
		t.Errorf("while the VM is off: timeout %q, %v", s.Timeout, err)
	}
}
