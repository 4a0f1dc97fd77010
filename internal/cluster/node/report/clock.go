// SPDX-License-Identifier: Apache-2.0

package report

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"tandem/client"
	"tandem/internal/base/async"
	"tandem/internal/cluster/availability"
	"tandem/internal/cluster/registry"
)

const (
	compareEvery = time.Minute
	// askTime is how long another daemon may take to send its time, or its account.
	askTime = 2 * time.Second
	// clockTolerance is how far a machine's clock may be from the others' and still count as right.
	clockTolerance = time.Second
)

// clock is the time of the record. It runs with the monotonic clock, and is set to the median of the clocks of the
// cluster's machines. So a step of one machine's clock neither makes an outage nor hides one.
type clock struct {
	began    time.Time
	offset   atomic.Int64 // a time.Duration that is added to this machine's clock as it was at began
	compared atomic.Bool

	next time.Time // only CompareClocks uses it
}

func (c *clock) time() time.Time {
	return c.began.Round(0).Add(time.Since(c.began) + time.Duration(c.offset.Load()))
}

func (c *clock) now() availability.Millis { return availability.MillisOf(c.time()) }

// of converts a time of this machine. The zero time becomes 0.
func (c *clock) of(t time.Time) availability.Millis {
	if t.IsZero() {
		return 0
	}
	return availability.MillisOf(c.time().Add(-time.Since(t)))
}

// set moves the record's clock to the median. Its arguments say how far this machine's wall clock and the other machines' clocks are ahead of it.
func (c *clock) set(own time.Duration, others []time.Duration) {
	all := append(slices.Clone(others), own)
	if len(all)%2 == 0 { // of two that disagree, the one that has not jumped is right
		all = append(all, 0)
	}
	slices.Sort(all)
	median := all[len(all)/2]
	if (own - median).Abs() < clockTolerance {
		median = own
	}
	c.offset.Add(int64(median))
}

// KnowsTime reports whether the record's clock has been compared with those of the other machines.
func (rec *Recorder) KnowsTime() bool { return rec.clock.compared.Load() }

// WallClock answers another daemon's question for this machine's time.
func (rec *Recorder) WallClock(context.Context) (time.Time, error) { return time.Now(), nil }

// CompareClocks sets the record's clock when that is due. It stays as it is while none of the other machines answers.
func (rec *Recorder) CompareClocks(ctx context.Context, s *registry.Snapshot) {
	if time.Now().Before(rec.clock.next) {
		return
	}
	others := slices.DeleteFunc(slices.Clone(s.Nodes), func(h client.Node) bool { return h.Name == rec.Records.Self() })
	ahead := askAll(ctx, rec, others, "clock", func(t time.Time) time.Duration { return t.Sub(rec.clock.time()) })
	if len(ahead) > 0 || len(others) == 0 {
		rec.clock.set(time.Now().Round(0).Sub(rec.clock.time()), ahead)
	}
	rec.clock.next = time.Now().Add(compareEvery)
	rec.clock.compared.Store(true)
}

// askAll asks some machines at once, and converts each answer as it arrives. It leaves out the machines that do not answer.
func askAll[A, T any](ctx context.Context, rec *Recorder, machines []client.Node, path string, convert func(A) T) []T {
	return slices.Concat(async.Map(machines, func(h client.Node) []T {
		var answer A
		if h.Join == "" || rec.Peers.AskPeer(ctx, h, askTime, "GET", path, nil, &answer) != nil {
			return nil
		}
		return []T{convert(answer)}
	})...)
}
