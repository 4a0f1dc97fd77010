// SPDX-License-Identifier: Apache-2.0

package cpushare

import (
	"math/rand/v2"
	"os"
	"testing"
	"time"
)

// thread is a simulated one, with the meter that samples it.
type thread struct {
	Meter
	Sample
	random *rand.Rand
	supply Supply
}

func newThread(seed, stream uint64) *thread {
	return &thread{Sample: Sample{Time: time.Unix(1e9, 0)}, random: rand.New(rand.NewPCG(seed, stream))}
}

// runUntil has the thread work for a fraction of the time, or for as long as its share of a CPU makes that take.
func (t *thread) runUntil(end time.Time, work, share float64) {
	for wanted := min(1, work/share); t.Time.Before(end); {
		passed := time.Duration(t.random.Int64N(int64(200 * time.Millisecond)))
		t.Time, t.Used, t.Awake = t.Time.Add(passed), t.Used+time.Duration(float64(passed)*wanted*share), t.random.Float64() < wanted
		t.supply = t.Add(Sample{t.Time, t.Awake, t.Used.Truncate(clockTick)})
	}
}

// A thread is starved only if it wants to run and cannot, for longer than a pause.
func TestSupply(t *testing.T) {
	for name, c := range map[string]struct {
		work, share float64
		holdTime    time.Duration
		starved     bool
	}{
		"idle":                  {0.001, 1, time.Minute, false},
		"idle on a busy host":   {0.001, 0.05, time.Minute, false},
		"busy on a busy host":   {1, 0.2, time.Minute, false},
		"paused":                {1, 0.0001, 4 * time.Second, false},
		"a server on 1 percent": {0.05, 0.01, 12 * time.Second, true},
		"busy on 5 percent":     {1, 0.05, 15 * time.Second, true},
	} {
		for seed := range uint64(100) {
			th := newThread(seed, 0)
			th.runUntil(th.Time.Add(time.Minute), c.work, 1)
			if th.runUntil(th.Time.Add(c.holdTime), c.work, c.share); (th.supply == Starved) != c.starved {
				t.Fatalf("%s, seed %d: %q", name, seed, th.supply)
			}
			if th.runUntil(th.Time.Add(time.Minute), 1, 1); th.supply != Enough {
				t.Fatalf("%s, seed %d: %q a minute after the shortage", name, seed, th.supply)
			}
		}
	}
}

// Two copies of a VM on hosts that get sick and well together: whenever one is starved, the other does not have enough.
func TestEquallySickHosts(t *testing.T) {
	starved := 0
	for seed := range uint64(200) {
		r, a, b := rand.New(rand.NewPCG(seed, 0)), newThread(seed, 1), newThread(seed, 2)
		for now, phase := a.Time, 0; phase < 20; phase++ {
			work, share, unfair := r.Float64()*r.Float64(), 0.005+r.Float64()*r.Float64()*r.Float64(), 1+r.Float64()/2
			for range r.IntN(30) {
				now = now.Add(time.Second)
				a.runUntil(now, work, share)
				b.runUntil(now, work, min(1, share*unfair))
				if a.supply == Starved {
					starved++
				}
				if a.supply == Starved && b.supply == Enough {
					t.Fatalf("seed %d: with the shares %.3f and %.3f the VM would move", seed, share, share*unfair)
				}
			}
		}
	}
	if starved == 0 {
		t.Error("no copy was ever starved")
	}
}

// A real thread's CPU time is read from the kernel.
func TestRead(t *testing.T) {
	s, err := Read(os.Getpid())
	if err != nil || s.Used < 0 || s.Used > time.Hour || s.Time.IsZero() {
		t.Errorf("%+v, %v", s, err)
	}
	if _, err := Read(0); err == nil {
		t.Error("a process that does not exist was sampled")
	}
}
