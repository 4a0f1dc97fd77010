// SPDX-License-Identifier: Apache-2.0

package ship

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// simulated runs a test in simulated time.
func simulated(t *testing.T, test func(*rig)) {
	newRig(t) // the compressor is shared, so it must be made outside
	synctest.Test(t, func(t *testing.T) { test(newRig(t)) })
}

// objects returns the files of the archive that match a pattern.
func (r *rig) objects(pattern string) []string {
	names, err := filepath.Glob(filepath.Join(r.vault, pattern))
	r.must(err)
	return names
}

// Whichever object of the latest moment is deleted or overwritten, the progress says so, and a new base repairs the archive.
func TestDamageIsNoticed(t *testing.T) {
	harms := map[string]func(string) error{"deleted": os.Remove, "overwritten": func(path string) error {
		old, err := os.ReadFile(path)
		return cmp.Or(err, os.WriteFile(path, make([]byte, len(old)), 0o600), os.Chtimes(path, time.Time{}, time.Now()))
	}}
	for _, pattern := range []string{"*/bases/*", "*/packs/*", "*/log/*/*", "config"} {
		for how, harm := range harms {
			simulated(t, func(r *rig) {
				r.connect()
				r.saved(1)
				r.saved(2)
				r.must(harm(slices.Max(r.objects(pattern))))
				r.line.down.Store(true) // or the damage might be gone before the test sees it
				r.await(pattern+" was "+how, func(p Progress) bool { return p.Damage != nil && !p.Current && p.Saved < r.clock() })
				if r.line.down.Store(false); pattern != "config" {
					r.saved(3)
					r.newestBaseHasDisk()
				}
			})
		}
	}
}

// A backlog is reported after a restart, and shrinks although an upload takes much longer than a segment lasts.
func TestBacklog(t *testing.T) {
	simulated(t, func(r *rig) {
		r.room, r.line.delay = 1<<20, 5*time.Second
		minute := func() {
			for range 60 {
				r.write(2)
				time.Sleep(time.Second)
			}
		}
		end := r.connect()
		r.saved(1)
		r.line.down.Store(true)
		minute()
		end()
		r.line.down.Store(false)
		for _, path := range r.objects("../" + filepath.Base(r.cfg.Dir) + "/*") {
			r.must(os.Chtimes(path, time.Time{}, time.Now().Add(-time.Minute)))
		}
		if r.connect(); r.writer.Progress().Trouble == nil {
			r.Error("the backlog is not reported")
		}
		minute()
		if p := r.writer.Progress(); r.last-p.Last > 11 || p.Trouble != nil {
			r.Errorf("of %d entries, the archive has %+v", r.last, p)
		}
		if stretches, _ := r.saved(); stretches != 1 {
			r.Errorf("there are %d stretches", stretches)
		}
	})
}

// A longer interval makes fewer uploads.
func TestInterval(t *testing.T) {
	simulated(t, func(r *rig) {
		r.room, r.cfg.Interval = 1<<20, 30*time.Second
		r.connect()
		r.saved(1)
		for range 90 {
			r.write(2)
			time.Sleep(time.Second)
		}
		if r.saved(); len(r.objects("*/log/*/*")) != 1+3 {
			r.Errorf("these were uploaded: %v", r.objects("*/log/*/*"))
		}
	})
}
