// SPDX-License-Identifier: Apache-2.0

package rewind

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"io"

	"tandem/client"
	"tandem/internal/core/history"
	"tandem/internal/image/boot"
	"tandem/internal/image/tree"
	"tandem/internal/machine/event"
)

// MaxWatched is the size of the largest file whose versions can be listed. A replay reads it once for each second.
const MaxWatched = 64 << 20

// PathKind is what a guest's disks have at a path.
type PathKind uint8

// The kinds.
const (
	Unreadable PathKind = iota
	Missing
	File
	Directory
)

// Content identifies what is at a path. That of a directory is its names.
type Content struct {
	Kind PathKind
	Size uint64
	Sum  [sha256.Size]byte
}

// PathState is what one look at a path has found.
type PathState struct {
	Content
	Trail tree.Trail
}

func stateOf(devices []*io.SectionReader, path client.GuestName) (s PathState) {
	found, err := boot.ReadPath(devices, string(path), MaxWatched)
	switch s.Trail = found.Trail; {
	case errors.Is(err, tree.ErrNotExist):
		s.Kind = Missing
	case err != nil:
	case found.Directory:
		s.Content = Content{Directory, 0, sha256.Sum256(found.Content)}
	default:
		s.Content = Content{File, uint64(len(found.Content)), sha256.Sum256(found.Content)}
	}
	return s
}

// lastsUntil reports whether there is no other version between this look and a later one in the same run.
func (s PathState) lastsUntil(later PathState) bool {
	return s.Content == later.Content && s.Trail.Undisturbed(later.Trail)
}

// watcher is the part of a Replay that looks at a path after each second in which the guest has written to a disk.
type watcher struct {
	chunks io.Reader      // each fedChunk is there before its entries are fed
	last   event.Seq      // of the present chunk
	second history.Millis // the first moment that has this chunk
	seen   *Content
}

func nextSecond(t history.Millis) history.Millis { return (t + 999) / 1000 * 1000 }

// watch is called before an entry is applied.
func (r *replayer) watch(next event.Seq) error {
	for w := r.watcher; next > w.last; {
		var k fedChunk
		if err := binary.Read(w.chunks, binary.LittleEndian, &k); err != nil {
			return err
		}
		if w.last = k.Last; k.Time > w.second {
			if err := r.look(); err != nil {
				return err
			}
			w.second = min(nextSecond(k.Time), r.Until)
		}
	}
	return nil
}

// look writes a Version if the path has changed.
func (r *replayer) look() error {
	w := r.watcher
	if w.seen != nil && !r.disks.changed {
		return nil
	}
	now := stateOf(r.devices(), r.Path)
	r.settled = r.Final != nil && now.lastsUntil(*r.Final)
	if r.disks.changed = false; w.seen != nil && now.Content == *w.seen {
		return nil
	}
	w.seen = &now.Content
	return binary.Write(r.output, binary.LittleEndian, Version{Content: now.Content, Time: w.second})
}
