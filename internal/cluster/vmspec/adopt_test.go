// SPDX-License-Identifier: Apache-2.0

package vmspec

import (
	"slices"
	"testing"

	"tandem/client"
	"tandem/internal/host/volume"
	"tandem/internal/image"
	"tandem/internal/machine"
)

// A VM gets its image's hardware wherever its own settings leave room for that.
func TestAdopt(t *testing.T) {
	h := image.Hardware{CPUs: 4, Memory: 2 << 30, UUID: "4f9e1c52-7b0d-4a6e-9c31-d2a85e07b6f4", MACs: []string{"02:00:00:00:00:01", "02:00:00:00:00:02", "", "02:00:00:00:00:04"}}
	s, _ := parse(t, Run, "--cpus", "2", "--network", "user", "--network", "tap:a,mac=02:00:00:00:00:09")
	adopt(&s, h, []string{"memory"})
	want := []string{"user,mac=02:00:00:00:00:01", "tap:a,mac=02:00:00:00:00:09", "none", "none,mac=02:00:00:00:00:04"}
	if err := Check(s, Run); err != nil || s.CPUs != 2 || s.Memory != h.Memory || s.UUID != h.UUID || !slices.Equal(s.Networks(), want) {
		t.Errorf("got %+v, %v", s, err)
	}
	s, _ = parse(t, Create)
	if adopt(&s, image.Hardware{}, []string{"cpus", "memory"}); s.CPUs != 1 || s.Memory != 512<<20 || s.Network != "none" {
		t.Errorf("an image without hardware changed the defaults: %+v", s)
	}
}

// Disks and cards get the image's models and links unless they name their own. Further ones are like the last.
func TestAdoptModels(t *testing.T) {
	h := image.Hardware{MACs: []string{"", ""}, Models: []image.Model{image.E1000E, image.E1000E}, LinksDown: []int{0, 1}, Buses: []image.Model{image.Virtio, image.SATA}}
	s, _ := parse(t, Run, "--network", "user", "--network", "tap:a,model=virtio,link=up", "--network", "tap:b")
	adopt(&s, h, nil)
	if want := []string{"user,model=e1000e,link=down", "tap:a,model=virtio,link=up", "tap:b,model=e1000e"}; Check(s, Run) != nil || !slices.Equal(s.Networks(), want) {
		t.Errorf("got %q, want %q", s.Networks(), want)
	}
	got := OnBuses(volume.ParseAll([]client.Disk{"a", "b", "c,bus=nvme", "d", client.EmptyDrive}), h)
	if want := volume.ParseAll([]string{"a", "b,bus=sata", "c,bus=nvme", "d,bus=sata", "empty,bus=sata"}); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// What an import keeps fits into a VM and its record.
func TestImportLimits(t *testing.T) {
	if image.MaxCPUs != machine.MaxHarts || image.MaxDevices != (Spec{}).FreeSlots() || image.MaxDisks != 1+len(client.Pins{}.MoreDisks) {
		t.Error("the limits in package image are not those of a VM")
	}
}

// A check command is added to that of the image, unless it has the same name.
func TestImageCheckStays(t *testing.T) {
	const theirs, slower = "check-containers,name=containers", "check-containers,name=containers,period=5m"
	for given, want := range map[string]int{"pg_isready": 2, slower: 1} {
		s := client.Spec{CheckCommands: []string{given}}
		adopt(&s, image.Hardware{CheckCommands: []string{theirs}}, []string{"check_commands"})
		changed := KeepImageCheck([]string{given}, []string{"redis-cli ping", theirs})
		if len(s.CheckCommands) != want || len(changed) != want || changed[0] != given {
			t.Errorf("with %q a new VM has %q, and a changed one %q", given, s.CheckCommands, changed)
		}
	}
}
