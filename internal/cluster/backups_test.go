// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// withBackups is a VM whose copies support several backups.
func withBackups(name, primary string, backups ...string) Instance {
	in := running(name, primary, "")
	var list []Copy
	for _, host := range backups {
		list = append(list, Copy{host, Protected})
	}
	in.setBackups(list)
	return in
}

func (in *Instance) setBackups(list []Copy) {
	in.Backup, in.More = Copy{}, nil
	if len(list) > 0 {
		in.Backup, in.More = list[0], list[1:]
	}
}

// obey does at once what an action asks for, except that a new backup is still being cloned.
func (in *Instance) obey(a Action) {
	without := func(host string) []Copy {
		return slices.DeleteFunc(in.Backups(), func(c Copy) bool { return c.Host == host })
	}
	switch a.Kind {
	case AddBackup, CloneBackup:
		in.setBackups(append(in.Backups(), Copy{a.To, Cloning}))
	case StopBackup:
		in.setBackups(without(a.From))
	case SwapRoles:
		in.setBackups(without(a.To))
		in.Primary.Host, in.Owner = a.To, a.To
	}
}

func (in *Instance) finishClones() {
	list := in.Backups()
	for i := range list {
		list[i].State = Protected
	}
	in.setBackups(list)
}

// Each situation leads to these steps, and then to this status.
func TestSeveralBackups(t *testing.T) {
	two := func(s *scene) { s.Desired.VMs[0].Backups = 2 }
	require := func(s *scene) { s.Desired.VMs[0].Spread = Require }
	evacuate := func(host string, how Evacuation) func(*scene) {
		return func(s *scene) { s.host(host).Evacuation = how }
	}
	type changes = []func(*scene)
	for _, c := range []struct {
		name, racks, copies string
		changes             changes
		want                string
	}{
		{"two backups in two more racks", "a a b b c", "a-1", changes{two}, "+b-3 +c-5 protected"},
		{"two servers", "a b", "a-1 b-2", changes{two}, "protected; 1 of 2 backups; no host is suitable: a-1 has a copy of the VM already (like 1 more)"},
		{"two racks", "a b b", "a-1 b-2", changes{two},
			"+b-3 protected; no host is suitable: a-1 has a copy of the VM already (like 2 more); two copies share a failure domain"},
		{"two racks, required", "a b b", "a-1 b-2", changes{two, require},
			"protected; 1 of 2 backups; no host is suitable: b-3 is in the failure domain of the other copy"},
		{"one backup is enough", "a b a", "a-1 b-2 a-3", nil, "-a-3 protected"},
		{"FT is disabled", "a b c", "a-1 b-2 c-3", changes{func(s *scene) { s.Desired.VMs[0].FT = false }}, "-b-2 -c-3 not protected: disabled"},
		{"primary to a free host", "a b c", "a-1 b-2", changes{move(PrimaryRole, "c-3")}, "+c-3 >c-3 protected"},
		{"primary to its backup", "a b c", "a-1 b-2", changes{move(PrimaryRole, "b-2")}, "+c-3 >b-2 protected"},
		{"the same with two servers", "a b", "a-1 b-2", changes{move(PrimaryRole, "b-2")}, ">b-2 +a-1 protected"},
		{"two backups on three servers", "a b c", "a-1 b-2 c-3", changes{two, move(PrimaryRole, "c-3")}, ">c-3 +a-1 protected"},
		{"primary into its backup's rack", "a b b", "a-1 b-2", changes{require, move(PrimaryRole, "b-3")}, "+b-3 >b-3 +a-1 -b-2 protected"},
		{"backup within its rack", "a b b", "a-1 b-2", changes{require, move(BackupRole, "b-3")}, "+b-3 -b-2 protected"},
		{"a chosen backup", "a b c d", "a-1 b-2 c-3", changes{two, move(BackupRole, "d-4"), func(s *scene) { s.Desired.VMs[0].From = "c-3" }},
			"+d-4 -c-3 protected"},
		{"evacuate a primary", "a b c", "a-1 b-2", changes{evacuate("a-1", Evacuate)}, "+c-3 >b-2 protected"},
		{"evacuate both", "a b c d", "a-1 b-2", changes{evacuate("a-1", Force), evacuate("b-2", Force)}, "+c-3 -b-2 +d-4 >c-3 protected"},
		{"evacuate without a host", "a b c", "a-1 b-2 c-3", changes{two, evacuate("c-3", Evacuate)},
			"protected; no host is suitable: c-3 is being evacuated"},
		{"the same, forced", "a b c", "a-1 b-2 c-3", changes{two, evacuate("c-3", Force)},
			"-c-3 protected; 1 of 2 backups; no host is suitable: c-3 is being evacuated"},
		{"overfull", "a b c", "a-1 b-2", changes{func(s *scene) { s.host("b-2").Memory = 4 * gib }}, "+c-3 -b-2 protected"},
		{"the primary is lost", "a b c", "a-1 b-2 c-3", changes{func(s *scene) { s.Observed.VMs[0].Primary.State = Dead }},
			"protected; " + Deciding.String()},
		{"only the second backup is left", "a b c", "a-1 b-2 c-3", changes{func(s *scene) {
			s.Observed.VMs[0].Primary.State, s.Observed.VMs[0].Backup.State = Dead, Dead
		}}, "not protected: needs backup; " + Deciding.String()},
		{"only a dismissed backup is left", "a b", "a-1", changes{func(s *scene) {
			s.Observed.VMs[0].Primary.State, s.Observed.VMs[0].Claimants = Dead, []string{"b-2"}
		}}, "not protected: not running; " + Deciding.String()},
		{"the second backup is silent", "a b c", "a-1 b-2 c-3", changes{func(s *scene) {
			s.Observed.VMs[0].Primary.State, s.Observed.VMs[0].Backup.State = Dead, Dead
			s.host("c-3").State, s.host("c-3").Since = Down, 90
		}}, "not protected: not running; " + Patience.String() + " (host c-3)"},
	} {
		copies := strings.Fields(c.copies)
		s := newScene(hosts(strings.Fields(c.racks)...), withBackups("db", copies[0], copies[1:]...))
		for _, change := range c.changes {
			change(s)
		}
		got, d := "", s.plan(t)
		for ; len(d.Actions) > 0 && len(got) < 50; d = s.plan(t) {
			a := d.Actions[0]
			got += map[Kind]string{AddBackup: "+" + a.To, CloneBackup: "+" + a.To, StopBackup: "-" + a.From, SwapRoles: ">" + a.To}[a.Kind] + " "
			s.Observed.VMs[0].obey(a)
			s.Observed.VMs[0].finishClones()
		}
		if got += d.VMs[0].String(); got != c.want {
			t.Errorf("%s:\n\tgot  %s\n\twant %s", c.name, got, c.want)
		}
	}
}

