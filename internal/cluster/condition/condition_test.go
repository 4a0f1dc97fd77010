// SPDX-License-Identifier: Apache-2.0

package condition

import (
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/pagetest"
	"tandem/internal/cluster/notify"
)

// judged is a VM whose backup is on b, with conditions of some kinds on that host.
func judged(mute client.ConditionKind, kinds ...client.ConditionKind) client.VMInfo {
	var found []Finding
	for _, kind := range kinds {
		found = append(found, Finding{Kind: kind, Summary: string(kind), Host: "b"})
	}
	i := client.VMInfo{Conditions: List("db", found)}
	Memory{}.With(Mute{Mute: client.Mute{Condition: client.ConditionID(mute, "db", "")}}).Apply(i.Conditions, time.Time{})
	yes := client.Answer{Verdict: client.Yes}
	Sum(&i.VMStatus, Proofs{Guest: yes, Backups: []Takeover{{Host: "b", Answer: yes}}})
	return i
}

func eachPair(do func(a, b client.ConditionKind)) {
	for _, a := range Table {
		for _, b := range Table {
			if a.Kind != b.Kind {
				do(a.Kind, b.Kind)
			}
		}
	}
}

// isBetter reports whether anything that people or programs are told about one VM is better than about another.
func isBetter(a, b client.VMInfo) bool {
	verdicts := []client.Verdict{client.Yes, client.NotKnown, client.No}
	better := func(a, b client.Answer) bool {
		return slices.Index(verdicts, a.Verdict) < slices.Index(verdicts, b.Verdict)
	}
	place := func(i client.VMInfo) int { // of its status, among those that are ever milder
		return slices.Index([]Status{StatusProtected, StatusNoWitness, StatusStarting, StatusUnproven, StatusServiceDown, StatusNeedsBackup}, Status(i.Status))
	}
	milder := place(a) >= 0 && (place(b) < 0 || place(a) < place(b))
	return milder || a.Protected && !b.Protected || a.Conditions.Level() < b.Conditions.Level() ||
		better(a.GuestAnswers, b.GuestAnswers) || better(a.FailoverWorks, b.FailoverWorks)
}

// A further condition improves nothing, whether or not it is muted, and the order of conditions does not matter.
func TestFurtherFaultImprovesNothing(t *testing.T) {
	eachPair(func(a, b client.ConditionKind) {
		for _, muted := range []client.ConditionKind{"", a, b} {
			if isBetter(judged(muted, a, b), judged(muted, a)) {
				t.Errorf("%s improves a VM with %s, while %q is muted", b, a, muted)
			}
		}
		if !reflect.DeepEqual(judged("", a, b), judged("", b, a)) {
			t.Errorf("the order of %s and %s matters", a, b)
		}
	})
}

// Muting one condition leaves the other as it is, and leaves the exit status to it. No mute makes the guest's answer yes.
func TestMuteChangesNoOther(t *testing.T) {
	eachPair(func(a, b client.ConditionKind) {
		muted, alone := judged(a, a, b), judged("", b)
		if !reflect.DeepEqual(muted.Conditions.Unmuted(), alone.Conditions) || muted.Conditions.Level() != alone.Conditions.Level() || !muted.Conditions.Has(a) {
			t.Errorf("muting %s changes %s: %+v", a, b, muted.Conditions)
		}
		loud := judged("", a, b)
		if muted.GuestAnswers.Verdict != loud.GuestAnswers.Verdict || !Of(a).Doubt.Lasting() && muted.Status != loud.Status {
			t.Errorf("muting %s beside %s: %s, %s", a, b, muted.Status, muted.GuestAnswers.Verdict)
		}
	})
}

