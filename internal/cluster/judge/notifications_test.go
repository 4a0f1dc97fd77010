// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"testing"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/notify"
	"tandem/internal/cluster/registry"
)

// failTargets makes these the targets that take no messages.
func (s *scene) failTargets(names ...string) {
	records := &registry.Snapshot{Failing: map[string]notify.Failure{}}
	for _, name := range names {
		records.Failing[name] = notify.Failure{Trouble: "connection refused"}
	}
	s.Conditions = condition.List("", SurveyOf(records, noon).targetRule())
	s.Noted.Apply(s.Conditions, noon)
}

// The other targets hear of one that takes no messages, and get an all-clear only if it takes one again.
func TestFailingTargetIsTold(t *testing.T) {
	for want, end := range map[string]func(*scene){
		"all clear: the notification target db takes messages again": func(s *scene) { s.failTargets() },
		"the notification target db was removed":                     func(s *scene) { s.ledger.Remove("db"); s.failTargets() },
		`"the notification target db takes no messages" was muted`: func(s *scene) {
			s.Noted = s.Noted.With(condition.Mute{Mute: client.Mute{Condition: "target-failing:db"}})
			s.failTargets("db")
		},
	} {
		s := newScene()
		s.ledger.Targets = append(s.ledger.Targets, client.NotifyTarget{Name: "db"}) // a VM has that name too
		s.failTargets("db")
		if got := s.title(); got != "the notification target db takes no messages" {
			t.Errorf("it begins with %q", got)
		}
		end(s)
		if got := s.title(); got != want {
			t.Errorf("it ends with %q, not %q", got, want)
		}
	}
}

// The heartbeat needs a server, and stops if nothing else can reach the operator.
func TestWhyNoHeartbeat(t *testing.T) {
	ops, both := []client.NotifyTarget{{Name: "ops"}}, []client.NotifyTarget{{Name: "ops"}, {Name: "chat"}}
	up, failing := map[string]registry.Alive{"a": {}}, map[string]notify.Failure{"ops": {}}
	muted := condition.Memory{}.With(condition.Mute{Mute: client.Mute{Condition: "target-failing:ops"}})
	for name, c := range map[string]struct {
		records registry.Snapshot
		targets []client.NotifyTarget
		sent    bool
	}{
		"one server is up":      {registry.Snapshot{Alive: up}, nil, true},
		"no server is up":       {registry.Snapshot{}, ops, false},
		"one of two fails":      {registry.Snapshot{Alive: up, Failing: failing}, both, true},
		"the only target fails": {registry.Snapshot{Alive: up, Failing: failing}, ops, false},
		"that is muted":         {registry.Snapshot{Alive: up, Failing: failing, Noted: muted}, ops, true},
	} {
		if why := SurveyOf(&c.records, noon).WhyNoHeartbeat(c.targets); (why == "") != c.sent {
			t.Errorf("%s: %q", name, why)
		}
	}
}
