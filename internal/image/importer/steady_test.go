// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"tandem/internal/base/steady"
	"tandem/internal/image"
	"tandem/internal/image/debian"
)

// meddler calls a function whenever the import begins to copy a disk.
type meddler struct {
	image.Quiet
	meddle func()
}

func (m meddler) Start(string, int64) image.Task { m.meddle(); return m }

// An import is refused, and leaves no image, if any of the machine's disks changes before the last one is copied.
func TestChangingDiskIsRefused(t *testing.T) {
	for _, described := range []bool{false, true} {
		dir := t.TempDir()
		data := filepath.Join(dir, "data.raw")
		o := ImportOptions{Dir: filepath.Join(dir, "image"), File: filepath.Join(dir, "boot.raw"), Disks: []string{data}, Boot: BootKernel}
		system, err := os.ReadFile(cloudDisk(t, dosTable, map[string]string{"/boot/vmlinuz": pcKernel(), "/boot/grub/grub.cfg": "linux /boot/vmlinuz root=/dev/vda1\n"}))
		err = errors.Join(err, os.WriteFile(o.File, system, 0o600), os.WriteFile(data, make([]byte, 1<<20), 0o600))
		if described {
			o.File, o.Disks = filepath.Join(dir, "vm.conf"), nil
			err = errors.Join(err, os.WriteFile(o.File, []byte("boot: order=virtio0\nmemory: 512\nvirtio0: local:boot.raw\nvirtio1: local:data.raw\n"), 0o600))
		}
		if err != nil {
			t.Fatal(err)
		}
		o.Archive = debian.Options{Progress: meddler{meddle: func() {
			if err := os.WriteFile(data, make([]byte, 1<<20), 0o600); err != nil {
				t.Error(err)
			}
		}}}
		if _, err := Import(t.Context(), o); !errors.Is(err, steady.ErrChanged) {
			t.Errorf("with a description: %v; got %v", described, err)
		}
		if _, err := os.Stat(o.Dir); err == nil {
			t.Error("an image is left")
		}
	}
}
