// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/snapshot"
)

// Everything is read within its VM's period. A disk is first read after an hour, and damage is looked at again every hour, or when it may have ended.
func TestScrubSchedule(t *testing.T) {
	const month = 30 * 24 * time.Hour
	now := time.Now()
	ago := func(d time.Duration) time.Time { return now.Add(-d) }
	taken := func(d time.Duration) item {
		return item{client.SnapshotData, "db", snapshot.Name(uint64(ago(d).UnixMilli()))}
	}
	damage := client.Damage{Kind: client.DiskData}
	for name, c := range map[string]struct {
		scrubbed
		every        time.Duration
		changed, due bool
	}{
		"a new disk":               {scrubbed{Seen: now}, month, false, false},
		"a disk after an hour":     {scrubbed{Seen: ago(time.Hour)}, month, false, true},
		"a new snapshot":           {scrubbed{item: taken(2 * time.Hour), Seen: ago(2 * time.Hour)}, month, false, false},
		"an old snapshot":          {scrubbed{item: taken(2 * month), Seen: now}, month, false, true},
		"verified lately":          {scrubbed{Ended: ago(month / 2)}, month, false, false},
		"verified long ago":        {scrubbed{Ended: ago(month)}, month, false, true},
		"without a schedule":       {scrubbed{Ended: ago(month)}, 0, false, false},
		"just failed":              {scrubbed{Ended: ago(month), Failed: now}, month, false, false},
		"just found damaged":       {scrubbed{Ended: now, Damage: damage}, month, false, false},
		"damaged an hour ago":      {scrubbed{Ended: ago(time.Hour), Damage: damage}, 0, false, true},
		"damaged, and then filled": {scrubbed{Ended: now, Damage: damage}, month, true, true},
	} {
		if c.isDue(c.every, c.changed, now) != c.due {
			t.Errorf("%s: due should be %v", name, c.due)
		}
	}
}

// Damage outlasts the daemon. Once a VM uses the disk, only a later run of its primary ends it.
func TestDamageIsRemembered(t *testing.T) {
	state, it, found := t.TempDir(), item{client.DiskData, "db", "replicated:000000000001"}, time.Now().UTC()
	before := loadScrubRecord(state)
	before.change(it, func(r *scrubbed) { r.Ended, r.Damage = found, client.Damage{Kind: it.Kind, Found: found} })
	if err := before.save(); err != nil {
		t.Fatal(err)
	}
	record := loadScrubRecord(state)
	for i, step := range []struct {
		completed time.Duration
		copies    int
		damaged   bool
	}{{time.Second, 2, true}, {time.Hour, 1, true}, {time.Hour, 2, false}} {
		record.change(it, func(r *scrubbed) {
			r.followPrimary(&client.VerifyRun{Ended: found.Add(step.completed), Copies: step.copies}, false, found.Add(time.Minute))
		})
		if damage, _ := record.report(); len(damage) > 0 != step.damaged {
			t.Errorf("step %d: %+v", i, damage)
		}
	}
}

// A snapshot whose backup is lost is taken again, unless that backup's host can't say whether it has finished.
func TestLostSnapshotIsRepeated(t *testing.T) {
	v, by := registry.VM{Name: "db", Power: true}, taker{"b", "token", 4}
	for name, c := range map[string]struct {
		epoch         uint64
		silent        []client.Node
		again, failed bool
	}{
		"not reported yet":  {4, nil, false, false},
		"the backup ended":  {5, nil, true, false},
		"its host was lost": {5, []client.Node{{Name: "b"}}, false, true},
	} {
		s := &registry.Snapshot{Claims: map[string]registry.Claim{"db": {Epoch: c.epoch}},
			Copies: map[string]map[string]registry.Copy{"db": {"b": {Alive: true, Token: "token"}}}}
		if again, err := by.mustRepeat(s, v, c.silent); again != c.again || err != nil != c.failed {
			t.Errorf("%s: again is %v, with %v", name, again, err)
		}
	}
}
