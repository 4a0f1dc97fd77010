// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"tandem/internal/base/sandbox"
	"tandem/internal/image"
	"tandem/internal/image/part"
	"tandem/internal/image/qcow2"
)

// storedDisk is a disk to import, as its file has it. Only the sandbox reads the tables of a qcow2 file.
type storedDisk struct {
	file    disk
	isQcow2 bool
	size    int64  // as the guest sees it
	name    string // for people
}

func storedRaw(d disk, name string) storedDisk {
	return storedDisk{file: d, size: d.Size(), name: name}
}

func (d storedDisk) content() *io.SectionReader { return io.NewSectionReader(d.file, 0, d.file.Size()) }

// guestView returns the disk in the content of a storedDisk. It is for the sandbox.
func guestView(content *io.SectionReader, isQcow2 bool) (disk, error) {
	if isQcow2 {
		return qcow2.Open(content, content.Size())
	}
	return content, nil
}

// copyDisk makes a raw file of a size from a disk.
func copyDisk(ctx context.Context, name string, d storedDisk, size int64, p image.Progress) (err error) {
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	to := &watchedFile{file: f, task: p.Start("disk", d.size)}
	defer to.task.Done()
	if d.isQcow2 {
		err = copyQcow2.Run(ctx, struct{}{}, d.content(), sandbox.Target{File: to, Size: d.size})
	} else {
		err = copyData(ctx, to, d.file)
	}
	if err != nil {
		return err
	}
	to.reach(d.size)
	if err := f.Truncate(size); err != nil {
		return fmt.Errorf("%w: choose a directory on a file system that holds files of %s", err, image.Bytes(size))
	}
	return convertTable.Run(ctx, struct{}{}, io.NewSectionReader(f, 0, size), sandbox.Target{File: f, Size: size})
}

var copyQcow2 = sandbox.DefineCopy("qcow2", func(_ struct{}, from *io.SectionReader, to []io.WriterAt) error {
	d, err := qcow2.Open(from, from.Size())
	if err != nil {
		return err
	}
	return copyData(context.Background(), to[0], d)
})

var convertTable = sandbox.DefineCopy("sectors", func(_ struct{}, from *io.SectionReader, to []io.WriterAt) error {
	return part.Sectors512(struct {
		io.ReaderAt
		io.WriterAt
	}{from, to[0]}, from.Size())
})

// copyData writes what is not zero, and so leaves the holes.
func copyData(ctx context.Context, to io.WriterAt, d disk) (err error) {
	const page = 64 << 10
	b, zeros := make([]byte, 1<<20), make([]byte, page)
	for at := int64(0); at < d.Size() && ctx.Err() == nil; {
		if at, err = skipHole(d, at); err != nil {
			return err
		}
		data := b[:min(int64(len(b)), d.Size()-at)]
		if _, err := d.ReadAt(data, at); err != nil && err != io.EOF {
			return err
		}
		for piece := range slices.Chunk(data, page) {
			if !bytes.HasPrefix(zeros, piece) {
				if _, err := to.WriteAt(piece, at); err != nil {
					return fmt.Errorf("%w: free some space, or choose another directory", err)
				}
			}
			at += int64(len(piece))
		}
	}
	return ctx.Err()
}

// watchedFile shows as a task's progress how far a file has been read or written.
type watchedFile struct {
	file    *os.File
	task    image.Task
	reached int64
}

func (w *watchedFile) ReadAt(b []byte, at int64) (int, error) {
	w.reach(at + int64(len(b)))
	return w.file.ReadAt(b, at)
}

func (w *watchedFile) WriteAt(b []byte, at int64) (int, error) {
	w.reach(at + int64(len(b)))
	return w.file.WriteAt(b, at)
}

func (w *watchedFile) reach(at int64) {
	if at > w.reached {
		w.task.Add(at - w.reached)
		w.reached = at
	}
}
