// SPDX-License-Identifier: Apache-2.0

package snapshot

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"tandem/internal/core/world"
	"tandem/internal/machine/event"
	"tandem/internal/services/filedisk"
)

const (
	number   = 1_700_000_000_123
	diskSize = 3<<20 + 512
	frozenID = 1 << 62
)

// frozenDisk is a disk that was frozen as it held content, and has changed since.
func frozenDisk(t *testing.T, content []byte) *filedisk.Disk {
	t.Helper()
	path := filepath.Join(t.TempDir(), "disk")
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	woken := make(chan struct{}, 8)
	d, err := filedisk.Open(path, filedisk.Options{}, func() { woken <- struct{}{} })
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	d.Submit(event.DiskRequest{ID: frozenID, Op: event.DiskFreeze, Length: d.Size()})
	d.Submit(event.DiskRequest{ID: 1, Op: event.DiskDiscard, Length: d.Size()})
	for range 2 {
		<-woken
		if done, ok := d.Poll(); !ok || done.Status != event.DiskOK {
			t.Fatal(done, ok)
		}
	}
	return d
}

// await waits for the outcome.
func await(k *Keeper, woken chan struct{}) (string, error) {
	for {
		if name, err, ok := k.Poll(); ok {
			return name, err
		}
		<-woken
	}
}

func keep(dir string, pieces [][]byte, disk world.Disk, id uint64) (string, error) {
	woken := make(chan struct{}, 100)
	k := Keep(dir, number, nil, func() { woken <- struct{}{} })
	for _, b := range pieces {
		k.Write(b)
	}
	k.Disk(3, disk, id)
	k.End()
	return await(k, woken)
}

func files(t *testing.T, dir string) (names []string) {
	t.Helper()
	list, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range list {
		names = append(names, f.Name())
	}
	return names
}

// What was handed over is read back, the disk as it was when it was frozen; what a process
// that died had begun is gone. A deleted snapshot leaves nothing.
func TestKeep(t *testing.T) {
	dir := t.TempDir()
	os.WriteFile(filepath.Join(dir, "20200101-000000.000"+machineSuffix+partSuffix), nil, 0o600)
	content := make([]byte, diskSize)
	copy(content[2<<20:], "what it held")
	name, err := keep(dir, [][]byte{[]byte("a "), []byte("machine")}, frozenDisk(t, content), frozenID)
	if err != nil || name != "20231114-221320.123" {
		t.Fatal(name, err)
	}
	if got := files(t, dir); len(got) != 3 {
		t.Errorf("%q", got)
	}
	list, err := List(dir)
	if err != nil || len(list) != 1 || list[0].Name != name || list[0].Bytes == 0 || list[0].Bytes > diskSize/2 {
		t.Errorf("%+v, %v: it is there, and its disk is sparse", list, err)
	}
	path := filepath.Join(dir, name)
	in, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	if b, err := io.ReadAll(in); err != nil || string(b) != "a machine" {
		t.Errorf("%q, %v", b, err)
	}
	to := filepath.Join(t.TempDir(), "disk")
	if err := CopyDisk(path, 3, to); err != nil {
		t.Fatal(err)
	}
	if b, err := os.ReadFile(to); err != nil || !bytes.Equal(b, content) {
		t.Errorf("the disk differs: %v", err)
	}
	if err := CopyDisk(path, 3, to); !errors.Is(err, os.ErrExist) {
		t.Errorf("over a disk that exists: %v", err)
	}
	if err := Delete(dir, "../"+name); err == nil {
		t.Error("deleted elsewhere")
	}
	if err := Delete(dir, name); err != nil || len(files(t, dir)) > 0 {
		t.Errorf("%v, left are %q", err, files(t, dir))
	}
	if err := Delete(dir, name); err == nil || !strings.Contains(err.Error(), "no snapshot") {
		t.Errorf("deleted twice: %v", err)
	}
}

// A disk is made to hold what a snapshot's did, whatever was on it and behind.
func TestPour(t *testing.T) {
	dir := t.TempDir()
	content := make([]byte, diskSize)
	copy(content[1<<20:], "what it held")
	name, err := keep(dir, nil, frozenDisk(t, content), frozenID)
	if err != nil {
		t.Fatal(err)
	}
	from, err := OpenDisk(filepath.Join(dir, name), 3)
	if err != nil {
		t.Fatal(err)
	}
	defer from.Close()
	path := filepath.Join(t.TempDir(), "disk")
	woken := make(chan struct{}, 1000)
	pour := func(size int, empty bool) error {
		t.Helper()
		old := bytes.Repeat([]byte{7}, size)
		if empty {
			clear(old)
		}
		if err := os.WriteFile(path, old, 0o600); err != nil {
			t.Fatal(err)
		}
		d, err := filedisk.Open(path, filedisk.Options{}, func() { woken <- struct{}{} })
		if err != nil {
			t.Fatal(err)
		}
		defer d.Close()
		sum := uint64(0)
		err = Pour(t.Context(), d, woken, from, empty, func(n uint64) { sum += n })
		if err == nil && sum != diskSize {
			t.Errorf("%d bytes are told of", sum)
		}
		return err
	}
	for _, empty := range []bool{true, false} {
		if err := pour(diskSize+4096, empty); err != nil {
			t.Fatal(err)
		}
		if b, err := os.ReadFile(path); err != nil || !bytes.Equal(b, append(slices.Clone(content), make([]byte, 4096)...)) {
			t.Errorf("the disk differs (empty before: %v): %v", empty, err)
		}
	}
	if err := pour(diskSize-512, false); err == nil || !strings.Contains(err.Error(), "enlarge") {
		t.Errorf("a disk that is too small: %v", err)
	}
}

// A snapshot that fails, or is not wanted, leaves nothing, and says why.
func TestKeepFails(t *testing.T) {
	dir := t.TempDir()
	if _, err := keep(dir, nil, frozenDisk(t, make([]byte, diskSize)), frozenID+1); err == nil || !strings.Contains(err.Error(), "slot 3") {
		t.Errorf("a disk that is not frozen: %v", err)
	}
	woken := make(chan struct{}, 100)
	k := Keep(dir, number, nil, func() { woken <- struct{}{} })
	k.Write([]byte("a machine"))
	k.Cancel()
	if _, err := await(k, woken); !errors.Is(err, errCancelled) {
		t.Error(err)
	}
	for _, dir := range []string{"", filepath.Join(dir, "absent")} {
		k := Keep(dir, number, nil, func() { woken <- struct{}{} })
		if _, err := await(k, woken); err == nil {
			t.Errorf("kept in %q", dir)
		}
	}
	for len(files(t, dir)) > 0 {
		<-woken // removed by the goroutine that wrote
	}
}
