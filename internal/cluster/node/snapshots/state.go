// SPDX-License-Identifier: Apache-2.0

package snapshots

import (
	"context"
	"sync"

	"tandem/internal/cluster/api"
)

// snapshotID names a snapshot in the cluster.
type snapshotID struct{ vm, name string }

// snapshotState is what a daemon knows about copies of snapshots that are under way.
type snapshotState struct {
	// installing is held while a received snapshot is put into place, and from the reading of the
	// marks until the marked snapshots are removed.
	installing sync.Mutex

	reporting sync.Mutex
	reported  string // the inventory that etcd has

	mu       sync.Mutex
	fetches  map[snapshotID]snapshotFetch
	troubles map[snapshotID]string // why a snapshot has no second copy
	suspects []Suspect
}

// snapshotFetch is a snapshot that this host receives.
type snapshotFetch struct {
	cancel context.CancelCauseFunc
	done   chan struct{}
}

// beginFetch waits for an earlier fetch of the same snapshot, and registers a new one until end is called.
func (s *snapshotState) beginFetch(ctx context.Context, id snapshotID) (_ context.Context, end func(), err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	ours := snapshotFetch{cancel, make(chan struct{})}
	for {
		s.mu.Lock()
		earlier, busy := s.fetches[id]
		if !busy {
			setIn(&s.fetches, id, ours)
		}
		s.mu.Unlock()
		if !busy {
			break
		}
		select {
		case <-earlier.done:
		case <-ctx.Done():
			cancel(nil)
			return nil, nil, context.Cause(ctx)
		}
	}
	return ctx, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.fetches, id)
		cancel(nil)
		close(ours.done)
	}, nil
}

// cancelFetch ends the fetch of a snapshot that was deleted.
func (s *snapshotState) cancelFetch(id snapshotID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f, busy := s.fetches[id]; busy {
		f.cancel(api.NotFound("snapshot", id.name+" of "+id.vm))
	}
}

// setTrouble records why a snapshot has no second copy, and reports whether no reason was recorded before.
func (s *snapshotState) setTrouble(id snapshotID, why string) (first bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	first = s.troubles[id] == ""
	setIn(&s.troubles, id, why)
	return first
}

// keepTroubles forgets the troubles of all snapshots but these.
func (s *snapshotState) keepTroubles(ids []snapshotID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var kept map[snapshotID]string
	for _, id := range ids {
		setIn(&kept, id, s.troubles[id])
	}
	s.troubles = kept
}

func (s *snapshotState) trouble(id snapshotID) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.troubles[id]
}

// setIn sets an entry of a map that may be nil.
func setIn[V any](m *map[snapshotID]V, id snapshotID, v V) {
	if *m == nil {
		*m = map[snapshotID]V{}
	}
	(*m)[id] = v
}

func (s *snapshotState) suspect(id Suspect) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.suspects = append(s.suspects, id)
}

func (s *snapshotState) takeSuspects() (list []Suspect) {
	s.mu.Lock()
	defer s.mu.Unlock()
	list, s.suspects = s.suspects, nil
	return list
}
