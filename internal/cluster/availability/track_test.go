// SPDX-License-Identifier: Apache-2.0

package availability

import (
	"encoding/json"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/registry"
)

const period = 5 * Second

// server checks a service every period, looks every second, and stores its track now and then.
type server struct {
	Track
	phase         Millis
	tests         Tests
	journal       []byte
	observedUntil Millis
}

func (s *server) check(answered bool, now Millis) {
	switch failed := s.tests.Result == Failing; {
	case !answered:
		s.tests = Tests{Result: Failing, Missed: true, Broke: s.tests.Passed, Passed: s.tests.Passed}
	case failed || s.tests.Result == Pending:
		s.tests = Tests{Result: Passing, Missed: failed, Broke: s.tests.Broke, Resumed: now, Passed: now}
	default:
		s.tests.Passed = now
	}
	s.tests.Checks, s.tests.MaxAge = true, 2*period
}

func (s *server) look(i *registry.VMInfo, current bool, boot uint64, now Millis) {
	sighting := Sight(i, current, s.tests, now)
	if sighting.Boot = boot; s.Note(sighting, now) {
		s.journal, _ = json.Marshal(s.Track)
	}
	s.observedUntil, s.tests.Missed = now, s.tests.Result == Failing
}

func (s *server) store(record *Account) {
	a, until := s.Settled()
	*record = record.With(a)
	s.Forget(a, until)
	s.journal, _ = json.Marshal(s.Track)
}

func (s *server) restart(t *testing.T) {
	s.Track, s.tests = Track{}, Tests{Result: Pending}
	if err := json.Unmarshal(s.journal, &s.Track); err != nil {
		t.Fatal(err)
	}
	s.Resume(s.observedUntil)
}

// The faults of TestRandomFaults.
const (
	noFault     = iota
	serviceDies // it is down
	blackout    // it is down, and so are both servers
	serverOff   // one server is, and the other one serves
	serverCut   // one server reaches neither the guest nor etcd
	daemonsRestart
	faultKinds
)

// Through random faults, the record has each outage of the service within a check's period at either end, and no other.
func TestRandomFaults(t *testing.T) {
	for seed := range uint64(60) {
		random := rand.New(rand.NewPCG(seed, 1))
		servers := []*server{{phase: Millis(random.IntN(5)) * Second}, {phase: Millis(random.IntN(5)) * Second}}
		servers[0].tests.Result, servers[1].tests.Result = Pending, Pending
		var record Account
		var truth Timeline
		now, boot := start, uint64(1)
		live := func(fault, victim int, length Millis) {
			down := fault == serviceDies || fault == blackout
			if down {
				truth = truth.then(Span{From: now, To: now + length, State: client.StateDown})
			}
			for end := now + length; now < end; now += Second {
				for at, s := range servers {
					if fault == blackout || fault == daemonsRestart || fault == serverOff && at == victim {
						continue
					}
					cut := fault == serverCut && at == victim
					if (now+s.phase)%period == 0 || s.tests.Result == Pending {
						s.check(!down && !cut, now)
					}
					if s.look(&registry.VMInfo{}, !cut, boot, now); !cut && random.IntN(30) == 0 {
						s.store(&record)
					}
				}
			}
		}
		live(noFault, 0, 20*Second)
		for range 20 {
			fault, victim, length := 1+random.IntN(faultKinds-1), random.IntN(2), Millis(11+random.IntN(100))*Second
			if fault == daemonsRestart {
				length = 3 * Second
			}
			live(fault, victim, length)
			for at, s := range servers {
				if fault == blackout || fault == daemonsRestart || fault == serverOff && at == victim {
					s.restart(t)
				}
			}
			if fault == blackout {
				boot++
				live(serviceDies, 0, 8*Second)
			}
			live(noFault, 0, 30*Second)
		}
		r := RecordOf(Day{}, []Day{{start, record}}, servers[0].Account, servers[1].Account)
		got := r.Report("db", newYear, (now - Second).In(time.UTC), true).Outages
		if !slices.EqualFunc(got, truth, func(o client.Outage, s Span) bool {
			return o.State == client.StateDown && o.From.Sub(s.From.In(time.UTC)).Abs() <= 5*time.Second && o.To.Sub(s.To.In(time.UTC)).Abs() <= 5*time.Second
		}) {
			t.Fatalf("seed %d: the record has\n%v\nand the truth is\n%v", seed, got, truth.outages(truth[0].From, now, time.UTC))
		}
	}
}

