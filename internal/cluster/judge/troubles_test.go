// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/notify"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
)

// scene is two hosts and a witness, and the protected VM db on b.
type scene struct {
	View
	db       *registry.VMInfo
	found    []condition.Finding
	changing []string
	outages  []registry.ComponentOutage
	shutdown *registry.Shutdown
	stopping []string

	now    time.Time
	ledger notify.Ledger
	writer notify.Writer
}

func newScene() *scene {
	yes := client.Answer{Verdict: client.Yes}
	s := &scene{View: View{Nodes: []client.Node{{Name: "a"}, {Name: "b"}, {Name: "w", Witness: true}},
		VMs: []registry.VMInfo{{VM: registry.VM{Name: "db", Power: true, FT: true}, Protected: true, GuestAnswers: yes, FailoverWorks: yes,
			Primary: &client.CopyInfo{Node: "b", State: cluster.Running.String()}}}}}
	s.db, s.now = &s.VMs[0], noon
	s.ledger = notify.Ledger{Targets: []client.NotifyTarget{{Name: "ops"}}, Guarded: []string{"db"}}
	return s
}

func (s *scene) fail(kind, name string) {
	c := client.Component{Kind: kind, Name: name, State: client.Down}
	s.Components, s.db.Health, s.outages = append(s.Components, c), append(s.db.Health, c), append(s.outages, registry.ComponentOutage{Subject: c.Subject()})
}

// has gives the VM a condition.
func (s *scene) has(f condition.Finding) {
	f.Summary = string(f.Kind)
	s.found = append(s.found, f)
	s.db.Conditions = condition.List("db", s.found)
	s.Noted.Apply(s.db.Conditions, noon)
	condition.Sum(&s.db.VMStatus, condition.Proofs{Guest: yes("", noon), Backups: []condition.Takeover{{Answer: yes("", noon)}}})
}

func (s *scene) lack(kind client.ConditionKind) { s.has(condition.Finding{Kind: kind}) }

func (s *scene) silence() {
	s.fail(client.KindService, "db")
	s.has(condition.Finding{Kind: condition.GuestSilent, Component: "service db"})
}

func (s *scene) reboot(node int, ago time.Duration) {
	s.Nodes[node].Reboot = &client.Reboot{Since: noon.Add(-ago), Boot: "1"}
}

// messages lets a minute pass, and returns the messages of that time.
func (s *scene) messages() []notify.Message {
	s.subjects = s.outageSubjects()
	for range 4 {
		s.now = s.now.Add(notify.Settle)
		plans := s.Plans(s.shutdown, s.now)
		plans.Stopping, plans.Changing = s.stopping, s.changing
		s.writer.Step(&s.ledger, s.Troubles(&s.ledger, s.outages, plans), s.now)
	}
	var list []notify.Message
	for _, d := range s.ledger.Outbox {
		list = append(list, d.Message)
	}
	s.ledger.Outbox = nil
	return list
}

// title has the titles of the next minute's messages.
func (s *scene) title() (titles string) {
	for _, m := range s.messages() {
		titles = client.Joined(titles, strings.TrimPrefix(m.Title, "tandem: "))
	}
	return titles
}

