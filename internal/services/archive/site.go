// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"encoding/hex"
	"time"

	"tandem/internal/core/history"
)

// Each cluster that writes to an archive also keeps a record there, of what a new cluster needs beside the histories.
const siteDir = "site/"

func (a *Archive) siteOf(cluster string) series {
	return series{&History{Archive: a}, siteDir, hex.EncodeToString(mac(a.nameKey, []byte("cluster "+cluster))[:8])}
}

// NoteSite stores a version of a cluster's record.
func (a *Archive) NoteSite(ctx context.Context, cluster string, at history.Millis, record any) error {
	return a.siteOf(cluster).put(ctx, at, record)
}

// Site reads a cluster's record as it was at a time, and returns the time of that version. That is 0 if there is none.
func (a *Archive) Site(ctx context.Context, cluster string, at history.Millis, record any) (history.Millis, error) {
	return a.siteOf(cluster).get(ctx, at, record)
}

// PruneSites deletes the versions of the clusters' records that have been outdated for longer than keep.
func (a *Archive) PruneSites(ctx context.Context, keep time.Duration, now time.Time) error {
	top := &History{Archive: a}
	present, err := a.CheckClock(ctx, now)
	if err != nil {
		return err
	}
	names, err := top.outdatedVersions(ctx, siteDir, before(present, history.Millis(keep.Milliseconds())))
	if err != nil {
		return err
	}
	return top.deleteAll(ctx, names)
}