// Each kind has a name of its own. Whatever needs attention has a remedy, and unless it ends by itself also a message and a runbook.
// A VM is critical exactly if it is known not to serve.
func TestTable(t *testing.T) {
	for at, m := range Table {
		if ranks[m.Kind] != at {
			t.Errorf("%s is declared twice", m.Kind)
		}
		if m.Severity != info && !m.Is(Transient) && (len(m.Commands) == 0 || m.Guide == "") {
			t.Errorf("%s lacks its commands or its guide", m.Kind)
		}
		if m.Means == "" || m.Severity != info && (m.Remedy == "" || m.Message == "" && !m.Is(Transient)) {
			t.Errorf("%s lacks its meaning, its remedy or its message", m.Kind)
		}
		down := m.Affects&Guest != 0 && m.Doubt == "" && m.Kind != Off && m.Kind != PoweredOff
		if !m.Is(OfCluster) && (down != (m.Severity == critical) || down && m.Message != notify.Down) {
			t.Errorf("%s is %v, and told as %s", m.Kind, m.Severity, m.Message)
		}
	}
}

// Only a finding that the guest does not run, or may not, supersedes another, and never one about anything but the guest.
func TestStanding(t *testing.T) {
	eachPair(func(a, b client.ConditionKind) {
		left := List("db", Standing([]Finding{{Kind: a}, {Kind: b}}))
		stopped := slices.Contains([]client.ConditionKind{Off, PoweredOff, NotRunning, WaitsForEtcd, WaitsForProof, TakeoverWaits}, a)
		asked := Of(b).Affects == Guest && b != GuestCrashed && b != WaitsForEtcd || b == CheckWarning
		if want := asked && (stopped || a == GuestCrashed && Of(b).Is(Transient)); left.Has(b) == want {
			t.Errorf("%s supersedes %s: %v, want %v", a, b, !want, want)
		}
	})
}

// A cause comes before its effects, and no condition gets lost, also if its cause is missing.
func TestGroup(t *testing.T) {
	list := List("db", []Finding{{Kind: CutOff, Cause: "tap db0 on a"}, {Kind: DiskUnreachable, Cause: "host c"}, {Kind: NoBackup}, {Kind: TapDown, Component: "tap db0 on a"}})
	var kinds []client.ConditionKind
	for _, c := range Group(list) {
		kinds = append(kinds, c.Kind)
	}
	if !slices.Equal(kinds, []client.ConditionKind{TapDown, CutOff, DiskUnreachable, NoBackup}) {
		t.Error(kinds)
	}
}

// A mute outlasts a stop, a start and a short absence of its condition. It ends with the condition, its time or its VM.
func TestMemory(t *testing.T) {
	began := time.Unix(1e9, 0).UTC()
	const id = "duplicate-address:db"
	for name, c := range map[string]struct {
		until   time.Duration
		minutes []client.ConditionKind // what the VM has in each
		lasts   bool
	}{
		"it lasts":            {0, []client.ConditionKind{DuplicateAddress, DuplicateAddress, DuplicateAddress}, true},
		"a restart":           {0, []client.ConditionKind{Off, Off, Off, GuestStarting, GuestStarting, "", DuplicateAddress, ""}, true},
		"it ends":             {0, []client.ConditionKind{DuplicateAddress, "", ""}, false},
		"it ends within time": {time.Hour, []client.ConditionKind{"", "", ""}, true},
		"the time is over":    {time.Minute, []client.ConditionKind{DuplicateAddress, DuplicateAddress}, false},
	} {
		mute := Mute{VM: "db", Mute: client.Mute{Condition: id}}
		if c.until > 0 {
			mute.Until = began.Add(c.until)
		}
		m := Memory{}.With(mute)
		for n, kind := range c.minutes {
			vm := judged("")
			if kind != "" {
				vm = judged("", kind)
			}
			vm.Name = "db"
			m, _ = m.Follow(nil, []client.VMInfo{vm}, began.Add(time.Duration(n)*time.Minute))
		}
		if _, lasts := m.Find(id); lasts != c.lasts {
			t.Errorf("%s: %+v", name, m)
		}
		if name == "it lasts" && m.Since[id] != began {
			t.Errorf("it has lasted since %v", m.Since[id])
		}
		if m, _ = m.Follow(nil, nil, began); len(m.Mutes)+len(m.Since) > 0 {
			t.Errorf("%s, and the VM is deleted: %+v", name, m)
		}
	}
}

