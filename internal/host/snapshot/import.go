// SPDX-License-Identifier: Apache-2.0

package snapshot

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/klauspost/compress/zstd"

	"tandem/client"
	"tandem/internal/base/atomicfile"
	"tandem/internal/machine/event"
	"tandem/internal/services/filedisk"
)

// ErrStream is wrapped by every error about the contents of a stream.
var ErrStream = errors.New("the snapshot stream")

func damaged(format string, args ...any) error {
	return fmt.Errorf("%w is damaged: %s; export it again, or use another backup", ErrStream, fmt.Sprintf(format, args...))
}

// Import reads one stream, which may be hostile.
type Import struct {
	Header   Header
	Progress func(client.Progress) // optional

	r    *bufio.Reader
	sum  hash.Hash
	done uint64
}

// OpenImport reads and checks the header of a stream.
func OpenImport(r io.Reader) (*Import, error) {
	in := &Import{r: bufio.NewReaderSize(r, 64<<10), sum: sha256.New()}
	if err := in.readVersion(); err != nil {
		return nil, err
	}
	var length [4]byte
	if err := in.read(length[:]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(length[:])
	if n > maxHeader {
		return nil, damaged("its header has %d bytes, and the limit is %d", n, maxHeader)
	}
	header := make([]byte, n)
	if err := in.read(header); err != nil {
		return nil, err
	}
	if err := in.checksum("its header"); err != nil {
		return nil, err
	}
	if err := json.Unmarshal(header, &in.Header); err != nil {
		return nil, damaged("its header: %v", err)
	}
	if err := in.Header.check(); err != nil {
		return nil, damaged("%v", err)
	}
	return in, nil
}

func (in *Import) readVersion() error {
	start, err := in.r.Peek(len(streamMagic) + 8)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	line, _, _ := strings.Cut(string(start), "\n")
	number, ours := strings.CutPrefix(line, streamMagic)
	version, err := strconv.Atoi(number)
	switch {
	case len(start) == 0:
		return fmt.Errorf("%w is empty: check whether the command that wrote it failed", ErrStream)
	case !ours || err != nil:
		return fmt.Errorf("%w has no valid header: give the output of 'tandem snapshot export', and decompress or decrypt it first if needed", ErrStream)
	case version != streamVersion:
		return fmt.Errorf("%w has version %d, and this tandem reads version %d: upgrade tandem", ErrStream, version, streamVersion)
	}
	return in.read(make([]byte, len(line)+1))
}

func (in *Import) read(b []byte) error {
	_, err := io.ReadFull(in.r, b)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w ends too early: its export or transfer was interrupted; export or transfer it again", ErrStream)
	}
	in.sum.Write(b)
	return err
}

func (in *Import) checksum(what string) error {
	want, got := in.sum.Sum(nil), make([]byte, sha256.Size)
	if err := in.read(got); err != nil {
		return err
	}
	if !bytes.Equal(got, want) {
		return damaged("the checksum of %s is wrong", what)
	}
	return nil
}

// Verify reads the rest of the stream and keeps nothing.
func (in *Import) Verify() error { return in.Unpack("", Reserve{}, func(File) bool { return false }) }

// Unpack reads the rest of the stream and writes the wanted files, durably, to an empty directory
// of the caller's own. They can be trusted only if it succeeds. Install then moves them into place.
func (in *Import) Unpack(dir string, reserve Reserve, wanted func(File) bool) error {
	var need uint64
	for _, f := range in.Header.Files {
		if wanted(f) {
			need += f.Data
		}
	}
	if need > 0 {
		if err := CheckRoom(dir, need, reserve); err != nil {
			return err
		}
	}
	all := sums{}
	for _, f := range in.Header.Files {
		var err error
		if wanted(f) {
			err = in.unpackFile(dir, f, reserve, all)
		} else {
			err = in.readRecords(f, func([]byte, uint64) error { return nil })
		}
		if err != nil {
			return err
		}
	}
	switch _, err := in.r.ReadByte(); {
	case err == nil:
		return damaged("more data follows its end")
	case !errors.Is(err, io.EOF):
		return err
	}
	if _, isSnapshot := all[machineSlot]; !isSnapshot {
		return nil
	}
	return atomicfile.Write(filepath.Join(dir, sumsFile), 0o600, all.encode())
}

