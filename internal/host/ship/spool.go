// SPDX-License-Identifier: Apache-2.0

package ship

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"tandem/internal/base/async"
	"tandem/internal/core/history"
	"tandem/internal/host/snapshot"
	"tandem/internal/services/archive"
)

// SpoolLimit is how many bytes of one VM's log wait for the line at most.
const SpoolLimit = 1 << 30

const (
	// maxJoined is how much time segments may span that are uploaded as one.
	maxJoined history.Millis = 120_000
	// backlogTime is how long a segment may wait before that counts as trouble.
	backlogTime = 20 * time.Second
	// maxRefusals is how often a segment is uploaded that can't be read back.
	maxRefusals = 10
)

// Spool is a directory of segments that wait for their upload. It outlives the replica and the daemon.
type Spool struct {
	history  *archive.History
	dir      string
	limit    int
	added    chan struct{}
	refusals int // of the first segment; only Upload uses it

	mu       sync.Mutex
	queue    []spooled
	bytes    int
	gone     int  // segments that have left the queue
	full     bool // until it is empty again, because a log with holes is of no use
	trouble  trouble
	uploaded func(s archive.Segment, arrived bool)
}

type spooled struct {
	archive.Segment
	size  int
	since time.Time
}

// OpenSpool takes over a directory, which it creates if necessary.
func OpenSpool(h *archive.History, dir string, limit int) (*Spool, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	s := &Spool{history: h, dir: dir, limit: limit, added: make(chan struct{}, 1)}
	return s, s.adopt()
}

// adopt queues the files that are not queued yet. The Writer of an earlier Spool leaves its last one after this Spool was opened.
func (s *Spool) adopt() error {
	queued := map[archive.Segment]bool{}
	s.mu.Lock()
	for _, f := range s.queue {
		queued[f.Segment] = true
	}
	s.mu.Unlock()
	files, err := os.ReadDir(s.dir)
	for _, f := range files {
		segment, ok := archive.ParseSegment(f.Name())
		if info, err := f.Info(); ok && err == nil && !queued[segment] {
			s.enqueue(spooled{segment, int(info.Size()), info.ModTime()})
		}
	}
	return err
}

// OnUpload says who is told of each segment that was uploaded and read back, or given up.
func (s *Spool) OnUpload(f func(s archive.Segment, arrived bool)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.uploaded = f
}

type spoolState struct {
	added, waiting int       // segments
	oldest         time.Time // since when the first one waits
	full           bool
	trouble        trouble
}

func (s *Spool) state() spoolState {
	s.mu.Lock()
	defer s.mu.Unlock()
	state := spoolState{added: s.gone + len(s.queue), waiting: len(s.queue), full: s.full, trouble: s.trouble}
	if len(s.queue) > 0 {
		state.oldest = s.queue[0].since
	}
	return state
}

// Waiting returns since when the oldest segment waits, or the zero time.
func (s *Spool) Waiting() time.Time { return s.state().oldest }

func (s spoolState) backlog() trouble {
	if s.waiting == 0 || time.Since(s.oldest) < backlogTime {
		return trouble{}
	}
	return trouble{errors.New("the log waits for its upload, because the line is slow or was down"), s.oldest}
}

// add queues a segment, unless there is no room. The file is not synced: one that a power cut damages is a gap.
func (s *Spool) add(segment archive.Segment, chunks []byte) error {
	sealed := s.history.SealSegment(segment, chunks)
	s.mu.Lock()
	s.full = len(s.queue) > 0 && (s.full || s.bytes+len(sealed) > s.limit)
	full := s.full
	s.mu.Unlock()
	if full {
		return fmt.Errorf("the line is too slow or down, and more than %d MiB of log were waiting for it", s.limit>>20)
	}
	path := filepath.Join(s.dir, segment.Name())
	err := snapshot.CheckRoom(s.dir, uint64(len(sealed)), snapshot.SmallReserve)
	if err == nil {
		err = os.WriteFile(path, sealed, 0o600)
	}
	if err != nil {
		os.Remove(path)
		return fmt.Errorf("buffer the log: %w", err)
	}
	s.enqueue(spooled{segment, len(sealed), time.Now()})
	return nil
}

func (s *Spool) enqueue(f spooled) {
	s.mu.Lock()
	s.queue, s.bytes = append(s.queue, f), s.bytes+f.size
	s.mu.Unlock()
	select {
	case s.added <- struct{}{}:
	default:
	}
}

// Upload sends the segments in order, until ctx ends.
func (s *Spool) Upload(ctx context.Context) {
	for ctx.Err() == nil {
		s.mu.Lock()
		queue := s.queue
		s.mu.Unlock()
		if len(queue) == 0 {
			select {
			case <-ctx.Done():
			case <-s.added:
			}
		} else if !s.upload(archive.RetryFor(ctx, archive.ShortRetry), queue) {
			async.Sleep(ctx, 2*time.Second)
		}
	}
}

// upload sends the beginning of the queue, and reports whether that has left it.
func (s *Spool) upload(ctx context.Context, queue []spooled) bool {
	segment, sealed, count := s.join(queue)
	if count == 0 {
		s.remove(queue[:1], segment, false)
		return true
	}
	err := s.history.PutSegment(ctx, segment, sealed)
	if archive.IsDamage(err) {
		s.refusals++
	}
	if err == nil || s.refusals >= maxRefusals {
		s.remove(queue[:count], segment, err == nil)
		return true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.trouble.set(err)
	return false
}

// join makes one segment of the first ones, so that a backlog shrinks however long a request takes. The count is 0 if the
// first one is damaged.
func (s *Spool) join(queue []spooled) (joined archive.Segment, sealed []byte, count int) {
	var all []byte
	joined = queue[0].Segment
	for _, next := range queue {
		if count > 0 && (next.Run != joined.Run || next.After != joined.Last || next.From < joined.Until || next.Until > joined.From+maxJoined) {
			break
		}
		file, _ := os.ReadFile(filepath.Join(s.dir, next.Name())) // what can't be read counts as damaged
		chunks, err := s.history.OpenSegment(next.Segment, file)
		if err != nil || count > 0 && len(all)+len(chunks) > maxSegment {
			break
		}
		all, sealed, joined.Until, joined.Last, count = append(all, chunks...), file, next.Until, next.Last, count+1
	}
	if count > 1 {
		sealed = s.history.SealSegment(joined, all)
	}
	return joined, sealed, count
}

func (s *Spool) remove(first []spooled, joined archive.Segment, arrived bool) {
	bytes := 0
	for _, f := range first {
		os.Remove(filepath.Join(s.dir, f.Name()))
		bytes += f.size
	}
	s.mu.Lock()
	s.queue, s.bytes, s.gone, s.trouble, s.refusals = s.queue[len(first):], s.bytes-bytes, s.gone+len(first), trouble{}, 0
	s.full = s.full && len(s.queue) > 0
	tell := s.uploaded
	s.mu.Unlock()
	if tell != nil {
		tell(joined, arrived)
	}
}
