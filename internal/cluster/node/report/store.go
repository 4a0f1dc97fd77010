// SPDX-License-Identifier: Apache-2.0

package report

import (
	"context"
	"encoding/json"
	"maps"
	"os"
	"time"

	"tandem/internal/base/atomicfile"
	"tandem/internal/cluster/availability"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/registry"
)

const (
	// journalFile holds the tracks. It is written when a track changes, and its modification time is the time of the
	// last observation. That time dates a power cut of all machines, and needs no flush of its own.
	journalFile = "availability.json"
	// storeEvery is how often etcd gets the tracks while nothing happens.
	storeEvery = time.Hour
	// storeAfter is how long a change waits for further changes.
	storeAfter = 20 * time.Second
)

// loadJournal returns no tracks for a file that is missing or damaged. The other servers' accounts cover most of that time.
func loadJournal(path string) map[string]*track {
	tracks := map[string]*track{}
	text, _ := os.ReadFile(path)
	file, err := os.Stat(path)
	if err != nil || json.Unmarshal(text, &tracks) != nil || tracks == nil {
		return map[string]*track{}
	}
	maps.DeleteFunc(tracks, func(_ string, t *track) bool { return t == nil || t.Check() != nil })
	for _, t := range tracks {
		t.Resume(availability.MillisOf(file.ModTime()))
	}
	return tracks
}

// KeepJournal brings the journal up to date. It holds no lock while it waits for the drive.
func (rec *Recorder) KeepJournal(context.Context) error {
	rec.mu.Lock()
	var text []byte
	observedUntil := rec.observedUntil.In(time.UTC)
	if rec.observedUntil == 0 || len(rec.tracks) == 0 && !rec.unsaved {
		rec.mu.Unlock()
		return nil
	}
	if rec.unsaved {
		text, _ = json.Marshal(rec.tracks) // they can always be encoded
	}
	rec.unsaved = false
	rec.mu.Unlock()
	var err error
	if text != nil {
		err = atomicfile.Write(rec.path, 0o600, text)
	}
	if err == nil {
		err = os.Chtimes(rec.path, observedUntil, observedUntil)
	}
	if err != nil {
		rec.mu.Lock()
		defer rec.mu.Unlock()
		rec.unsaved = true
	}
	return err
}

// Store merges the tracks into the cluster's record when that is due. One write serves many VMs.
func (rec *Recorder) Store(ctx context.Context, c *etcd.Client, s *registry.Snapshot, now time.Time) error {
	type settled struct {
		availability.Account
		of    *track
		until availability.Millis
	}
	rec.findRecords(ctx, c, s)
	var all []settled
	days := map[string][]availability.Day{}
	rec.mu.Lock()
	unstoredSince := rec.unstoredSince
	changeDue := !unstoredSince.IsZero() && now.Sub(unstoredSince) >= storeAfter
	due := rec.observedUntil != 0 && (changeDue || now.Sub(rec.stored) >= storeEvery)
	for vm, t := range rec.tracks {
		if v, exists := s.VM(vm); due && exists && v.Made.Equal(t.Made) {
			a, until := t.Settled()
			all, days[vm] = append(all, settled{a, t, until}), a.Days()
			rec.unstoredSince = time.Time{}
		}
	}
	rec.mu.Unlock()
	if len(all) == 0 {
		return nil
	}

	err := c.MergeDays(ctx, days)
	rec.mu.Lock()
	defer rec.mu.Unlock()
	rec.stored = now
	if err != nil {
		rec.changed()
		return err
	}
	for _, x := range all {
		x.of.Forget(x.Account, x.until)
	}
	rec.unsaved = true
	return nil
}

// findRecords finds the VMs that this server has not seen serve, although another server has.
func (rec *Recorder) findRecords(ctx context.Context, c *etcd.Client, s *registry.Snapshot) {
	var names []string
	var tracks []*track
	rec.mu.Lock()
	for _, v := range s.VMs {
		if t := rec.trackOf(v); !t.hasBegun() && time.Since(t.askedAt) >= time.Minute {
			names, tracks = append(names, v.Name), append(tracks, t)
		}
	}
	rec.mu.Unlock()
	stored, err := c.Periods(ctx, names, 0, 0)
	rec.mu.Lock()
	defer rec.mu.Unlock()
	for i, t := range tracks {
		t.recorded, t.askedAt = err == nil && len(stored[i].First.Spans) > 0, time.Now()
	}
}
