// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/snapshot"
	"tandem/internal/host/volume"
)

// A restore writes each disk of a snapshot to the disk that it was taken of, and to no other unless it is told to.
func TestRestoreFindsItsDisks(t *testing.T) {
	const root, data, other, empty = "nbd://s/root", "nbd://s/data", "nbd://s/other", client.EmptyDrive
	const withTLS = "nbds://s/data?tls-certificates=/pki"
	type change = client.DiskChange
	taken := time.Date(2026, 12, 1, 2, 0, 0, 0, time.UTC)
	detach, attach := change{Slot: 1, Old: data}, change{Slot: 1, New: other}
	for name, c := range map[string]struct {
		disks        []string
		changes      []change
		job          Job
		later, noDef bool // the VM was created after the snapshot; the snapshot has no definition
		want         string
	}{
		"unchanged":                   {disks: []string{root, data, other}, changes: []change{{Slot: 2, New: other}}, want: "map[0:0 1:1]"},
		"replaced":                    {disks: []string{root, other, empty}, changes: []change{detach, attach}, want: "a different disk"},
		"replaced by an older daemon": {disks: []string{root, other, empty}, want: "a different disk"},
		"replaced, no definition":     {disks: []string{root, other, empty}, changes: []change{detach, attach}, noDef: true, want: "a different disk"},
		"replaced at one address":     {disks: []string{root, data, empty}, changes: []change{detach, {Slot: 1, New: data}}, want: "a different disk"},
		"replaced, keep":              {disks: []string{root, other, empty}, job: Job{OtherDisks: client.KeepOtherDisks}, want: "map[0:0]"},
		"replaced, keep and resume":   {disks: []string{root, other, empty}, job: Job{OtherDisks: client.KeepOtherDisks, Resume: true}, want: "leave out --resume"},
		"replaced, overwrite":         {disks: []string{root, other, empty}, job: Job{OtherDisks: client.OverwriteOtherDisks}, want: "map[0:0 1:1]"},
		"detached":                    {disks: []string{root, empty, empty}, changes: []change{detach}, want: "is now empty"},
		"in another drive":            {disks: []string{root, other, data}, changes: []change{detach, attach, {Slot: 2, New: data, Returned: true}}, want: "map[0:0 2:1]"},
		"attached again with TLS":     {disks: []string{root, withTLS, empty}, changes: []change{detach, {Slot: 1, New: withTLS, Returned: true}}, want: "map[0:0 1:1]"},
		"replaced with TLS":           {disks: []string{root, withTLS, empty}, changes: []change{detach, {Slot: 1, New: withTLS}}, want: "a different disk"},
		"moved":                       {disks: []string{root, recordstest.Disk, empty}, changes: []change{{Slot: 1, Old: data, New: other}, {Slot: 1, Old: other, New: recordstest.Disk}}, want: "map[0:0 1:1]"},
		"moved, old one attached":     {disks: []string{root, other, data}, changes: []change{{Slot: 1, Old: data, New: other}, {Slot: 2, New: data, Returned: true}}, want: "map[0:0 1:1]"},
		"imported":                    {disks: []string{recordstest.Disk, other, empty}, later: true, want: "map[0:0 1:1]"},
		"imported, then replaced":     {disks: []string{recordstest.Disk, other, empty}, changes: []change{{Slot: 1, Old: "nbd://s/x"}, attach}, later: true, want: "a different disk"},
	} {
		v := registry.VM{Name: "db", Made: taken.Add(-time.Hour), Spec: vmspec.Spec{Disks: volume.ParseAll(c.disks)}}
		if c.later {
			v.Made = taken.Add(time.Second)
		}
		for _, change := range c.changes {
			change.At = taken.Add(time.Minute)
			v.NoteDiskChange(change)
		}
		had := []string{root, data, empty}
		if c.noDef {
			had = nil
		}
		f := c.job
		f.Slots, f.Snapshot = []int{0, 1, 2}, snapshot.Name(uint64(taken.UnixMilli()))
		err := f.matchDisks(v, map[int]uint64{0: 512, 1: 512}, volume.ParseAll(had))
		if err == nil && fmt.Sprint(f.from) != c.want || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, %v; want %s", name, f.from, err, c.want)
		}
	}
}
