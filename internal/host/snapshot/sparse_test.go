// SPDX-License-Identifier: Apache-2.0

package snapshot

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"tandem/client"
	"tandem/internal/machine/event"
	"tandem/internal/services/filedisk"
)

// counted is a disk that counts the bytes that are read from it.
type counted struct {
	*filedisk.File
	read   uint64
	onRead func()
}

func (c *counted) ReadAt(b []byte, off uint64) error {
	c.read += uint64(len(b))
	c.onRead()
	return c.File.ReadAt(b, off)
}

// Neither a snapshot nor a restore reads the holes of a disk, and both report progress by its data.
func TestHolesAreSkipped(t *testing.T) {
	const size, far = 20 << 30, 19<<30 + 100
	create := func(data string, at int64) string {
		f, err := os.Create(filepath.Join(t.TempDir(), "disk"))
		if err != nil {
			t.Fatal(err)
		}
		_, err = f.WriteAt([]byte(data), at)
		if err := errors.Join(err, f.Truncate(size), f.Close()); err != nil {
			t.Fatal(err)
		}
		return f.Name()
	}
	open := func(path string) *filedisk.File {
		f, err := filedisk.OpenFile(path, filedisk.Options{ReadOnly: true})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { f.Close() })
		return f
	}
	dir, name := t.TempDir(), Name(number)
	var seen client.Progress
	from := &counted{File: open(create("data", far)), onRead: func() { seen = ProgressOf(dir, name) }}
	err := KeepDisks(t.Context(), dir, number, []event.DeviceID{0}, func(event.DeviceID) (Source, error) { return from, nil }, func() error { return nil })
	if err != nil || from.read > 4*copyBlock || seen.Total != from.read || len(files(t, dir)) != 3 {
		t.Fatalf("%v; read %d bytes, progress %+v, files %q", err, from.read, seen, files(t, dir))
	}

	from = &counted{File: open(diskPath(filepath.Join(dir, name), 0)), onRead: func() {}}
	target, woken := create("stale", 1<<30), make(chan struct{}, 1000)
	to, err := filedisk.Open(target, filedisk.Options{}, func() { woken <- struct{}{} })
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(Pour(t.Context(), to, woken, from, false, func(uint64) {}), to.Close()); err != nil || from.read > 4*copyBlock {
		t.Fatalf("%v; read %d bytes", err, from.read)
	}
	restored, data, stale := open(target), make([]byte, 4), make([]byte, 5)
	if err := errors.Join(restored.ReadAt(data, far), restored.ReadAt(stale, 1<<30)); err != nil || string(data) != "data" || !filedisk.IsZero(stale) {
		t.Errorf("the restored disk has %q and %q, %v", data, stale, err)
	}
}
