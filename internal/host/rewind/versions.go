// SPDX-License-Identifier: Apache-2.0

package rewind

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"tandem/client"
	"tandem/internal/core/history"
	"tandem/internal/host/snapshot"
	"tandem/internal/machine/event"
	"tandem/internal/services/archive"
)

// Version is the content that a path has from a time on.
type Version struct {
	Content
	Time     history.Millis
	AfterGap bool // it came about at a time that the archive lacks
}

// VersionsQuery asks for the versions of a path.
type VersionsQuery struct {
	Path        client.GuestName
	Disk        *int // see Task
	From, Until history.Millis
	Replays     int // after so many, the search goes back no further
	Parallel    int // how many replays may run at a time

	// The disks of a run that is going on, if they are at hand. They stand in for its next base.
	Run  archive.Run
	Live map[event.DeviceID]snapshot.Source
}

// Versions returns what a path has at the first moment of a stretch, and each change. cut says that the limit has shortened that stretch.
// It bisects the bases, and replays only the log between two that differ, and after the last one of a run.
func (j *Job) Versions(ctx context.Context, q VersionsQuery) (all []Version, cut bool, err error) {
	runs, err := j.History.Runs(ctx, q.From, q.Until)
	if err != nil {
		return nil, false, err
	}
	cache, err := j.useCache(0)
	if err != nil {
		return nil, false, err
	}
	defer cache.Close()
	s := &versionSearch{job: j, VersionsQuery: q, states: map[archive.BaseName]PathState{}}
	s.work, ctx = errgroup.WithContext(ctx)
	s.work.SetLimit(1 + max(q.Parallel, 1))
	s.work.Go(func() error {
		err := s.walk(ctx, runs)
		if cut = errors.Is(err, errEnough); cut {
			return nil
		}
		return err
	})
	if err := s.work.Wait(); err != nil {
		return nil, false, err
	}
	return s.changes(), cut, nil
}

var errEnough = errors.New("the search goes back no further")

// versionSearch goes from the newest moment to the oldest.
type versionSearch struct {
	VersionsQuery
	job     *Job
	work    *errgroup.Group // the walk, and the replays that it starts
	loading sync.Mutex      // a replay that waits for it finds many of its pages in the cache
	states  map[archive.BaseName]PathState
	found   []*stretch // the newest first
}

// stretch is a part of the history that begins at a base.
type stretch struct {
	since    history.Millis
	afterGap bool
	versions []Version // a replay may fill these in later
}

func (s *versionSearch) walk(ctx context.Context, runs [][]archive.BaseName) (err error) {
	for i, end := len(runs)-1, s.Until; i >= 0 && err == nil; i-- {
		if last := runs[i][len(runs[i])-1]; last.Time <= end {
			err = s.afterLast(ctx, last, end)
		}
		if end = runs[i][0].Time; err == nil {
			err = s.narrow(ctx, runs[i])
		}
	}
	return err
}

// changes joins the stretches, without repetitions.
func (s *versionSearch) changes() (all []Version) {
	for _, part := range slices.Backward(s.found) {
		for i, v := range part.versions {
			if last := len(all) - 1; last < 0 || v.Content != all[last].Content && v.Time > all[last].Time {
				v.AfterGap = part.afterGap && i == 0 && last >= 0
				all = append(all, v)
			}
		}
	}
	return all
}

func (s *versionSearch) begin(name archive.BaseName) *stretch {
	part := &stretch{since: max(name.Time, s.From)}
	s.found = append(s.found, part)
	return part
}

// narrow finds the versions from the first of some bases of a run to the last.
func (s *versionSearch) narrow(ctx context.Context, bases []archive.BaseName) error {
	if len(bases) < 2 {
		return nil
	}
	first, err := s.stateAt(ctx, bases[0])
	if err != nil {
		return err
	}
	switch last, err := s.stateAt(ctx, bases[len(bases)-1]); {
	case err != nil:
		return err
	case first.lastsUntil(last):
		return s.addBase(ctx, bases[0])
	case len(bases) == 2 && first.Kind == Unreadable && last.Kind == Unreadable && s.From == 0 && len(s.found) > 0:
		return errEnough // the disk is probably encrypted, and all earlier replays would be in vain
	case len(bases) == 2:
		return s.replayAfter(ctx, bases[0], min(nextSecond(bases[1].Time), s.Until), &last)
	}
	middle := len(bases) / 2
	if err := s.narrow(ctx, bases[middle:]); err != nil {
		return err
	}
	return s.narrow(ctx, bases[:middle+1])
}

