// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"tandem/internal/cluster/registry"
	"tandem/internal/core/history"
	"tandem/internal/host/origin"
	"tandem/internal/services/archive"
	"tandem/internal/services/filedisk"
)

// line is the way to an archive that all arriving disks of this host share, with its limit on the rate.
//
// Several sweeps at a time fill a line with a long round trip. While guests are reading, only one does. So a guest's read waits
// behind one piece at most, and the download still ends.
type line struct {
	record registry.Archive
	opened *archive.Archive
	sweeps *semaphore.Weighted

	reads    atomic.Int32 // of guests, in flight
	lastRead atomic.Pointer[time.Time]
}

// readingTime is how long after a guest's read the next one is expected.
const readingTime = 500 * time.Millisecond

// fetch is filedisk.Origin.Fetch for an image.
func (l *line) fetch(ctx context.Context, r *archive.Reader, img archive.Image, q origin.Request) (data []byte, zeros uint64, err error) {
	if q.End > img.Size || q.Start%history.BlockSize != 0 {
		return nil, 0, errors.New("the replica has asked for a span that is not on its disk")
	}
	blocks := history.ExtentOf(0, q.Start, q.End-q.Start)
	if !q.Urgent {
		next, err := r.NextData(ctx, img, blocks.First)
		if err == nil && next > blocks.First {
			return nil, min(next*history.BlockSize, img.Size) - q.Start, nil
		}
	}
	end, err := l.await(ctx, q.Urgent)
	if err != nil {
		return nil, 0, err
	}
	defer end()
	data = make([]byte, q.End-q.Start)
	return data, 0, r.Read(ctx, img, blocks.First, blocks.End, func(block uint64, b []byte) error {
		copy(data[block*history.BlockSize-q.Start:], b)
		return nil
	})
}

// await waits for a request's turn, and returns the function that ends it.
func (l *line) await(ctx context.Context, urgent bool) (end func(), err error) {
	if urgent {
		l.reads.Add(1)
		return func() { l.lastRead.Store(new(time.Now())); l.reads.Add(-1) }, nil
	}
	share := int64(1)
	if last := l.lastRead.Load(); l.reads.Load() > 0 || last != nil && time.Since(*last) < readingTime {
		share = filedisk.Sweeps
	}
	return func() { l.sweeps.Release(share) }, l.sweeps.Acquire(ctx, share)
}

// fetcher is what an arrival keeps between its requests.
type fetcher struct {
	mu     sync.Mutex
	line   *line
	reader *archive.Reader
	err    error
	failed time.Time
}

func (f *fetcher) readerOn(l *line, vm string) *archive.Reader {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.line != l {
		f.line, f.reader = l, l.opened.Of(vm).NewReader()
	}
	return f.reader
}

// lingerTime is how long a failure is reported although other requests succeed, as they do beside a damaged pack.
const lingerTime = 10 * time.Second

func (f *fetcher) note(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch recent := f.err != nil && time.Since(f.failed) < lingerTime; {
	case errors.Is(err, context.Canceled):
	case err != nil && recent: // one text stays, because each change is written to etcd
		f.failed = time.Now()
	case !recent:
		f.err, f.failed = err, time.Now()
	}
}

func (f *fetcher) trouble() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return brief(f.err)
}
