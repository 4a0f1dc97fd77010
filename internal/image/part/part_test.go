// SPDX-License-Identifier: Apache-2.0

package part

import (
	"bytes"
	"errors"
	"hash/crc32"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"tandem/internal/base/tooltest"
)

const diskSize = 8 << 20

// sfdisk writes a table into an empty disk, or skips the test.
func sfdisk(t testing.TB, script string, flags ...string) []byte {
	t.Helper()
	name := t.TempDir() + "/disk"
	if err := os.WriteFile(name, make([]byte, diskSize), 0o644); err != nil {
		t.Fatal(err)
	}
	bin := "sfdisk"
	if _, err := exec.LookPath(bin); err != nil {
		bin = "/usr/sbin/sfdisk"
	}
	cmd := exec.Command(bin, append(flags, "-q", name)...)
	cmd.Stdin = strings.NewReader(script)
	if b, err := cmd.CombinedOutput(); errors.Is(err, os.ErrNotExist) || errors.Is(err, exec.ErrNotFound) {
		tooltest.Missing(t, "sfdisk is not installed")
	} else if err != nil {
		t.Fatalf("%v: %s", err, b)
	}
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

const gptScript = `label: gpt
15: start=2048, size=1024, type=uefi, name=ESP
1: start=4096, size=2048, type=linux, uuid=0FC63DAF-8483-4772-8E79-3D69D8477DE4, name="röot"
`

// What sfdisk wrote is read back: numbers, places, identifiers, names, types.
func TestReadsGPT(t *testing.T) {
	list, err := Read(bytes.NewReader(sfdisk(t, gptScript)), diskSize)
	if err != nil || len(list) != 2 {
		t.Fatalf("%+v, %v", list, err)
	}
	root := Partition{Number: 1, Start: 4096 * 512, Size: 2048 * 512, ID: "0fc63daf-8483-4772-8e79-3d69d8477de4", Type: "0fc63daf-8483-4772-8e79-3d69d8477de4", Name: "röot"}
	if list[0] != root {
		t.Errorf("%+v", list[0])
	}
	if e := list[1]; e.Number != 15 || e.Type != ESP || e.Name != "ESP" {
		t.Errorf("%+v", e)
	}
}

// Where the first copy is damaged the one at the disk's end serves; with both
// damaged the error says so.
func TestBackupTable(t *testing.T) {
	b := sfdisk(t, gptScript)
	b[512+60] ^= 1
	list, err := Read(bytes.NewReader(b), diskSize)
	if err != nil || len(list) != 2 {
		t.Errorf("%+v, %v", list, err)
	}
	b[diskSize-512+60] ^= 1
	if _, err := Read(bytes.NewReader(b), diskSize); err == nil || !strings.Contains(err.Error(), "checksum") {
		t.Errorf("both damaged: %v", err)
	}
}

// An MBR's partitions have Linux's names for them; a disk without a table, or with
// a file system's boot sector, has none.
func TestReadsMBR(t *testing.T) {
	list, err := Read(bytes.NewReader(sfdisk(t, "label: dos\nlabel-id: 0x12345678\n1: start=2048, size=1024, type=83, bootable\n")), diskSize)
	want := Partition{Number: 1, Start: 2048 * 512, Size: 1024 * 512, ID: "12345678-01", Type: "83", BIOSBootable: true}
	if err != nil || len(list) != 1 || list[0] != want {
		t.Errorf("%+v, %v", list, err)
	}
	boot := make([]byte, diskSize)
	boot[510], boot[511] = 0x55, 0xaa
	for _, b := range [][]byte{nil, make([]byte, diskSize), boot} {
		if list, err := Read(bytes.NewReader(b), int64(len(b))); !errors.Is(err, ErrNone) {
			t.Errorf("%d bytes: %+v, %v", len(b), list, err)
		}
	}
}

// Logical partitions count from 5 on, wherever their tables lie; a chain of tables that
// leads back to itself ends.
func TestLogical(t *testing.T) {
	b := sfdisk(t, "label: dos\nlabel-id: 0x12345678\n1: start=2048, size=1024, type=83\n4: start=4096, size=8192, type=5\n5: start=4200, size=1024, type=83\n6: start=6000, size=2048, type=82\n")
	list, err := Read(bytes.NewReader(b), diskSize)
	if err != nil || len(list) != 4 {
		t.Fatalf("%+v, %v", list, err)
	}
	want := []Partition{{Number: 5, Start: 4200 * 512, Size: 1024 * 512, ID: "12345678-05", Type: "83"}, {Number: 6, Start: 6000 * 512, Size: 2048 * 512, ID: "12345678-06", Type: "82"}}
	if list[2] != want[0] || list[3] != want[1] {
		t.Errorf("%+v", list[2:])
	}
	at := 4096*512 + 446 + 16 + 8 // the next table is the first one's neighbour, and now itself
	copy(b[4096*512+446+16:], []byte{0, 0, 0, 0, 5})
	le.PutUint32(b[at:], 104)
	copy(b[(4096+104)*512:], b[4096*512:][:512])
	if list, err := Read(bytes.NewReader(b), diskSize); err != nil || len(list) > 10 {
		t.Errorf("a loop: %d partitions, %v", len(list), err)
	}
}

// large4K turns a disk's table into one in sectors of 4 KiB.
func large4K(t *testing.T, b []byte) []byte {
	t.Helper()
	h, entries, each, err := rawGPT(bytes.NewReader(b), diskSize, 1, sector)
	if err != nil {
		t.Fatal(err)
	}
	for e := entries; len(e) > 0; e = e[each:] {
		if first, last := le.Uint64(e[32:]), le.Uint64(e[40:]); first != 0 {
			le.PutUint64(e[32:], first/8)
			le.PutUint64(e[40:], (last+1)/8-1)
		}
	}
	out := make([]byte, diskSize)
	copy(out, b[:sector])
	le.PutUint32(h[88:], crc32.ChecksumIEEE(entries))
	const end = diskSize/large - 1
	for _, c := range []struct{ at, entries uint64 }{{1, 2}, {end, end - 4}} {
		le.PutUint64(h[24:], c.at)
		le.PutUint64(h[32:], end+1-c.at)
		le.PutUint64(h[72:], c.entries)
		clear(h[16:20])
		le.PutUint32(h[16:], crc32.ChecksumIEEE(h[:92]))
		copy(out[c.at*large:], h)
		copy(out[c.entries*large:], entries)
	}
	return out
}

// The table of a disk with sectors of 4 KiB is read, and written again for a VM's disk: as
// the same partitions, which another program finds too.
func TestSectors512(t *testing.T) {
	b := large4K(t, sfdisk(t, "label: gpt\n1: start=4096, size=2048, type=linux, name=root\n15: start=2048, size=1024, type=uefi\n"))
	before, err := Read(bytes.NewReader(b), diskSize)
	if err != nil || len(before) != 2 || before[0].Start != 2<<20 || before[0].Size != 1<<20 {
		t.Fatalf("%+v, %v", before, err)
	}
	name := t.TempDir() + "/disk"
	if err := os.WriteFile(name, b, 0o644); err != nil {
		t.Fatal(err)
	}
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for range 2 { // the second time there is nothing to do
		if err := Sectors512(f, diskSize); err != nil {
			t.Fatal(err)
		}
		after, unit, err := readTable(f, diskSize)
		if err != nil || unit != sector || !slices.Equal(after, before) {
			t.Errorf("%+v in sectors of %d, want %+v, %v", after, unit, before, err)
		}
	}
	out, err := exec.Command("sfdisk", "--verify", name).CombinedOutput()
	if err != nil || !strings.Contains(string(out), "No errors detected") {
		t.Errorf("sfdisk: %v: %s", err, out)
	}
}

// Whatever a disk says: no panic, and partitions inside the disk.
func FuzzRead(f *testing.F) {
	b := make([]byte, 64<<10)
	b[510], b[511], b[450], b[454], b[458] = 0x55, 0xaa, 0xee, 1, 1
	copy(b[512:], "EFI PART")
	b[512+12], b[512+72], b[512+80], b[512+84] = 92, 2, 4, 128
	copy(b[1024:], bytes.Repeat([]byte{1}, 128))
	f.Add(b)
	f.Fuzz(func(t *testing.T, b []byte) {
		if len(b) >= 1024+512 { // checksums would hide all that comes after them
			le.PutUint32(b[512+88:], crc32.ChecksumIEEE(b[1024:1024+512]))
			clear(b[512+16 : 512+20])
			le.PutUint32(b[512+16:], crc32.ChecksumIEEE(b[512:512+92]))
		}
		list, _ := Read(bytes.NewReader(b), int64(len(b)))
		for _, p := range list {
			if p.Start < 0 || p.Size <= 0 || p.Type != "ee" && p.Start+p.Size > int64(len(b)) {
				t.Errorf("%+v of %d", p, len(b))
			}
		}
	})
}