// Titles tell a VM that is down from one that lacks a backup, and what was planned gives no message.
func TestTroubles(t *testing.T) {
	loseA := func(s *scene) { s.fail(client.KindHost, "a"); s.lack(condition.NoBackup) }
	loseW := func(s *scene) { s.fail(client.KindWitness, "w"); s.lack(condition.NoArbiter) }
	for name, c := range map[string]struct {
		play func(*scene)
		want string
	}{
		"a host is lost":           {loseA, "host a is down, db is running without a backup"},
		"the witness is lost":      {loseW, "witness w is down, db cannot fail over"},
		"the guest is silent":      {(*scene).silence, "db is down"},
		"both answers are no":      {func(s *scene) { loseA(s); s.silence() }, "db is down, host a is down, db cannot fail over"},
		"it does not run":          {func(s *scene) { s.lack(condition.NotRunning) }, "db is down"},
		"without fault tolerance":  {func(s *scene) { s.lack(condition.NotRunning); s.db.FT = false }, "db is down"},
		"the guest has shut down":  {func(s *scene) { s.lack(condition.Off); s.db.Primary.State = client.CopyPoweredOff }, ""},
		"nobody asked for that":    {func(s *scene) { s.lack(condition.PoweredOff); s.db.Primary.State = client.CopyPoweredOff }, "db has powered off"},
		"a disk is attached":       {func(s *scene) { s.changing = []string{"db"}; s.lack(condition.CopyStarting) }, ""},
		"the guest reboots":        {func(s *scene) { s.stopping = []string{"db"}; s.silence() }, ""},
		"its agent is not back":    {func(s *scene) { s.stopping = []string{"db"}; s.lack(condition.CheckImpossible) }, ""},
		"it boots another kernel":  {func(s *scene) { s.stopping = []string{"db"}; s.lack(condition.CopyStarting) }, ""},
		"a host fails meanwhile":   {func(s *scene) { s.stopping = []string{"db"}; loseA(s) }, "host a is down, db is running without a backup"},
		"a host reboots":           {func(s *scene) { s.reboot(0, 0); loseA(s); s.fail(client.KindLink, "between a and b") }, ""},
		"it does not return":       {func(s *scene) { s.reboot(0, client.RebootTime); loseA(s) }, "host a is down, db is running without a backup"},
		"the guest fails too":      {func(s *scene) { s.reboot(0, 0); loseA(s); s.silence() }, "db is down, db cannot fail over"},
		"the witness reboots":      {func(s *scene) { s.reboot(2, 0); loseW(s) }, ""},
		"the backup fails as well": {func(s *scene) { s.reboot(2, 0); s.lack(condition.NoBackup) }, "db is running without a backup"},
		"an evacuated host":        {func(s *scene) { s.Nodes[0].Evacuation = "force"; loseA(s) }, ""},
		"a VM waits for its host":  {func(s *scene) { s.reboot(1, 0); s.fail(client.KindHost, "b"); s.lack(condition.NotRunning) }, ""},
		"it dies on another host":  {func(s *scene) { s.reboot(0, 0); s.lack(condition.NotRunning) }, "db is down"},
		"the cluster shuts down": {func(s *scene) {
			s.shutdown = &registry.Shutdown{VMs: []registry.ShutDownVM{{Name: "db"}}}
			loseA(s)
			s.silence()
		}, ""},
	} {
		s := newScene()
		c.play(s)
		if got := s.title(); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

// isToldAtOnce lists the kinds that a VM can have, and that the view itself tells of. The others have an event or an outage.
func isToldAtOnce(m condition.Meaning) bool {
	byEvent := []notify.Kind{"", notify.GuestFrozen, notify.SetAside, notify.DiskDamaged, notify.SnapshotFailed}
	ofOutage := m.Message == notify.Outage && m.Status == ""
	return !m.Is(condition.OfCluster|condition.Transient) && !slices.Contains(byEvent, m.Message) && !ofOutage && m.Kind != condition.WaitsForEtcd
}

// Whatever has been told or muted before, a further condition is told, with its remedy. A muted one never is.
func TestEachConditionIsTold(t *testing.T) {
	text := func(s *scene) (all string) {
		for _, m := range s.messages() {
			all += m.Text
		}
		return all
	}
	for _, first := range condition.Table {
		for _, second := range condition.Table {
			stops := first.Status == condition.StatusNotRunning // a VM that does not run has no other findings
			sameDoubt := first.Doubt != "" && first.Doubt == second.Doubt
			if !isToldAtOnce(first) || !isToldAtOnce(second) || first.Kind == second.Kind || stops || sameDoubt {
				continue
			}
			for _, muted := range []bool{false, true} {
				s := newScene()
				if muted {
					s.Noted = s.Noted.With(condition.Mute{Mute: client.Mute{Condition: client.ConditionID(first.Kind, "db", "")}})
				}
				s.lack(first.Kind)
				if told := text(s); strings.Contains(told, string(first.Kind)) == muted {
					t.Errorf("%s, muted %v: %q", first.Kind, muted, told)
				}
				s.lack(second.Kind)
				remedy := condition.New("db", condition.Finding{Kind: second.Kind}).Remedy
				if told := text(s); !strings.Contains(told, string(second.Kind)) || !strings.Contains(told, strings.Join(strings.Fields(remedy), " ")) {
					t.Errorf("%s after %s, muted %v: %q", second.Kind, first.Kind, muted, told)
				}
			}
		}
	}
}

// A power-off ends no outage, and neither does a mute.
func TestNoFalseRelief(t *testing.T) {
	s := newScene()
	s.silence()
	s.title()
	s.Components, s.outages, s.found, s.db.Health, s.db.Primary.State = nil, nil, nil, nil, client.CopyPoweredOff
	s.lack(condition.PoweredOff)
	if list := s.messages(); len(list) != 1 || list[0].Title != "tandem: db has powered off" || strings.Contains(list[0].Text, "Resolved") {
		t.Errorf("%+v", list)
	}

	s = newScene()
	s.silence()
	s.title()
	s.Noted = s.Noted.With(condition.Mute{Mute: client.Mute{Condition: "guest-silent:db"}})
	s.Noted.Apply(s.db.Conditions, noon)
	if got := s.title(); got != `"db is down" was muted` {
		t.Error(got)
	}
}

// A file system that hovers around the limit is short of space once, and stays so while its host or store is down.
func TestLowSpace(t *testing.T) {
	s := &registry.Snapshot{Nodes: []client.Node{{Name: "a"}}, VMs: []registry.VM{{Spec: vmspec.Parse(client.Spec{Disks: []client.Disk{"nbd://nas:10809/db"}})}}}
	var low []uint64
	for _, free := range []uint64{50, 11, 9, 11, 8, 0, 14, 16, 12} {
		s.Alive = nil
		if free > 0 {
			s.Storage = map[string]registry.Storage{"a": {Free: free, Size: 100}}
			s.Alive = map[string]registry.Alive{"a": {Health: &registry.Report{Stores: map[string]registry.Space{"nas:10809": {Free: free, Size: 100}}}}}
		}
		list := SurveyOf(s, noon).View(nil, nil).Conditions
		s.Noted, _ = s.Noted.Follow(list, nil, noon)
		if len(reportedAs(notify.LowSpace, list)) == 2 {
			low = append(low, free)
		}
	}
	if !slices.Equal(low, []uint64{9, 11, 8, 0, 14}) {
		t.Errorf("host and store were both short of space at %v %% free", low)
	}
}
