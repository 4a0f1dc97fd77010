// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"fmt"
	"math"
	"time"

	"tandem/internal/core/history"
)

// The time in an object's name is what its writer claims. The time of its upload comes from the storage's clock, which no
// writer can set.

const (
	hour = history.Millis(3600 * 1000)
	day  = 24 * hour

	// Forever is later than any time.
	Forever = history.Millis(math.MaxInt64 / 2)
	// slack is how far clocks may differ, and how far the name of a segment may be from a time that it matters for.
	slack = history.Millis(5 * 60 * 1000)
)

// Now returns the present time.
func Now() history.Millis { return MillisOf(time.Now()) }

// MillisOf converts a time. One before 1970 gives 0.
func MillisOf(t time.Time) history.Millis { return history.Millis(max(t.UnixMilli(), 0)) }

// TimeOf converts it back.
func TimeOf(t history.Millis) time.Time { return time.UnixMilli(int64(t)).UTC() }

// before subtracts without wrapping around.
func before(t, by history.Millis) history.Millis { return t - min(t, by) }

// stored is what the storage says of an object.
type stored struct {
	uploaded history.Millis
	size     int64
}

func (o Object) stored() stored { return stored{MillisOf(o.Uploaded), o.Size} }

// credible returns the time that an object claims, or that of its upload if the claim was in the future then.
func (s stored) credible(claim history.Millis) history.Millis {
	if claim > s.uploaded+slack {
		return s.uploaded
	}
	return claim
}

// ClockError is how far this host's clock is ahead of the storage's.
type ClockError time.Duration

func (e ClockError) Error() string {
	side := "ahead of"
	if e < 0 {
		side = "behind"
	}
	return fmt.Sprintf("the host's clock is %v %s that of the archive's storage: correct the one that is wrong", time.Duration(e).Abs().Round(time.Minute), side)
}

// CheckClock returns the earlier of our time and the storage's, or a ClockError if they differ too much.
func (a *Archive) CheckClock(ctx context.Context, now time.Time) (history.Millis, error) {
	asked := time.Now()
	there, err := a.bucket.Now(ctx)
	if ahead := now.Add(time.Since(asked)).Sub(there); err == nil && ahead.Abs().Milliseconds() > int64(slack) {
		err = ClockError(ahead)
	}
	return min(MillisOf(now), MillisOf(there)), err
}