func vmWith(kinds ...client.ConditionKind) *registry.VMInfo {
	i := &registry.VMInfo{}
	for _, kind := range kinds {
		i.Conditions = append(i.Conditions, condition.New("db", condition.Finding{Kind: kind}))
	}
	condition.Sum(&i.VMStatus, condition.Proofs{Guest: client.Answer{Verdict: client.Yes}})
	return i
}

// Each scene is a list of stretches in which one server sees the same, and the seconds that the record must then have.
func TestScenes(t *testing.T) {
	type stretch struct {
		seconds Millis
		vm      *registry.VMInfo // nil: the daemon does not run
		own     Result
	}
	well, off := vmWith(), vmWith(condition.Off)
	for name, scene := range map[string]struct {
		stretches []stretch
		want      client.Seconds
	}{
		"nobody looks, and the VM keeps running":        {[]stretch{{11, well, Passing}, {59, nil, 0}, {11, well, Passing}}, client.Seconds{Served: 20, Protected: 20, Unobserved: 60}},
		"a cluster is shut down for the night":          {[]stretch{{11, off, Untested}, {59, nil, 0}, {11, off, Untested}}, client.Seconds{Off: 80}},
		"a VM has ended while nobody looked":            {[]stretch{{11, well, Passing}, {59, nil, 0}, {11, vmWith(condition.NotRunning), Untested}}, client.Seconds{Served: 10, Protected: 10, Down: 70}},
		"a failover looks like an end for a moment":     {[]stretch{{11, well, Passing}, {2, vmWith(condition.NotRunning), Pending}, {8, well, Passing}}, client.Seconds{Served: 20, Protected: 20}},
		"a guest can't be asked":                        {[]stretch{{1, off, Untested}, {20, vmWith(condition.NoNetwork), Untested}}, client.Seconds{Unobserved: 20}},
		"a guest answers only its own host":             {[]stretch{{11, well, Passing}, {10, vmWith(condition.CutOff), Passing}}, client.Seconds{Served: 10, Protected: 10, Down: 10}},
		"only this server does not reach the guest":     {[]stretch{{21, well, Failed}}, client.Seconds{Served: 20, Protected: 20}},
		"a guest serves without a backup":               {[]stretch{{21, vmWith(condition.NoBackup), Passing}}, client.Seconds{Served: 20}},
		"a guest boots, and its check has no outcome":   {[]stretch{{1, off, Untested}, {20, vmWith(condition.GuestStarting), Pending}}, client.Seconds{Down: 20}},
		"the tests hang, and their last pass grows old": {[]stretch{{11, well, Passing}, {30, vmWith(condition.GuestTested), Pending}}, client.Seconds{Served: 10, Protected: 10, Unobserved: 30}},
	} {
		var track Track
		now := start - Second
		for _, s := range scene.stretches {
			for range s.seconds {
				if now += Second; s.vm != nil {
					track.Note(Sight(s.vm, true, Tests{Result: s.own, Passed: now}, now), now)
				}
			}
		}
		if got := track.Spans.Seconds(start, now); got != scene.want {
			t.Errorf("%s: %+v, and should be %+v", name, got, scene.want)
		}
	}
}

// The time that a guest takes to shut down on request is not an outage.
func TestShutdownIsOnPurpose(t *testing.T) {
	var track Track
	track.Note(Sight(vmWith(), true, Tests{Result: Passing}, start), start)
	track.Stopping = start
	track.Note(Sight(vmWith(), true, Tests{Result: Failing, Missed: true, Broke: start}, start+5*Second), start+5*Second)
	track.Note(Sight(vmWith(condition.Off), true, Tests{}, start+9*Second), start+9*Second)
	if got := track.Spans.Seconds(start, start+9*Second); got != (client.Seconds{Off: 9}) {
		t.Errorf("%+v", got)
	}
}