// afterLast finds the versions after the last base of a run.
func (s *versionSearch) afterLast(ctx context.Context, last archive.BaseName, until history.Millis) error {
	if s.Live == nil || s.Run != last.Run {
		return s.replayAfter(ctx, last, until, nil)
	}
	then, err := s.stateAt(ctx, last)
	if err != nil {
		return err
	}
	switch now, err := s.look(ctx, last, s.Live); {
	case err != nil || now.Kind == Unreadable: // the archive does not depend on those disks
		return s.replayAfter(ctx, last, until, nil)
	case then.lastsUntil(now):
		return s.addBase(ctx, last)
	default:
		return s.replayAfter(ctx, last, until, &now)
	}
}

func (s *versionSearch) addBase(ctx context.Context, name archive.BaseName) error {
	state, err := s.stateAt(ctx, name)
	part := s.begin(name)
	part.versions = []Version{{Content: state.Content, Time: part.since}}
	return err
}

func (s *versionSearch) stateAt(ctx context.Context, name archive.BaseName) (PathState, error) {
	if state, known := s.states[name]; known {
		return state, nil
	}
	state, err := s.look(ctx, name, nil)
	s.states[name] = state
	return state, err
}

// look finds the path in a base, or on live disks that have the same sizes.
func (s *versionSearch) look(ctx context.Context, name archive.BaseName, live map[event.DeviceID]snapshot.Source) (PathState, error) {
	base, err := s.job.History.Base(ctx, name)
	if err != nil {
		return PathState{}, err
	}
	part, err := s.job.part(archive.Moment{Time: name.Time, Base: base})
	if err != nil {
		return PathState{}, err
	}
	defer os.RemoveAll(part.Dir)
	part.live = live
	r, err := part.do(ctx, Task{Goal: ForLook, Path: s.Path, Disk: s.Disk}, name.Time, nil)
	return r.State, err
}

// replayAfter starts a replay that finds the versions in the log of a base. final is the state in the run's next base, if it has one.
func (s *versionSearch) replayAfter(ctx context.Context, name archive.BaseName, until history.Millis, final *PathState) error {
	m, err := s.job.History.Reach(ctx, name, until)
	if len(s.found) > 0 {
		later := s.found[len(s.found)-1]
		later.afterGap = final == nil || m.Time < later.since
	}
	switch {
	case err != nil || m.Time < s.From:
		return err
	case m.Time == name.Time:
		return s.addBase(ctx, name)
	case s.Replays == 0:
		return errEnough
	}
	s.Replays--
	part := s.begin(name)
	s.work.Go(func() error {
		j, err := s.job.part(m)
		if err != nil {
			return err
		}
		defer os.RemoveAll(j.Dir)
		j.loading = &s.loading
		part.versions, err = j.watch(ctx, Task{Goal: ForVersions, Path: s.Path, Disk: s.Disk, Since: part.since, Until: m.Time, Final: final})
		return err
	})
	return nil
}

func (j *Job) watch(ctx context.Context, t Task) (list []Version, err error) {
	if j.extra, err = os.Create(filepath.Join(j.Dir, "chunks")); err != nil {
		return nil, err
	}
	defer j.extra.Close()
	j.feeding = func(k fedChunk) error { return binary.Write(j.extra, binary.LittleEndian, k) }
	if _, err := j.do(ctx, t, t.Until, nil); err != nil {
		return nil, err
	}
	output, err := os.Open(j.OutputFile())
	if err != nil {
		return nil, err
	}
	defer output.Close()
	for in := bufio.NewReader(output); len(list) <= len(j.fed)+1; {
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
