// SPDX-License-Identifier: Apache-2.0

package tree

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"slices"
)

// Stamp is a hash of a file's identity and of the time of its last change. It differs after each write, after each change of a
// directory's names, and after the file was renamed. 0 stands for no file.
type Stamp uint64

// StampOf makes a Stamp of some fields of an inode.
func StampOf(fields ...[]byte) Stamp {
	sum := sha256.Sum256(slices.Concat(fields...))
	return Stamp(binary.LittleEndian.Uint64(sum[:]) | 1)
}

// Step is the search for a name in a directory. The last one of a path that exists has the file itself as its Dir.
type Step struct{ Dir, Child Stamp }

// Trail is the steps by which a path was followed. It is empty if they are unknown.
type Trail []Step

// Undisturbed reports whether the path led to the same unchanged file, or to none, all the time between two trails. A name can't
// get another file and its own back without changing both that file and the directory.
func (t Trail) Undisturbed(later Trail) bool {
	return len(t) > 0 && slices.EqualFunc(t, later, func(a, b Step) bool { return a.Dir == b.Dir || a.Child != 0 && a.Child == b.Child })
}

// Trace returns the Trail of a path.
func Trace[N Node](s Source[N], name string) Trail {
	t := &tracer[N]{Source: s}
	switch found, err := Lookup(t, name); {
	case err == nil:
		return append(t.trail, Step{Dir: found.Info().Stamp})
	case errors.Is(err, ErrNotExist):
		return t.trail
	}
	return nil
}

type tracer[N Node] struct {
	Source[N]
	trail Trail
}

func (t *tracer[N]) Child(dir N, name string) (N, error) {
	child, err := t.Source.Child(dir, name)
	step := Step{Dir: dir.Info().Stamp}
	if err == nil {
		step.Child = child.Info().Stamp
	}
	t.trail = append(t.trail, step)
	return child, err
}
