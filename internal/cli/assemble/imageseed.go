// SPDX-License-Identifier: Apache-2.0

package assemble

import (
	"fmt"
	"path/filepath"

	"tandem/internal/host/site"
	"tandem/internal/host/volume"
	"tandem/internal/machine"
)

const SeedUsage = "cloud-init seed: a file with the same content on both hosts, attached read-only as the last device"

// AddSeed attaches a cloud-init seed, if path is not empty. It comes after all other devices, so
// that these have the same slots with and without it.
func (o *VM) AddSeed(path string) error {
	if path == "" {
		return nil
	}
	if len(o.Slots) >= o.Config.Slots() {
		return usageError{fmt.Errorf("--seed %s: the machine has no slot left for it: leave out a disk", path)}
	}
	path, err := filepath.Abs(path)
	if err != nil {
		return err
	}
	size, err := diskSize(volume.Parse(",format=raw").At(volume.File{Path: path}))
	if err != nil {
		return err
	}
	o.add(machine.Device{Kind: machine.DiskDevice, Capacity: size, ReadOnly: true, Serial: "tandem-seed"}, site.Slot{Disk: path, ReadOnly: true, Raw: true})
	return nil
}
