// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"cmp"
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"time"

	"tandem/client"
	"tandem/internal/cluster/node/local"
	"tandem/internal/services/filedisk"
)

// scrubFile is in the state directory, and has a JSON list of scrubbed.
const scrubFile = "verified.json"

// maxDamage bounds the damaged items that a host reports.
const maxDamage = 100

// item is something that a host verifies by itself.
type item struct {
	Kind client.DataKind `json:"kind"`
	VM   string          `json:"vm"`
	Name string          `json:"name"` // a disk's address or a snapshot's name
}

func (a item) compare(b item) int {
	return cmp.Or(cmp.Compare(a.VM, b.VM), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name))
}

// scrubbed is what a host knows about an item.
type scrubbed struct {
	item
	Seen     time.Time     `json:"seen"`             // first
	Ended    time.Time     `json:"ended,omitzero"`   // the last verification that has read everything
	Failed   time.Time     `json:"failed,omitzero"`  // a later one that has not
	Changed  time.Time     `json:"changed,omitzero"` // the time of the item's file at that verification
	Damage   client.Damage `json:"damage,omitzero"`
	InUse    bool          `json:"in_use,omitempty"`   // by a VM, since the damage was found
	Followed bool          `json:"followed,omitempty"` // Ended is that of a primary's run

	Findings []filedisk.Finding `json:"findings,omitempty"` // the content of a disk's damage
}

func (r scrubbed) isDamaged() bool { return r.Damage.Kind != "" && !r.Damage.Repaired }

// scrubRecord keeps what a host knows about all items.
type scrubRecord struct {
	path string

	saving sync.Mutex // is taken before mu
	mu     sync.Mutex
	items  map[item]scrubbed
	dirty  bool
}

func loadScrubRecord(state string) *scrubRecord {
	r := &scrubRecord{path: filepath.Join(state, scrubFile), items: map[item]scrubbed{}}
	var list []scrubbed
	if b, err := os.ReadFile(r.path); err == nil && json.Unmarshal(b, &list) == nil { // otherwise everything is verified soon
		for _, known := range list {
			r.items[known.item] = known
		}
	}
	return r
}

// change changes the entry of an item, and returns the result.
func (r *scrubRecord) change(it item, do func(*scrubbed)) scrubbed {
	r.mu.Lock()
	defer r.mu.Unlock()
	before, known := r.items[it]
	now := before
	if !known {
		now = scrubbed{item: it, Seen: time.Now().UTC()}
	}
	do(&now)
	r.items[it], r.dirty = now, r.dirty || !reflect.DeepEqual(now, before)
	return now
}

// keepOnly forgets the items that are gone.
func (r *scrubRecord) keepOnly(list []item) {
	r.mu.Lock()
	defer r.mu.Unlock()
	count := len(r.items)
	maps.DeleteFunc(r.items, func(it item, _ scrubbed) bool {
		_, exists := slices.BinarySearchFunc(list, it, item.compare)
		return !exists
	})
	r.dirty = r.dirty || len(r.items) != count
}

// save writes the file if it is out of date. A failure is repeated by the next call.
func (r *scrubRecord) save() error {
	r.saving.Lock()
	defer r.saving.Unlock()
	r.mu.Lock()
	if !r.dirty {
		r.mu.Unlock()
		return nil
	}
	list := slices.SortedFunc(maps.Values(r.items), func(a, b scrubbed) int { return a.compare(b.item) })
	r.dirty = false
	r.mu.Unlock()
	err := local.SaveJSON(r.path, list)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.dirty = r.dirty || err != nil
	return err
}

// report returns the damage, and for each VM the oldest of the last verifications of its items.
func (r *scrubRecord) report() (damage []client.Damage, verified map[string]time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, known := range r.items {
		if known.Damage.Kind != "" {
			damage = append(damage, known.Damage)
		}
		if oldest, has := verified[known.VM]; !known.Ended.IsZero() && !known.Followed && (!has || known.Ended.Before(oldest)) {
			if verified == nil {
				verified = map[string]time.Time{}
			}
			verified[known.VM] = known.Ended
		}
	}
	slices.SortFunc(damage, func(a, b client.Damage) int { return item{a.Kind, a.VM, a.Name}.compare(item{b.Kind, b.VM, b.Name}) })
	return damage[:min(len(damage), maxDamage)], verified
}
