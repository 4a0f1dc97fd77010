// SPDX-License-Identifier: Apache-2.0

package rewind

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"

	"tandem/internal/core/history"
	"tandem/internal/image/boot"
	"tandem/internal/image/tree"
	"tandem/internal/machine/event"
	"tandem/internal/services/archive"
)

// MaxWatched is the size of the largest file whose versions can be listed. It is read once for each second of the history.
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

// Version is the content that a path has from a time on.
type Version struct {
	Content
	Time     history.Millis
	AfterGap bool // it came about at a time that the archive lacks
}

// Versions returns what a path has at the first moment since a time, and each change up to another time. It does not use j.Moment.
func (j *Job) Versions(ctx context.Context, path string, disk *int, from, until history.Millis) (all []Version, err error) {
	for end := until; from <= until; {
		m, err := j.History.Find(ctx, from, end)
		var gap *archive.GapError
		switch {
		case err == nil:
			list, err := j.versionsSince(ctx, m, Task{Goal: ForVersions, Path: path, Disk: disk, Since: from, Until: end})
			if err != nil {
				return nil, err
			}
			for i, v := range list {
				if v.AfterGap = i == 0 && len(all) > 0; len(all) == 0 || v.Content != all[len(all)-1].Content {
					all = append(all, v)
				}
			}
			from, end = end+1, until
		case !errors.As(err, &gap):
			return nil, err
		case gap.Before >= from && gap.Before < end:
			end = gap.Before
		case gap.After > from:
			from, end = gap.After, until
		default:
			return all, nil
		}
	}
	return all, nil
}

// versionsSince replays one stretch without a gap.
func (j *Job) versionsSince(ctx context.Context, m archive.Moment, t Task) (list []Version, err error) {
	part := &Job{History: j.History, Moment: m, Run: j.Run}
	if part.Dir, err = os.MkdirTemp(j.Dir, "stretch"); err != nil {
		return nil, err
	}
	defer os.RemoveAll(part.Dir)
	if part.extra, err = os.Create(filepath.Join(part.Dir, "chunks")); err != nil {
		return nil, err
	}
	defer part.extra.Close()
	part.feeding = func(k fedChunk) error { return binary.Write(part.extra, binary.LittleEndian, k) }
	if _, err := part.do(ctx, t, t.Until, nil); err != nil {
		return nil, err
	}
	output, err := os.Open(part.OutputFile())
	if err != nil {
		return nil, err
	}
	defer output.Close()
	for in := bufio.NewReader(output); len(list) <= len(part.fed); {
		var v Version
		if err := binary.Read(in, binary.LittleEndian, &v); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return nil, err
		}
		list = append(list, v)
	}
	return list, nil
}

// watcher is the part of a Replay that looks at a path after each second in which the guest has written to a disk.
type watcher struct {
	chunks io.Reader      // each fedChunk is there before its entries are fed
	last   event.Seq      // of the present chunk
	second history.Millis // the first moment that has this chunk
	seen   *Content
}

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
			w.second = min((k.Time+999)/1000*1000, r.Until)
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
	var now Content
	switch found, err := boot.ReadPath(r.devices(), r.Path, MaxWatched); {
	case errors.Is(err, tree.ErrNotExist):
		now.Kind = Missing
	case err == nil:
		now = Content{File, uint64(len(found.Content)), sha256.Sum256(found.Content)}
		if found.Directory {
			now.Kind, now.Size = Directory, 0
		}
	}
	if r.disks.changed = false; w.seen != nil && now == *w.seen {
		return nil
	}
	w.seen = &now
	return binary.Write(r.output, binary.LittleEndian, Version{Content: now, Time: w.second})
}
