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
	// journalFile holds the tracks. It is written when one changes, and its modification time says until when none had. That
	// dates a power cut of all machines, and needs no flush of its own.
	journalFile = "availability.json"
	// storeEvery is how often etcd gets the tracks while nothing happens.
	storeEvery = time.Hour
	// storeAfter is how long a change waits for those that follow it.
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
func (k *Recorder) KeepJournal(context.Context) error {
	k.mu.Lock()
	looked, text := k.looked.In(time.UTC), []byte(nil)
	if k.looked == 0 || len(k.tracks) == 0 && !k.unsaved {
		k.mu.Unlock()
		return nil
	}
	if k.unsaved {
		text, _ = json.Marshal(k.tracks) // they can always be encoded
	}
	k.unsaved = false
	k.mu.Unlock()
	var err error
	if text != nil {
		err = atomicfile.Write(k.path, 0o600, text)
	}
	if err == nil {
		err = os.Chtimes(k.path, looked, looked)
	}
	if err != nil {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.unsaved = true
	}
	return err
}

// Store paints the tracks onto the cluster's record when that is due. One write serves many VMs.
func (k *Recorder) Store(ctx context.Context, c *etcd.Client, s *registry.Snapshot, now time.Time) error {
	type settled struct {
		availability.Account
		of    *track
		until availability.Millis
	}
	k.findRecords(ctx, c, s)
	var all []settled
	days := map[string][]availability.Day{}
	k.mu.Lock()
	news := k.news
	due := k.looked != 0 && (now.Sub(k.stored) >= storeEvery || !news.IsZero() && now.Sub(news) >= storeAfter)
	for vm, t := range k.tracks {
		if v, exists := s.VM(vm); due && exists && v.Made.Equal(t.Made) {
			a, until := t.Settled()
			all, days[vm], k.news = append(all, settled{a, t, until}), a.Days(), time.Time{}
		}
	}
	k.mu.Unlock()
	if len(all) == 0 {
		return nil
	}

	err := c.PaintDays(ctx, days)
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.stored = now; err != nil {
		k.changed()
		return err
	}
	for _, x := range all {
		x.of.Forget(x.Account, x.until)
	}
	k.unsaved = true
	return nil
}

// findRecords finds the VMs that this server has not seen serve, although another has.
func (k *Recorder) findRecords(ctx context.Context, c *etcd.Client, s *registry.Snapshot) {
	for _, v := range s.VMs {
		k.mu.Lock()
		t := k.trackOf(v)
		due := !t.hasBegun() && time.Since(t.sought) >= time.Minute
		k.mu.Unlock()
		if due {
			first, _, _ := c.Days(ctx, v.Name, 0, 0) // it is empty after an error
			k.mu.Lock()
			t.recorded, t.sought = len(first.Spans) > 0, time.Now()
			k.mu.Unlock()
		}
	}
}
