// SPDX-License-Identifier: Apache-2.0

package diskuse

import (
	"bytes"
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
)

// ext4Disk begins like a file system, of which the superblock is enough here.
func ext4Disk(incompat uint32) []byte {
	b := make([]byte, 1<<20)
	sb := b[1024:]
	le := binary.LittleEndian
	for at, v := range map[int]uint32{0x00: 16, 0x04: 256, 0x20: 8192, 0x28: 16, 0x5c: 4, 0x60: incompat} {
		le.PutUint32(sb[at:], v)
	}
	le.PutUint16(sb[0x38:], 0xEF53)
	return b
}

// A mounted file system is seen on the disk, by itself or in a partition; one that was
// unmounted, and a disk without any, are let go. All else may be in use.
func TestMounted(t *testing.T) {
	const recover = 0x4
	in := func(b []byte) []byte {
		disk := make([]byte, 2<<20)
		disk[446+4], disk[510], disk[511] = 0x83, 0x55, 0xaa
		binary.LittleEndian.PutUint32(disk[446+8:], 2048)
		binary.LittleEndian.PutUint32(disk[446+12:], 2048)
		copy(disk[1<<20:], b)
		return disk
	}
	with := func(at int, text string) []byte {
		b := make([]byte, 1<<20)
		copy(b[at:], text)
		return b
	}
	ext2 := ext4Disk(0)
	ext2[1024+0x5c] = 0
	for _, c := range []struct {
		name string
		disk []byte
		want client.Use
	}{
		{"ext4 in use", ext4Disk(recover), client.Mounted},
		{"ext4 at rest", ext4Disk(0), client.Unused},
		{"a partition in use", in(ext4Disk(recover)), client.Mounted},
		{"a partition at rest", in(ext4Disk(0)), client.Unused},
		{"ext2", ext2, client.UseUnknown},
		{"XFS", with(0, "XFSB"+string(make([]byte, 508))+"XAGF"), client.UseUnknown},
		{"LVM in a partition", in(with(512, "LABELONE")), client.UseUnknown},
		{"a format that nobody knows", with(300_000, "data"), client.UseUnknown},
		{"nothing", with(0, ""), client.Unused},
	} {
		if got := useOf(bytes.NewReader(c.disk), int64(len(c.disk))); got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}

// The disk that a guest runs from is known without a look, while it runs.
func TestOf(t *testing.T) {
	v := registry.VM{Name: "web", Power: true, Spec: vmspec.Parse(client.Spec{Image: "debian", Disks: []client.Disk{"nbd://127.0.0.1:1/a", "nbd://127.0.0.1:1/b", client.EmptyDrive}})}
	if Of(t.Context(), v, 0, nil) != client.UsedAsRoot {
		t.Error("an image's disk is let go")
	}
	if Of(t.Context(), v, 1, nil) != client.UseUnknown {
		t.Error("a disk whose store does not answer is let go")
	}
	for slot := 2; slot < 4; slot++ {
		if why := Of(t.Context(), v, slot, nil).Reason(); why != "" {
			t.Errorf("disk %d %s", slot, why)
		}
	}
	v.Power = false
	if why := Of(t.Context(), v, 0, nil).Reason(); why != "" {
		t.Errorf("of a VM that is off: %s", why)
	}
}

// A replicated disk is judged by this host's copy, and nothing is known without one.
func TestReplicated(t *testing.T) {
	v := registry.VM{Power: true, Spec: vmspec.Parse(client.Spec{Disks: []client.Disk{"replicated:aaaaaaaaaaaa"}})}
	for want, disk := range map[client.Use][]byte{client.Mounted: ext4Disk(4), client.Unused: ext4Disk(0), client.UseUnknown: nil} {
		path := filepath.Join(t.TempDir(), "disk")
		if disk != nil {
			if err := os.WriteFile(path, disk, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if got := Of(t.Context(), v, 0, func(string) string { return path }); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
