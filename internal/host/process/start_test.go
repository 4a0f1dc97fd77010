// SPDX-License-Identifier: Apache-2.0

package process

import (
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"tandem/internal/host/site"
	"tandem/internal/machine"
	"tandem/internal/machine/core"
)

// kernel is a bzImage that can be told by its last byte.
func kernel(mark byte) []byte {
	b := make([]byte, 2048)
	b[0x1f1], b[0x201], b[0x236], b[2047] = 1, 0x66, 1, mark
	copy(b[0x202:], "HdrS")
	binary.LittleEndian.PutUint16(b[0x206:], 0x20f)
	binary.LittleEndian.PutUint64(b[0x258:], 1<<24)
	return b
}

// marked is the last byte of the kernel that a machine starts.
func marked(b machine.Boot) byte {
	data := b.Segments[1].Data
	return data[len(data)-1]
}

// A VM starts what its disk says when it is switched on. If the disk can't be read, or says what no
// machine can start, that is the last that it said, also in another process; and people are told.
func TestSwitchOn(t *testing.T) {
	dir := t.TempDir()
	disk := filepath.Join(dir, "disk")
	if err := os.WriteFile(disk, make([]byte, 4096), 0o600); err != nil {
		t.Fatal(err)
	}
	var start *Start
	var unread error
	switchOn := func(keep string) (machine.Config, string, error) {
		vm := VM{
			Machine: machine.Config{Arch: core.AMD64, RAM: 64 << 20, Append: "made", Devices: []machine.Device{{Kind: machine.NetDevice}, {Kind: machine.DiskDevice}}},
			Slots:   []site.Slot{{}, {Disk: disk}},
			Loader:  &Loader{Keep: keep, Read: func(io.ReaderAt, int64) (*Start, error) { return start, unread }},
		}
		name, err := vm.SwitchOn()
		return vm.Machine, name, err
	}
	for _, c := range []struct {
		what   string
		start  *Start
		err    error
		keep   string
		mark   byte
		append string
		told   string
	}{
		{"the first", &Start{Name: "one", Kernel: kernel(1), Append: "a"}, nil, dir, 1, "a", ""},
		{"another", &Start{Name: "two", Kernel: kernel(2), Initrd: []byte("x"), Append: "b"}, nil, dir, 2, "b", ""},
		{"the same", &Start{Name: "two", Kernel: kernel(2), Initrd: []byte("x"), Append: "b"}, nil, dir, 2, "b", ""},
		{"none", nil, errors.New("no entry"), dir, 2, "b", "boots two: no entry"},
		{"no kernel", &Start{Name: "three", Kernel: []byte("?")}, nil, dir, 2, "b", "boots two: three"},
		{"too long a line", &Start{Name: "four", Kernel: kernel(4), Append: strings.Repeat("x", 2040)}, nil, dir, 2, "b", "remove 7 bytes"},
		{"none, and none was kept", nil, errors.New("no entry"), t.TempDir(), 0, "made", "imported with: no entry"},
	} {
		start, unread = c.start, c.err
		cfg, _, err := switchOn(c.keep)
		if (err == nil) != (c.told == "") || err != nil && !strings.Contains(err.Error(), c.told) {
			t.Errorf("%s: told %v", c.what, err)
		}
		if cfg.Append != c.append || c.mark > 0 && marked(cfg.Boot) != c.mark {
			t.Errorf("%s: it starts with %q", c.what, cfg.Append)
		}
	}
	if err := os.WriteFile(filepath.Join(dir, lastStartFile), []byte("{\"kernel\":9999999999999}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	unread = errors.New("no entry")
	if cfg, _, err := switchOn(dir); cfg.Append != "made" || err == nil {
		t.Errorf("a damaged file starts %q: %v", cfg.Append, err)
	}
}

// A machine that is reset has another start only if the disk says something else than it has.
func TestRestart(t *testing.T) {
	disk := filepath.Join(t.TempDir(), "disk")
	if err := os.WriteFile(disk, make([]byte, 4096), 0o600); err != nil {
		t.Fatal(err)
	}
	start := Start{Name: "one", Kernel: kernel(1), Initrd: []byte("x"), Append: "a"}
	l := &Loader{Read: func(io.ReaderAt, int64) (*Start, error) { s := start; return &s, nil }}
	cfg := machine.Config{Arch: core.AMD64, RAM: 64 << 20}
	if err := start.into(&cfg); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		what  string
		start Start
		other bool
	}{
		{"the same", start, false},
		{"other words", Start{Kernel: kernel(1), Initrd: []byte("x"), Append: "b"}, true},
		{"another initrd", Start{Kernel: kernel(1), Initrd: []byte("y"), Append: "a"}, true},
		{"no initrd", Start{Kernel: kernel(1), Append: "a"}, true},
		{"another kernel", Start{Kernel: kernel(2), Initrd: []byte("x"), Append: "a"}, true},
	} {
		start = c.start
		got, err := l.restart(cfg, site.Slot{}, disk, &Engine{})
		if err != nil || (got.Boot != nil) != c.other {
			t.Errorf("%s: another start %v, %v", c.what, got.Boot != nil, err)
		}
	}
}

// A disk that has its host read on and on comes to an end, and none is read past its own.
func TestStartDisk(t *testing.T) {
	d := &startDisk{ctx: t.Context(), size: 10, left: 25, read: func(b []byte, at uint64) error {
		for i := range b {
			b[i] = byte(at) + byte(i)
		}
		return nil
	}}
	b := make([]byte, 8)
	if n, err := d.ReadAt(b, 4); n != 6 || err != io.EOF || b[5] != 9 {
		t.Errorf("%d bytes at the end: %v, %v", n, b, err)
	}
	if n, err := d.ReadAt(b, 10); n != 0 || err != io.EOF {
		t.Errorf("%d bytes past the end: %v", n, err)
	}
	for range 3 {
		_, _ = d.ReadAt(b, 0)
	}
	if _, err := d.ReadAt(b, 0); err == nil || !strings.Contains(err.Error(), "gave up after reading") {
		t.Errorf("it reads on: %v", err)
	}
}
