// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"slices"
	"strings"
	"testing"
)

// A host continues alone only if it votes, no majority answers, and every silent member is confirmed to be off.
func TestMayContinue(t *testing.T) {
	for _, c := range []struct {
		voters, spares, answer, confirmed string
		want                              Alone
		names                             string
	}{
		{"a b w", "", "", "b w", AloneAllowed, ""},
		{"a b w", "", "", "w", AloneUnconfirmed, "b"},
		{"a b w", "s", "", "b w", AloneUnconfirmed, "s"},
		{"a b w", "s", "s", "b w", AloneAllowed, ""},
		{"a b w", "", "w", "b w", AloneAnswers, "w"},
		{"a b w", "", "w", "b", AloneNeedless, ""},
		{"a b c v w", "", "b", "c v w", AloneAllowed, ""},
		{"a b v w", "", "b", "v w", AloneAllowed, ""},
		{"b", "a", "", "b", AloneAllowed, ""},
	} {
		var members []Member
		for _, name := range strings.Fields(c.voters + " " + c.spares) {
			in := func(list string) bool { return slices.Contains(strings.Fields(list), name) }
			members = append(members, Member{Name: name, Votes: in(c.voters), Answers: in(c.answer), Confirmed: in(c.confirmed)})
		}
		if got, names := MayContinue("a", members); got != c.want || strings.Join(names, " ") != c.names {
			t.Errorf("%+v: verdict %d for %v", c, got, names)
		}
	}
}

// A member keeps its identity only if its log is usable, or if it has never run.
func TestReplaceMember(t *testing.T) {
	for r, want := range map[Returning]bool{
		{HasLog: true, Known: true}:               false,
		{HasLog: true, Known: true, Failed: true}: true,
		{HasLog: true}:                            true,
		{HasLog: true, Awaited: true}:             true,
		{Known: true}:                             true,
		{}:                                        true,
		{Awaited: true, Failed: true}:             false,
	} {
		if r.Replace() != want {
			t.Errorf("%+v: want %v", r, want)
		}
	}
}

// A server that a host would leave without a quorum is its dependent, until all three are together again.
// A power cut, in which the machines fail within seconds, leaves no dependents.
func TestDependents(t *testing.T) {
	for _, c := range []struct{ heard, want string }{ // by b, once a second
		{"aw aw aw aw aw aw", ""},
		{"aw a a - - - -", ""},
		{"aw a a a a", "a"},
		{"aw a a a a - -", "a"},
		{"aw a a a a - w", "a w"},
		{"aw a a a a aw", ""},
		{"a a aw a a aw", ""},
	} {
		var d Dependents
		for i, heard := range strings.Fields(c.heard) {
			var members []Member
			for _, name := range []string{"a", "b", "w"} {
				members = append(members, Member{Name: name, Votes: true, Answers: strings.Contains(heard+"b", name)})
			}
			d.Note("b", members, Tick(100+i))
		}
		if got := strings.Join(d.Hosts, " "); got != c.want {
			t.Errorf("after %q: dependents are %q, want %q", c.heard, got, c.want)
		}
	}
}
