// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/notify"
	"tandem/internal/cluster/registry"
)

// scene is two hosts and a witness, and the protected VM db on b.
type scene struct {
	View
	db       *client.VMInfo
	outages  []registry.Outage
	shutdown *registry.Shutdown
	stopping []string
}

func newScene() *scene {
	yes := client.Answer{Verdict: client.Yes}
	s := &scene{View: View{Nodes: []client.Node{{Name: "a"}, {Name: "b"}, {Name: "w", Witness: true}},
		VMs: []client.VMInfo{{VM: client.VM{Name: "db", Power: true, FT: true}, Protected: true, GuestAnswers: yes, FailoverWorks: yes,
			Primary: &client.CopyInfo{Node: "b", State: cluster.Running.String()}}}}}
	s.db = &s.VMs[0]
	return s
}

func (s *scene) fail(kind, name string) {
	c := client.Component{Kind: kind, Name: name, State: client.Down}
	s.Components, s.db.Health, s.outages = append(s.Components, c), append(s.db.Health, c), append(s.outages, registry.Outage{Subject: c.Subject()})
}

func (s *scene) lack(w cluster.Word) {
	s.db.Protected, s.db.Status, s.db.FailoverWorks = false, w.String(), no("")
	if w == cluster.NotRunning {
		s.db.GuestAnswers = no("")
	}
}

func (s *scene) silence() {
	s.fail(client.KindService, "db")
	s.db.Protected, s.db.GuestAnswers = false, no("")
}

func (s *scene) reboot(node int, ago time.Duration) {
	s.Nodes[node].Reboot = &client.Reboot{Since: noon.Add(-ago), Boot: "1"}
}

// title is that of the message that the scene gives within a minute.
func (s *scene) title() string {
	s.subjects = s.outageSubjects()
	l, w := notify.Ledger{Targets: []client.NotifyTarget{{Name: "ops"}}, Guarded: []string{"db"}}, notify.Writer{}
	for _, now := range []time.Time{noon, noon.Add(time.Minute)} {
		plans := s.Plans(s.shutdown, now)
		plans.Stopping = s.stopping
		w.Step(&l, s.Troubles(&l, s.outages, plans), now)
	}
	if len(l.Outbox) == 0 {
		return ""
	}
	return strings.TrimPrefix(l.Outbox[0].Message.Title, "tandem: ")
}

// Titles tell a VM that is down from one that lacks a backup, and what was planned gives no message.
func TestTroubles(t *testing.T) {
	loseA := func(s *scene) { s.fail(client.KindHost, "a"); s.lack(cluster.NeedsBackup) }
	loseW := func(s *scene) { s.fail(client.KindWitness, "w"); s.lack(cluster.NoArbiter) }
	for name, c := range map[string]struct {
		play func(*scene)
		want string
	}{
		"a host is lost":           {loseA, "host a is down, db is running without a backup"},
		"the witness is lost":      {loseW, "witness w is down, db cannot fail over"},
		"the guest is silent":      {(*scene).silence, "db is down"},
		"both answers are no":      {func(s *scene) { loseA(s); s.silence() }, "db is down, host a is down, db cannot fail over"},
		"it does not run":          {func(s *scene) { s.lack(cluster.NotRunning) }, "db is down"},
		"without fault tolerance":  {func(s *scene) { s.lack(cluster.NotRunning); s.db.FT = false }, "db is down"},
		"the guest has shut down":  {func(s *scene) { s.lack(cluster.NotRunning); s.db.Primary.State = cluster.PoweredOff.String() }, ""},
		"the guest reboots":        {func(s *scene) { s.stopping = []string{"db"}; s.silence() }, ""},
		"it boots another kernel":  {func(s *scene) { s.stopping = []string{"db"}; s.lack(cluster.IsStarting) }, ""},
		"a host fails meanwhile":   {func(s *scene) { s.stopping = []string{"db"}; loseA(s) }, "host a is down, db is running without a backup"},
		"a host reboots":           {func(s *scene) { s.reboot(0, 0); loseA(s); s.fail(client.KindLink, "between a and b") }, ""},
		"it does not return":       {func(s *scene) { s.reboot(0, client.RebootTime); loseA(s) }, "host a is down, db is running without a backup"},
		"the guest fails too":      {func(s *scene) { s.reboot(0, 0); loseA(s); s.silence() }, "db is down, db cannot fail over"},
		"the witness reboots":      {func(s *scene) { s.reboot(2, 0); loseW(s) }, ""},
		"the backup fails as well": {func(s *scene) { s.reboot(2, 0); s.lack(cluster.NeedsBackup) }, "db is running without a backup"},
		"an evacuated host":        {func(s *scene) { s.Nodes[0].Evacuation = "force"; loseA(s) }, ""},
		"a VM waits for its host":  {func(s *scene) { s.reboot(1, 0); s.fail(client.KindHost, "b"); s.lack(cluster.NotRunning) }, ""},
		"it dies on another host":  {func(s *scene) { s.reboot(0, 0); s.lack(cluster.NotRunning) }, "db is down"},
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

// A file system that hovers around the limit gives one message, and a host or store that is down gives no all-clear.
func TestLowSpace(t *testing.T) {
	for subject, set := range map[string]func(*scene, diskSpace){
		"host a":          func(s *scene, d diskSpace) { s.Space = map[string]diskSpace{"a": d} },
		"store nas:10809": func(s *scene, d diskSpace) { s.StoreSpace = map[string]diskSpace{"nas:10809": d} },
	} {
		s, l, w, now := newScene(), notify.Ledger{Targets: []client.NotifyTarget{{Name: "ops"}}}, notify.Writer{}, noon
		s.Targets = TargetsOf([]client.VM{{Spec: client.Spec{Disks: []client.Disk{"nbd://nas:10809/db"}}}})
		var told []uint64
		for _, free := range []uint64{50, 11, 9, 11, 8, 0, 14, 16, 12} {
			if set(s, diskSpace{}); free > 0 {
				set(s, diskSpace{free, 100})
			}
			for range 2 {
				now = now.Add(time.Minute)
				w.Step(&l, s.Troubles(&l, nil, s.Plans(nil, now)), now)
			}
			if len(l.Outbox) > len(told) {
				told = append(told, free)
			}
		}
		if !slices.Equal(told, []uint64{9, 16}) || l.Outbox[0].Message.New[0].Subject != subject || l.Outbox[1].Message.Status != notify.AllClear {
			t.Errorf("%s: messages came at %v %% free: %+v", subject, told, l.Outbox)
		}
	}
}
