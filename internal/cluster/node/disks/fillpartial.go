// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"cmp"
	"fmt"
	"path/filepath"
	"strconv"

	"tandem/internal/cluster/node/local"
	"tandem/internal/core/world"
	"tandem/internal/host/snapshot"
	"tandem/internal/services/filedisk"
)

// Partial is the source of new replicated disks that get most of their data later, while their VM runs.
type Partial struct {
	Dir  string // has each disk's file as snapshot.UnpackedDisk names it, and what Describe has stored
	Rest uint64 // the bytes that will arrive, for which the host must have room
}

// UsePartial makes the creation of a VM take its data from there. That is not saved with the task.
func (w *Fill) UsePartial(p Partial) { w.Job.partial = &p }

// Describe stores what the file of a disk has.
func (p Partial) Describe(slot int, a filedisk.Arrival) error {
	return local.SaveJSON(p.description(slot), a)
}

func (p Partial) description(slot int) string {
	return filepath.Join(p.Dir, "arrival-"+strconv.Itoa(slot)+".json")
}

func (p Partial) open(slot int) (snapshot.Source, error) {
	return snapshot.OpenFile(snapshot.UnpackedDisk(p.Dir, slot))
}

// await tells a new disk what it still lacks.
func (p Partial) await(slot int, disk world.Disk) error {
	var a filedisk.Arrival
	if err := local.LoadJSON(p.description(slot), &a); err != nil || a.Size == 0 {
		return cmp.Or(err, fmt.Errorf("%s is missing: restore the VM again", p.description(slot)))
	}
	return disk.(filedisk.Tracked).Await(a)
}
