// SPDX-License-Identifier: Apache-2.0

package assemble

import (
	"testing"

	"tandem/client"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/volume"
	"tandem/internal/image"
)

// An imported machine gets its guessed devices, its serial number and its time zone only from a version that has them.
func TestHardwareOfOlderVersions(t *testing.T) {
	img := &image.Image{Manifest: image.Manifest{Hardware: image.Hardware{MACs: []string{""}, Buses: []image.Model{image.SATA}, Models: []image.Model{image.E1000E},
		GuessedBuses: true, GuessedModels: true, Serial: "SN-1", LocalTime: true, TimeZone: "Europe/Paris", NoFreeze: true}}}
	for version, want := range map[machineVersion]bool{0: true, 14: true, 13: false} {
		h := version.hardwareOf(img)
		s := vmspec.Spec{Disks: vmspec.OnBuses(volume.ParseAll([]client.Disk{"disk.raw"}), h)}
		s.Adopt(h, nil)
		if needs, _ := s.NeedsHardware(); needs != want || (s.RTC == "Europe/Paris") != want || s.GuestFreeze == nil || *s.GuestFreeze {
			t.Errorf("version %d gets %+v", version, s)
		}
	}
}