// While hosts are evacuated, copies are moved and lost, and operators change the number of backups, no
// action takes a VM below the backups that it should have. Afterwards every VM has its backups in racks of
// their own, and nothing moves any more.
func TestRandomBackups(t *testing.T) {
	seen := map[Kind]int{}
	for seed := range uint64(30) {
		r := rand.New(rand.NewPCG(seed, 1))
		s := newScene(hosts("a", "a", "b", "b", "c", "c", "d", "d"))
		for i := range 8 {
			v := wanted(fmt.Sprint("vm", i))
			v.Backups, v.Spread, v.Groups = 1+i%2, Spread(i/2%2), []string{"g"}[:i/6]
			s.Desired.VMs = append(s.Desired.VMs, v)
			s.Observed.VMs = append(s.Observed.VMs, withBackups(v.Name, s.Hosts[i].Name))
		}
		var d Decision
		for tick := range 300 {
			s.Now++
			s.disturb(r, tick < 200)
			d = s.plan(t)
			for _, a := range d.Actions {
				seen[a.Kind]++
				if err := s.obeyChecked(a); err != nil || tick == 299 {
					t.Fatalf("seed %d, tick %d: %v: %v", seed, tick, a, err)
				}
			}
		}
		for _, st := range d.VMs {
			if st.String() != "protected" || st.Backups != st.Wanted {
				t.Errorf("seed %d: %s has %d backups, and is %v", seed, st.VM, st.Backups, st)
			}
		}
	}
	if len(seen) != 4 {
		t.Errorf("the actions were %v", seen)
	}
}

// disturb lets clones and moves end. If faults is set, it also changes one thing at random.
func (s *scene) disturb(r *rand.Rand, faults bool) {
	for i := range s.Observed.VMs {
		in, v := &s.Observed.VMs[i], &s.Desired.VMs[i]
		if r.IntN(2) == 0 {
			in.finishClones()
		}
		if !faults || in.Primary.Host == v.To || r.IntN(20) == 0 {
			v.Move = NoRole
		}
	}
	i, host := r.IntN(len(s.Observed.VMs)), &s.Hosts[r.IntN(len(s.Hosts))]
	in, v := &s.Observed.VMs[i], &s.Desired.VMs[i]
	switch n := r.IntN(10); {
	case !faults, n == 0:
		for h := range s.Hosts {
			s.Hosts[h].Evacuation = Stay
		}
		if faults {
			host.Evacuation = Evacuate
		}
	case n == 1:
		v.Move, v.To = Role(1+r.IntN(2)), host.Name
	case n == 2:
		v.Backups = 1 + r.IntN(MaxBackups)
	case n == 3:
		in.obey(Action{Kind: StopBackup, From: host.Name})
	case n == 4 && in.BackupOn(host.Name) == Protected:
		in.obey(Action{Kind: SwapRoles, To: host.Name})
	}
}

func (s *scene) obeyChecked(a Action) error {
	i := slices.IndexFunc(s.Observed.VMs, func(in Instance) bool { return in.VM == a.VM })
	in := &s.Observed.VMs[i]
	switch removes := a.Kind == StopBackup || a.Kind == SwapRoles; {
	case in.Count(Cloning) > 0:
		return fmt.Errorf("a clone is under way: %v", in.Backups())
	case removes && in.Count(Protected) <= s.Desired.VMs[i].Backups:
		return fmt.Errorf("no backup can be spared: %v", in.Backups())
	case !removes && (in.BackupOn(a.To) != NoCopy || in.Primary.Host == a.To || len(in.Backups()) > MaxBackups):
		return fmt.Errorf("there is no room beside %v", in.Copies())
	}
	in.obey(a)
	return nil
}
