// SPDX-License-Identifier: Apache-2.0

package sandbox

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"sync"
)

// WithFiles is an input or an output with fields that are too large for JSON. They have the tag json:"-".
type WithFiles interface{ Files() []*[]byte }

func filesOf(v any) []*[]byte {
	if with, ok := v.(WithFiles); ok {
		return with.Files()
	}
	return nil
}

// pipe connects a parent and its child. It does nothing after its first error.
type pipe struct {
	mu  sync.Mutex // is held for a request and its answer
	in  io.Reader
	out io.Writer
	err error
}

var errLimit = errors.New("a message is out of bounds")

func (p *pipe) write(v any) {
	if p.err == nil {
		p.err = binary.Write(p.out, binary.LittleEndian, v)
	}
}

func (p *pipe) read(v any) {
	if p.err == nil {
		p.err = binary.Read(p.in, binary.LittleEndian, v)
	}
}

func (p *pipe) writeBytes(b []byte) {
	if p.write(uint64(len(b))); len(b) > 0 {
		p.write(b)
	}
}

func (p *pipe) readBytes(limit uint64) []byte {
	var length uint64
	if p.read(&length); length > limit {
		p.err = errLimit
	}
	if p.err != nil || length == 0 {
		return nil
	}
	b := make([]byte, length)
	_, p.err = io.ReadFull(p.in, b)
	return b
}

func (p *pipe) send(pointers ...any) {
	for _, v := range pointers {
		text, err := json.Marshal(v)
		p.err = cmp.Or(p.err, err)
		p.writeBytes(text)
		for _, file := range filesOf(v) {
			p.writeBytes(*file)
		}
	}
}

func (p *pipe) receive(pointers ...any) {
	for _, v := range pointers {
		if text := p.readBytes(maxJSON); p.err == nil {
			p.err = json.Unmarshal(text, v)
		}
		left := uint64(maxFiles)
		for _, file := range filesOf(v) {
			*file = p.readBytes(left)
			left -= uint64(len(*file))
		}
	}
}

// request asks for a range of a disk. The answer is its bytes, and the text of an error if some are missing.
// A request to write is about a target instead. Its bytes follow it, and the answer is the text of an error or empty.
type request struct {
	Disk, Offset, Length int64
	Write                bool
}

const noDisk = -1

// serve answers the child's requests until it has finished.
func (p *pipe) serve(disks []*io.SectionReader, targets []Target) {
	b := make([]byte, maxRead)
	for {
		var q request
		switch p.read(&q); {
		case p.err != nil || q.Disk == noDisk:
			return
		case uint64(q.Length) > maxRead:
			p.err = errLimit
		case q.Write && uint64(q.Disk) < uint64(len(targets)):
			if _, p.err = io.ReadFull(p.in, b[:q.Length]); p.err == nil {
				_, err := targets[q.Disk].WriteAt(b[:q.Length], q.Offset)
				p.writeBytes([]byte(textOf(err)))
			}
		case !q.Write && uint64(q.Disk) < uint64(len(disks)):
			n, err := disks[q.Disk].ReadAt(b[:q.Length], q.Offset)
			if p.writeBytes(b[:n]); int64(n) < q.Length {
				p.writeBytes([]byte(textOf(err)))
			}
		default:
			p.err = errLimit
		}
	}
}

// remoteDisk is a disk that the child reads through its parent, or a target that it writes in that way.
type remoteDisk struct {
	*pipe
	number int64
}

// ReadAt implements io.ReaderAt.
func (d remoteDisk) ReadAt(b []byte, at int64) (n int, _ error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for part := range slices.Chunk(b, maxRead) {
		d.write(request{d.number, at + int64(n), int64(len(part)), false})
		got := copy(part, d.readBytes(maxRead))
		if n += got; got < len(part) {
			why := d.readBytes(maxJSON)
			return n, cmp.Or(d.err, errors.New(string(why)))
		}
	}
	return n, d.err
}

// WriteAt implements io.WriterAt.
func (d remoteDisk) WriteAt(b []byte, at int64) (n int, _ error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for part := range slices.Chunk(b, maxRead) {
		d.write(request{d.number, at + int64(n), int64(len(part)), true})
		d.write(part)
		if why := d.readBytes(maxJSON); why != nil || d.err != nil {
			return n, cmp.Or(d.err, errors.New(string(why)))
		}
		n += len(part)
	}
	return n, nil
}