// The manual's list of conditions is what the table says.
func TestReference(t *testing.T) {
	common, explained := commonCommands()
	want := ""
	for _, m := range Table {
		text := m.Means
		if m.Doubt == "" || m.Impact != "" || m.Affects&Guest == 0 { // the top of the page says once what a doubt means, and what is reported
			text = strings.TrimSpace(text + " " + strings.TrimSuffix(m.Effect(), alsoReported))
		}
		facts := fmt.Sprintf("**%v**", m.Severity)
		if m.Status != "" {
			facts += fmt.Sprintf(", `%s`", strings.TrimPrefix(string(m.Status), "not protected: "))
		}
		if m.Doubt != "" {
			facts += fmt.Sprintf(", doubt `%s`", m.Doubt)
		}
		want += fmt.Sprintf("\n## %s\n\n%s: %s\n", m.Kind, facts, text)
		if m.Remedy != "" {
			want += "\n" + m.Advice() + "\n"
		}
		for _, v := range slices.Sorted(maps.Keys(m.Variants)) {
			want += fmt.Sprintf("*Remedy %s:* %s\n", v, generalize(m.Variants[v]))
		}
		if m.Guide != "" {
			want += fmt.Sprintf("[Guide](../%s)\n", m.Guide) + commandsOf(m, explained)
		}
	}
	pagetest.Keep(t, "../../../docs/reference/conditions.md", "commands", common)
	pagetest.Keep(t, "../../../docs/reference/conditions.md", "conditions", want)
}

// commonCommands returns the page's list of the commands that more than three kinds have, and the set of them.
func commonCommands() (block string, explained map[string]bool) {
	uses, explained := map[string]int{}, map[string]bool{}
	for _, m := range Table {
		for _, command := range m.Commands {
			if uses[command]++; uses[command] == 4 && !caveat.MatchString(command) {
				block, explained[command] = block+command+"\n", true
			}
		}
	}
	return "```sh\n" + block + "```\n", explained
}

// caveat is a comment that says when to run a command, so it stays beside that command.
var caveat = regexp.MustCompile(`# (only )?if `)

// commandsOf lists those of a kind's commands that its remedy does not have, without the comments that the top of the page has.
func commandsOf(m Meaning, explained map[string]bool) string {
	var lines []string
	for _, command := range m.Commands {
		bare, _, _ := strings.Cut(command, "  # ")
		switch {
		case strings.Contains(m.Advice(), bare), bare == "tandem ft status VM", bare == "tandem events VM": // the page says to begin with those two
		case explained[command]:
			lines = append(lines, bare)
		default:
			lines = append(lines, command)
		}
	}
	if lines == nil {
		return ""
	}
	return "\n```sh\n" + strings.Join(lines, "\n") + "\n```\n"
}

// A finding's variant selects the remedy, its particulars fill that in, and the planner's remedy replaces it.
func TestRemedy(t *testing.T) {
	for want, f := range map[string]Finding{
		"Look at the guest with tandem console db, and at its DHCP server.":            {Kind: GuestSilent},
		"Run tandem link db up --card 1 when the guest should have its network again.": {Kind: GuestSilent, Variant: WithoutLink, Values: map[string]string{"card": "1"}},
		"Upgrade b.": {Kind: NoBackup, PlannerRemedy: "Upgrade b."},
	} {
		if got := New("db", f).Remedy; got != want {
			t.Errorf("%+v has the remedy %q", f, got)
		}
	}
}

// A remedy is also read where there is no command line, so it names a flag only within a whole command. What passes by itself has none.
func TestRemediesSuitEveryReader(t *testing.T) {
	command := regexp.MustCompile(`tandem [^,.;]*`)
	for _, m := range Table {
		for _, variant := range append(slices.Collect(maps.Keys(m.Variants)), "") {
			remedy := New("db", Finding{Kind: m.Kind, Variant: variant}).Remedy
			if strings.Contains(command.ReplaceAllString(remedy, ""), "--") || m.Is(Transient) && remedy != "" {
				t.Errorf("%s has the remedy %q", m.Kind, remedy)
			}
		}
	}
}