func (in *Import) unpackFile(dir string, f File, reserve Reserve, all sums) error {
	name := f.Name
	if name == machineFile {
		name = packedFile
	}
	file, err := os.OpenFile(filepath.Join(dir, name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer file.Close()
	var sum summer
	write := func(b []byte, off uint64) error { sum.add(b, off); _, err := file.WriteAt(b, int64(off)); return err }
	finish := func() error { sum.add(nil, f.Size); return file.Truncate(int64(f.Size)) }
	if f.Name == machineFile && f.Size > 0 {
		zip, err := zstd.NewWriter(io.MultiWriter(file, &sum), zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1))
		if err != nil {
			return err
		}
		defer zip.Close()
		write, finish = func(b []byte, _ uint64) error { _, err := zip.Write(b); return err }, zip.Close
	}
	err = in.readRecords(f, func(b []byte, off uint64) error {
		if err := CheckRoom(dir, uint64(len(b)), reserve); err != nil { // Others write here too.
			return err
		}
		return write(b, off)
	})
	if err != nil {
		return err
	}
	if err := errors.Join(finish(), file.Sync()); err != nil {
		return err
	}
	if name == packedFile {
		all[machineSlot] = sum.result()
	}
	if slot, isDisk := slotOf(f.Name); isDisk {
		all[slot] = sum.result()
		return filedisk.KeepRaw(file.Name())
	}
	return nil
}

// readRecords passes the data of a file to write, in order.
func (in *Import) readRecords(f File, write func(b []byte, off uint64) error) error {
	buffer := make([]byte, 16+min(copyBlock, f.Size))
	for next, left := uint64(0), f.Data; ; {
		if err := in.read(buffer[:16]); err != nil {
			return err
		}
		off, length := binary.BigEndian.Uint64(buffer), binary.BigEndian.Uint64(buffer[8:])
		if off == f.Size && length == 0 && (f.Name != machineFile || next == f.Size) {
			in.count(left)
			return in.checksum(f.Name)
		}
		// Whole pages only, so that the file takes no more space than the header says.
		inside := off >= next && off < f.Size && length > 0 && length <= min(f.Size-off, left)
		aligned := off%pageSize == 0 && (length%pageSize == 0 || off+length == f.Size)
		if !inside || !aligned || f.Name == machineFile && length != f.Size {
			return damaged("%s has an invalid record of %d bytes at offset %d", f.Name, length, off)
		}
		for next, left = off+length, left-length; off < next; off += copyBlock {
			b := buffer[:min(copyBlock, next-off)]
			if err := in.read(b); err != nil {
				return err
			}
			if err := write(b, off); err != nil {
				return err
			}
			in.count(uint64(len(b)))
		}
	}
}

func (in *Import) count(n uint64) {
	in.done += n
	if in.Progress != nil {
		in.Progress(client.Progress{Done: in.done, Total: in.Header.Data()})
	}
}

// UnpackedDisk is the file to which Unpack writes the disk in a slot.
func UnpackedDisk(dir string, slot int) string {
	return filepath.Join(dir, diskPrefix+strconv.Itoa(slot))
}

// DiskFile returns the raw file of a disk of the snapshot at a path.
func DiskFile(path string, slot event.DeviceID) string { return diskPath(path, slot) }

// HeaderOf returns a header without its names, for a snapshot with disks of some sizes, by slot.
func HeaderOf(disks map[int]uint64) Header {
	h := Header{Files: []File{{Name: packedFile}}}
	for slot, size := range disks {
		h.Files = append(h.Files, File{Name: diskPrefix + strconv.Itoa(slot), Size: size})
	}
	return h
}

// Unpacked makes a directory look as if Unpack had written it, and returns what HeaderOf does. The directory has the
// disks, and the compressed machine in a file.
func Unpacked(ctx context.Context, dir, machine string, disks map[int]uint64) (Header, error) {
	h := HeaderOf(disks)
	for _, f := range h.Files {
		if err := f.check(); err != nil {
			return h, err
		}
	}
	all, err := measure(ctx, func(slot int) string {
		if slot == machineSlot {
			return machine
		}
		return UnpackedDisk(dir, slot)
	})
	if err != nil {
		return h, err
	}
	maps.DeleteFunc(all, func(slot int, _ fileSums) bool { return slot != machineSlot && disks[slot] == 0 })
	return h, errors.Join(os.Rename(machine, filepath.Join(dir, packedFile)), atomicfile.Write(filepath.Join(dir, sumsFile), 0o600, all.encode()))
}

// Install moves the snapshot that Unpack wrote to the directory from into the directory dir, on
// the same file system. The machine's file comes last, as it makes the snapshot whole.
func (in *Import) Install(from, dir string) (err error) {
	path := filepath.Join(dir, in.Header.Snapshot)
	if err := Delete(dir, in.Header.Snapshot); err != nil && !errors.Is(err, ErrMissing) { // left by a crash
		return err
	}
	for slot := range in.Header.Disks() {
		err = errors.Join(err, os.Rename(filepath.Join(from, diskPrefix+strconv.Itoa(slot)), path+diskSuffix+strconv.Itoa(slot)))
	}
	if moved := os.Rename(filepath.Join(from, sumsFile), path+sumsSuffix); !errors.Is(moved, fs.ErrNotExist) { // an earlier release may have unpacked it
		err = errors.Join(err, moved)
	}
	if err = errors.Join(err, atomicfile.SyncDir(dir)); err == nil {
		err = errors.Join(os.Rename(filepath.Join(from, packedFile), path+machineSuffix), atomicfile.SyncDir(dir))
	}
	if err != nil {
		_ = Delete(dir, in.Header.Snapshot) // the first error says more
	}
	return err
}
