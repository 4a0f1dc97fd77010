// SPDX-License-Identifier: Apache-2.0

package rewind

import (
	"cmp"
	"context"
	"io"
	"maps"
	"os"
	"slices"
	"sync"

	"tandem/internal/base/sparse"
	"tandem/internal/machine/event"
	"tandem/internal/services/archive"
)

// Search runs copies of one moment after another. Each replay continues from the latest earlier moment that was tried, so a bisection
// executes the log of a base about once.
type Search struct {
	job   *Job
	cache io.Closer
	saved []*savepoint // in order
}

// SearchCopies is how often a Search has the guest's memory in its directory: in the cache, and in two savepoints.
const SearchCopies = 3

// savepoint is a machine and its disks as a replay has left them.
type savepoint struct {
	*Job // has the Moment, and the machine as its output
	seq  event.Seq
	step event.Step
}

// NewSearch begins a Search in the Job's directory.
func (j *Job) NewSearch() (*Search, error) {
	cache, err := j.useCache(j.Moment.Base.Images[archive.MemoryImage].Size)
	return &Search{job: j, cache: cache}, err
}

// Close removes what the Search has kept.
func (s *Search) Close() error {
	s.keepOnly(nil)
	return s.cache.Close()
}

func (s *Search) keepOnly(kept *savepoint) {
	s.saved = slices.DeleteFunc(s.saved, func(p *savepoint) bool {
		if p != kept {
			p.closeDisks()
			os.RemoveAll(p.Dir)
		}
		return p != kept
	})
}

// Copy is Job.Copy for a moment.
func (s *Search) Copy(ctx context.Context, m archive.Moment, c Copy) error {
	var before *savepoint
	for _, p := range s.saved {
		if p.Moment.Time <= m.Time {
			before = p
		}
	}
	s.keepOnly(before)
	j, err := s.job.part(m)
	if err != nil {
		return err
	}
	defer os.RemoveAll(j.Dir)
	next := &savepoint{}
	if next.Job, err = s.job.part(m); err != nil {
		return err
	}
	var prepare func(context.Context) error
	if before != nil && before.Moment.Base.BaseName == m.Base.BaseName {
		j.from, prepare = before, func(context.Context) error { return j.copyDisks(before.Job) }
	}
	s.saved = append(s.saved, next)
	j.replayed = sync.OnceValue(func() error { return cmp.Or(next.openDisks(), next.copyDisks(j)) })
	r, err := j.copy(ctx, c, prepare)
	if next.seq, next.step = r.Seq, r.Step; err != nil || r.Seq == 0 || len(next.disks) != len(j.disks) || os.Rename(j.OutputFile(), next.OutputFile()) != nil {
		s.keepOnly(before)
	}
	return err
}

// copyDisks gives the disks all that those of another Job of the same base have.
func (j *Job) copyDisks(from *Job) error {
	for i, d := range j.disks {
		old := from.disks[i]
		info, err := old.file.Stat()
		if err != nil {
			return err
		}
		for at, size := uint64(0), uint64(info.Size()); at < size; {
			start, end := sparse.Next(old.file, at, size)
			if _, err := io.Copy(io.NewOffsetWriter(d.file, int64(start)), io.NewSectionReader(old.file, int64(start), int64(end-start))); err != nil {
				return err
			}
			at = max(end, start+1)
		}
		copy(d.fetched, old.fetched)
		maps.Copy(d.newer, old.newer)
	}
	return nil
}
