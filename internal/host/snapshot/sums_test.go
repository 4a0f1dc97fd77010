// SPDX-License-Identifier: Apache-2.0

package snapshot

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"sync"
	"testing"

	"tandem/client"
	"tandem/internal/machine/event"
)

// withDisk takes a snapshot of a machine and of a sparse disk in VariablesSlot, and returns its path and the disk.
func withDisk(t *testing.T) (path string, disk []byte) {
	t.Helper()
	dir, woken := t.TempDir(), make(chan struct{}, 100)
	disk = make([]byte, 4*copyBlock+512)
	for _, off := range []int{100, copyBlock - 2, 3*copyBlock + 5000, 4 * copyBlock} {
		copy(disk[off:], "data")
	}
	k := Keep(dir, 1, nil, func() { woken <- struct{}{} })
	k.Write([]byte("memory"))
	k.Variables(disk)
	k.End()
	for range woken {
		if name, err, ok := k.Poll(); err != nil {
			t.Fatal(err)
		} else if ok {
			return filepath.Join(dir, name), disk
		}
	}
	return "", nil
}

func flip(path string, off int64) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	b := []byte{0}
	_, read := f.ReadAt(b, off)
	_, written := f.WriteAt([]byte{^b[0]}, off)
	return errors.Join(read, written, f.Close())
}

func export(t *testing.T, path string, memory Memory, to io.Writer) error {
	e, err := OpenExport(t.Context(), filepath.Dir(path), filepath.Base(path), memory)
	if err != nil {
		return err
	}
	defer e.Close()
	return e.Write(to, func(client.Progress) {})
}

// No way of reading a snapshot returns what was not written.
func TestDamageIsFound(t *testing.T) {
	disk := func(path string) string { return diskPath(path, VariablesSlot) }
	for name, c := range map[string]struct {
		harm   func(path string) error
		memory bool // only that is damaged
	}{
		"a wrong byte": {func(path string) error { return flip(disk(path), 3*copyBlock+7) }, false},
		"a lost block": {func(path string) error {
			return errors.Join(os.Truncate(disk(path), 0), os.Truncate(disk(path), 4*copyBlock+512))
		}, false},
		"a short disk":       {func(path string) error { return os.Truncate(disk(path), copyBlock) }, false},
		"a missing disk":     {func(path string) error { return os.Remove(disk(path)) }, false},
		"wrong checksums":    {func(path string) error { return flip(path+sumsSuffix, 50) }, false},
		"a byte of memory":   {func(path string) error { return flip(path+machineSuffix, 10) }, true},
		"all memory is lost": {func(path string) error { return os.Truncate(path+machineSuffix, 0) }, true},
	} {
		path, _ := withDisk(t)
		if err := errors.Join(Verify(t.Context(), path, true), c.harm(path)); err != nil {
			t.Fatal(err)
		}
		got := map[string]error{"verify": Verify(t.Context(), path, true), "export": export(t, path, PlainMemory, io.Discard), "copy": export(t, path, PackedMemory, io.Discard)}
		if c.memory {
			in, err := Open(path)
			if err == nil {
				_, err = io.ReadAll(in)
				err = errors.Join(err, in.Close())
			}
			got["resume"] = err
			if err := errors.Join(Verify(t.Context(), path, false), export(t, path, NoMemory, io.Discard)); err != nil {
				t.Errorf("%s: the disks are refused too: %v", name, err)
			}
		} else {
			got["restore"] = CopyDisk(path, event.DeviceID(VariablesSlot), path+"-copy")
		}
		for way, err := range got {
			if !errors.Is(err, ErrDamaged) {
				t.Errorf("%s: %s has returned %v", name, way, err)
			}
		}
	}
}

// A snapshot gets the same checksums whether it is taken, received, or left by an earlier release, which still opens without them.
func TestEverySnapshotGetsChecksums(t *testing.T) {
	path, disk := withDisk(t)
	taken, err := openStored(path)
	if err = errors.Join(err, os.Remove(path+sumsSuffix)); err != nil || IsSealed(path) {
		t.Fatal(err)
	}
	var stream bytes.Buffer
	if err := errors.Join(export(t, path, PackedMemory, &stream), Seal(t.Context(), path, &sync.Mutex{})); err != nil {
		t.Fatal(err)
	}
	in, err := OpenImport(&stream)
	if err != nil {
		t.Fatal(err)
	}
	staging, dir := t.TempDir(), t.TempDir()
	if err := in.Unpack(staging, Reserve{}, everything); err != nil || Contradicts(staging, path) {
		t.Fatal("the copy differs:", err)
	}
	if err := in.Install(staging, dir); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{path, filepath.Join(dir, filepath.Base(path))} {
		if s, err := openStored(path); err != nil || !reflect.DeepEqual(s.sums, taken.sums) {
			t.Errorf("%s: %v, %v; want %v", path, s.sums, err, taken.sums)
		}
	}
	from, err := OpenDisk(path, VariablesSlot)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = from.Close() }()
	for _, off := range []int{0, 101, copyBlock - 1, 2 * copyBlock} {
		got := bytes.Repeat([]byte{1}, len(disk)-off-1)
		if err := from.ReadAt(got, uint64(off)); err != nil || !bytes.Equal(got, disk[off:len(disk)-1]) {
			t.Errorf("a read at %d is wrong: %v", off, err)
		}
	}
}
