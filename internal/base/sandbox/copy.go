// SPDX-License-Identifier: Apache-2.0

package sandbox

import (
	"context"
	"errors"
	"io"
)

// Target is a file that a Copy writes, but only below Size.
type Target struct {
	File io.WriterAt
	Size int64
}

// WriteAt implements io.WriterAt.
func (t Target) WriteAt(b []byte, at int64) (int, error) {
	if at < 0 || at > t.Size-int64(len(b)) {
		return 0, errors.New("it has more data than its stated size: copy or export it again")
	}
	return t.File.WriteAt(b, at)
}

// Copy is a job that unpacks a file into others. It has no time limit, because a large disk takes hours.
type Copy[In any] struct {
	job    Job[copyInput[In], struct{}]
	unpack func(In, *io.SectionReader, []io.WriterAt) error
}

type copyInput[In any] struct {
	In      In
	Targets int64
}

// DefineCopy is like Define.
func DefineCopy[In any](name string, unpack func(in In, from *io.SectionReader, to []io.WriterAt) error) Copy[In] {
	inChild := func(c copyInput[In], disks []*io.SectionReader) (struct{}, error) {
		from, _, _ := disks[0].Outer()
		var to []io.WriterAt
		for i := range c.Targets {
			to = append(to, remoteDisk{from.(remoteDisk).pipe, i})
		}
		return struct{}{}, unpack(c.In, disks[0], to)
	}
	return Copy[In]{Define(name, inChild), unpack}
}

// Run does the copy in a child, unless this process is confined itself.
func (c Copy[In]) Run(ctx context.Context, in In, from *io.SectionReader, targets ...Target) error {
	if enabled.Load() {
		_, err := c.job.inChild(ctx, copyInput[In]{in, int64(len(targets))}, []*io.SectionReader{from}, targets)
		return err
	}
	var to []io.WriterAt
	for _, t := range targets {
		to = append(to, t)
	}
	return c.unpack(in, from, to)
}
