// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"tandem/client"
	"tandem/internal/host"
	"tandem/internal/host/rewind"
	"tandem/internal/host/snapshot"
	"tandem/internal/machine/event"
	"tandem/internal/services/archive"
)

// Exported are the files of a moment.
type Exported struct {
	Time     time.Time `json:"time"`
	Disks    []string  `json:"disks"`
	Snapshot string    `json:"snapshot,omitempty"` // none if the VM was off
}

// Export writes the files of a moment into a new directory. After an error, it removes the directory.
func (d *Direct) Export(ctx context.Context, vm string, at client.Moment, dir string) (made Exported, err error) {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return made, fmt.Errorf("create %s: %w; name a new directory", dir, host.Why(err))
	}
	err = d.replay(ctx, vm, at, time.Time{}, func(j *rewind.Job) error {
		j.Dir = dir
		h, result, err := j.Snapshot(ctx)
		if err != nil {
			return err
		}
		made.Time, h.Snapshot = archive.TimeOf(j.Moment.Time), snapshot.Name(uint64(j.Moment.Time))
		path := filepath.Join(dir, h.Snapshot)
		for slot, size := range result.Disks {
			if size > 0 {
				made.Disks = append(made.Disks, snapshot.DiskFile(path, event.DeviceID(slot)))
			}
		}
		if !result.Off {
			made.Snapshot = path
		}
		return (&snapshot.Import{Header: h}).Install(dir, dir)
	})
	if err != nil {
		err = errors.Join(err, os.RemoveAll(dir))
	}
	return made, err
}
