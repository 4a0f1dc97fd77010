// SPDX-License-Identifier: Apache-2.0

package snapshot

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"path/filepath"
	"strconv"

	"tandem/client"
)

// Memory says in which form a stream carries the machine's state and memory.
type Memory string

// The forms of Memory.
const (
	PlainMemory  Memory = "plain"  // uncompressed, so that it can be deduplicated
	PackedMemory Memory = "packed" // as it is stored
	NoMemory     Memory = "none"   // left out, as if the VM had been off
)

// Export writes one stream. It holds all files open, so deleting the snapshot does not harm it.
type Export struct {
	Header Header

	bodies []func(*encoder) error // one for each of Header.Files
	open   []io.Closer
}

// OpenExport opens the snapshot with a name in a directory.
func OpenExport(ctx context.Context, dir, name string, memory Memory) (*Export, error) {
	if !IsName(name) {
		return nil, fmt.Errorf("%w %.80q", ErrMissing, name)
	}
	e := &Export{Header: Header{Snapshot: name}}
	s, err := openStored(filepath.Join(dir, name))
	if err == nil {
		err = e.addDisks(s)
	}
	if err == nil { // Delete removes the machine first: if it is still there, no disk was missed.
		err = e.addMachine(ctx, s, memory)
	}
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%w %s in %s", ErrMissing, name, dir)
	}
	if err != nil {
		e.Close()
		return nil, err
	}
	return e, nil
}

// ExportDisks makes a stream of raw disk files alone. Their slots are their places in the list.
func ExportDisks(paths []string) (*Export, error) {
	e := &Export{Header: Header{Snapshot: Name(0)}}
	e.add(File{Name: machineFile}, func(*encoder) error { return nil })
	for slot, path := range paths {
		if err := e.AddFile(diskPrefix+strconv.Itoa(slot), path); err != nil {
			e.Close()
			return nil, err
		}
	}
	return e, nil
}

func (e *Export) addDisks(s stored) error {
	for slot := range maxDisks {
		disk, err := s.open(slot)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		if err := e.addSparse(diskPrefix+strconv.Itoa(slot), disk); err != nil {
			return err
		}
	}
	return nil
}

func (e *Export) addMachine(ctx context.Context, s stored, memory Memory) error {
	if memory == NoMemory {
		s.sums = nil // damaged memory must not cost the disks
	}
	packed, err := s.open(machineSlot)
	switch {
	case err != nil:
		return err
	case memory == PackedMemory:
		return e.addSparse(packedFile, packed)
	case memory == NoMemory || packed.Size() == 0:
		e.add(File{Name: machineFile}, func(*encoder) error { return nil })
		return packed.Close()
	}
	// The machine is one record, because headers at fixed distances in data that shifts would
	// defeat deduplication. Its length is only known by decompressing it once.
	e.open = append(e.open, packed)
	unpack := func(w io.Writer) (int64, error) {
		zip, err := newDecoder(packed)
		if err != nil {
			return 0, err
		}
		defer zip.Close()
		return io.Copy(w, io.LimitReader(untilDone{ctx, zip}, maxMachineSize))
	}
	size, err := unpack(io.Discard)
	if err != nil {
		return fmt.Errorf("read the memory of the snapshot: %w", err)
	}
	e.add(File{machineFile, uint64(size), uint64(size)}, func(out *encoder) error {
		out.record(0, uint64(size))
		_, err := unpack(out)
		return err
	})
	return nil
}

// untilDone is a reader that fails once its context has ended.
type untilDone struct {
	ctx context.Context
	r   io.Reader
}

func (u untilDone) Read(b []byte) (int, error) {
	if err := u.ctx.Err(); err != nil {
		return 0, err
	}
	return u.r.Read(b)
}

// AddFile adds a regular file under a name.
func (e *Export) AddFile(name, path string) error {
	from, err := openPlain(path, nil)
	if err != nil {
		return err
	}
	return e.addSparse(name, from)
}

func (e *Export) addSparse(name string, from Source) error {
	e.open = append(e.open, from)
	data, err := dataOf(from)
	if err != nil {
		return err
	}
	e.add(File{name, from.Size(), data.bytes()}, func(out *encoder) error {
		b := make([]byte, copyBlock)
		for off, length := range data.blocks() {
			if err := from.ReadAt(b[:length], off); err != nil {
				return err
			}
			for at, run := range runs(b[:length]) {
				out.record(off+at, uint64(len(run)))
				if _, err := out.Write(run); err != nil {
					return err
				}
			}
			out.count(length)
		}
		return nil
	})
	return nil
}

func (e *Export) add(f File, body func(*encoder) error) {
	e.Header.Files, e.bodies = append(e.Header.Files, f), append(e.bodies, body)
}

// Write writes the stream. It calls progress as it reads the stored files.
func (e *Export) Write(w io.Writer, progress func(client.Progress)) error {
	header, err := json.Marshal(e.Header)
	if err = errors.Join(err, e.Header.check()); err != nil {
		return fmt.Errorf("the snapshot %s can't be exported: %w", e.Header.Snapshot, err)
	}
	now := client.Progress{Total: e.Header.Data()}
	out := &encoder{w: bufio.NewWriterSize(w, 256<<10), sum: sha256.New(), count: func(n uint64) { now.Done += n; progress(now) }}
	out.put(fmt.Appendf(nil, "%s%d\n", streamMagic, streamVersion))
	out.put(binary.BigEndian.AppendUint32(nil, uint32(len(header))))
	out.put(header)
	out.put(out.sum.Sum(nil))
	for i, f := range e.Header.Files {
		if err := e.bodies[i](out); err != nil {
			return fmt.Errorf("export %s: %w", f.Name, err)
		}
		out.record(f.Size, 0)
		out.put(out.sum.Sum(nil))
	}
	return out.w.Flush()
}

// Close closes the files.
func (e *Export) Close() {
	for _, f := range e.open {
		f.Close()
	}
}

// encoder writes to a stream and keeps its checksum.
type encoder struct {
	w     *bufio.Writer
	sum   hash.Hash
	count func(n uint64)
}

func (e *encoder) Write(b []byte) (int, error) {
	e.sum.Write(b)
	return e.w.Write(b)
}

// put leaves an error to the next Write or Flush, as bufio.Writer keeps it.
func (e *encoder) put(b []byte) { _, _ = e.Write(b) }

func (e *encoder) record(off, length uint64) {
	e.put(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, off), length))
}
