// SPDX-License-Identifier: Apache-2.0

// Package snapshot keeps snapshots of a VM in a folder of its own:
//
//	20261217-174512.123.machine     the machine at a step (machine.Save), compressed with Zstandard; empty if the VM was off
//	20261217-174512.123.disk0       what its disk in slot 0 held at the same step: raw, and sparse
//	20261217-174512.123.disks.sums  the checksums of these files (sums.go)
//
// The machine's file gets its name last, when all is on stable storage: who finds it has
// found a snapshot that is whole. It needs nothing else: neither the VM's disks nor its
// store, nor the host that it was taken on.
//
// # Why does a snapshot contain its own copy of the disks?
//
// It stays usable when the store is lost, and can be handled as ordinary files. The price is that the backup reads the
// disk once. The store only keeps overwritten blocks during the copy, which works on any file system or block device,
// unlike reflinks. A second log entry, Frozen, tells the backup that the stores are ready, so that it need not guess
// how long to wait.
//
// # Why is an export not tar or qcow2?
//
// A sparse tar entry needs its map of holes before the data, and qcow2 shifts data as clusters are allocated. In
// tandem's stream each record carries its disk offset and depends on only one aligned MiB, so unchanged data gives
// identical bytes. Memory is one uncompressed record, because regular headers in shifting data would defeat
// deduplication.
//
// A stream may be hostile, so import takes no path or disk address from it. Boot files are named by hash and must be in
// the stream, and disks are always new. The network is kept, so that a recovery is one command; --network overrides it.
package snapshot

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/sys/unix"

	"tandem/client"
	"tandem/internal/machine/event"
)

const (
	machineSuffix = ".machine"
	diskSuffix    = ".disk"
	partSuffix    = ".part" // of what is not whole
	nameForm      = "20060102-150405.000"

	// maxWindow is what a decoder must keep; ours asks for 4 MiB at most.
	maxWindow = 32 << 20
)

// Name is the name of the snapshot with a number: when it was asked for.
func Name(number uint64) string { return time.UnixMilli(int64(number)).UTC().Format(nameForm) }

// Time is when the snapshot with a name was requested. It is zero if the name is not valid.
func Time(name string) time.Time {
	taken, _ := time.Parse(nameForm, name)
	return taken
}

// IsName reports what could be the name of a snapshot.
func IsName(s string) bool {
	taken, err := time.Parse(nameForm, s)
	return err == nil && taken.Format(nameForm) == s
}

// List returns the snapshots in a folder, the oldest first.
func List(dir string) ([]client.Snapshot, error) {
	files, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var list []client.Snapshot
	for _, f := range files {
		name, ok := strings.CutSuffix(f.Name(), machineSuffix)
		taken, err := time.Parse(nameForm, name)
		if !ok || err != nil {
			continue
		}
		s := client.Snapshot{Name: name, Taken: taken}
		for _, g := range files {
			var st unix.Stat_t
			if strings.HasPrefix(g.Name(), name+".") && unix.Stat(filepath.Join(dir, g.Name()), &st) == nil {
				s.Bytes += st.Blocks * 512
			}
		}
		list = append(list, s)
	}
	slices.SortFunc(list, func(a, b client.Snapshot) int { return strings.Compare(a.Name, b.Name) })
	return list, nil
}

// Names returns the names of the snapshots in a directory in order, and none if it can't be read.
// It is much cheaper than List.
func Names(dir string) (names []string) {
	files, _ := os.ReadDir(dir)
	for _, f := range files {
		if name, ok := strings.CutSuffix(f.Name(), machineSuffix); ok && IsName(name) {
			names = append(names, name)
		}
	}
	return names
}

// ErrMissing is wrapped by the error about a snapshot that is not in its directory.
var ErrMissing = errors.New("there is no snapshot")

// Delete removes the snapshot with a name. One that is still being taken then fails.
func Delete(dir, name string) error {
	if !IsName(name) {
		return fmt.Errorf("%q is not a valid snapshot name", name)
	}
	err := os.Remove(filepath.Join(dir, name+machineSuffix))
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%w %s in %s", ErrMissing, name, dir) // an interrupted Delete may have left disks
	}
	rest, _ := filepath.Glob(filepath.Join(dir, name+".*"))
	for _, path := range rest {
		if !strings.HasPrefix(filepath.Base(path), name+diskSuffix) && !strings.HasSuffix(path, partSuffix) {
			continue
		}
		err = errors.Join(err, os.Remove(path))
	}
	return err
}

// Open returns what machine.Restore wants of the snapshot at a path, which is that of its
// folder and its name.
func Open(path string) (io.ReadCloser, error) {
	s, err := openStored(path)
	if err != nil {
		return nil, err
	}
	f, err := s.open(machineSlot)
	if err != nil {
		return nil, err
	}
	if f.Size() == 0 {
		f.Close()
		return nil, ErrOff
	}
	zip, err := newDecoder(f)
	if err != nil {
		f.Close()
		return nil, err
	}
	return &reader{zip, f}, nil
}

func newDecoder(packed Source) (*zstd.Decoder, error) {
	r := bufio.NewReaderSize(io.NewSectionReader(Bytes{packed}, 0, int64(packed.Size())), copyBlock)
	return zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxWindow))
}

type reader struct {
	*zstd.Decoder
	f Source
}

// Close implements io.Closer.
func (r *reader) Close() error {
	r.Decoder.Close()
	return r.f.Close()
}

// CopyDisk makes a disk of what the one in a slot held, in a file that does not exist yet.
func CopyDisk(path string, slot event.DeviceID, to string) (err error) {
	from, err := OpenDisk(path, slot)
	if err != nil {
		return err
	}
	defer from.Close()
	f, err := os.OpenFile(to, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	err = errors.Join(copyDisk(context.Background(), f, from, &meter{}, &summer{}), f.Close())
	if err != nil {
		os.Remove(to)
	}
	return err
}

func diskPath(path string, slot event.DeviceID) string {
	return path + diskSuffix + strconv.Itoa(int(slot))
}
