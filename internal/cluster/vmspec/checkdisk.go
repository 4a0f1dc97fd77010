// SPDX-License-Identifier: Apache-2.0

package vmspec

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"tandem/client"
	"tandem/internal/host/nbd"
	"tandem/internal/host/site"
)

// Options that a copy can start with, for each kind of disk in a cluster.
var (
	storeOptions      = []string{"reads=log", "reads=backup", "writers=one", "writers=many", "mode=shared", "flush=one", "io=cached", "format=raw"}
	deviceOptions     = []string{"reads=log", "reads=backup", "writers=one", "mode=shared", "flush=one", "io=cached", "io=direct", "format=raw"}
	replicatedOptions = []string{"flush=both", "flush=one", "flush=wait"}
)

// CheckDisk validates a disk of a VM's record, so that no VM is made that could never start.
func CheckDisk(disk client.Disk) error {
	address := disk.Address()
	device, isDevice := site.Device(address)
	switch {
	case disk.IsEmpty():
		return checkOptions(disk, nil)
	case IsReplicated(disk):
		return checkOptions(disk, replicatedOptions)
	case strings.HasPrefix(address, "nbd://"), strings.HasPrefix(address, "nbds://"):
		if err := nbd.CheckURL(address); err != nil {
			return err
		}
		return checkOptions(disk, storeOptions)
	case !isDevice:
		return fmt.Errorf("disk %s: a VM in a cluster cannot use a local file: give %s, for a copy on each of its hosts; or "+
			"the nbd:// address of a tandem store; or block:DEVICE, a shared device with persistent "+
			"reservations; or %s, for a drive to which you can attach a disk later", disk, Replicated, client.EmptyDrive)
	case !filepath.IsAbs(device):
		return fmt.Errorf("disk %s: give the device's absolute path, which must be the same on every host, such as block:/dev/disk/by-id/…", disk)
	}
	return checkOptions(disk, deviceOptions)
}

func checkOptions(disk client.Disk, allowed []string) error {
	for _, option := range disk.Options() {
		switch bus, isBus := strings.CutPrefix(option, "bus="); {
		case isBus:
			if _, err := Bus(bus); err != nil {
				return fmt.Errorf("disk %s: %w", disk, err)
			}
		case disk.IsEmpty():
			return fmt.Errorf("disk %s: an empty drive has no option but bus=: leave out %s", disk, option)
		case slices.Contains(allowed, option), strings.HasPrefix(option, "size=") && !IsReplicated(disk):
		case (option == "mode=replicated" || option == "flush=both" || option == "flush=wait") && !IsReplicated(disk):
			return fmt.Errorf("disk %s: %s does not apply to a shared disk: leave it out, or write --disk %s for a copy on each host", disk, option, Replicated)
		default:
			return fmt.Errorf("disk %s: %q is not an option for this kind of disk: choose from size=SIZE, bus=BUS, %s", disk, option, strings.Join(allowed, ", "))
		}
	}
	return nil
}
