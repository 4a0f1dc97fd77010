// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"sync/atomic"
	"time"
)

// pageSize is how many objects S3 lists in one answer.
const pageSize = 1000

// Meter counts what a provider charges for. A request that had to be repeated counts once.
type Meter struct {
	Puts, Gets, Lists    atomic.Uint64
	Uploaded, Downloaded atomic.Uint64 // bytes of objects
	Listed               atomic.Uint64 // objects
}

// Metered returns the same history, with its requests counted.
func (h History) Metered(m *Meter) *History {
	a := *h.Archive
	a.bucket, h.Archive = metered{a.bucket, m}, &a
	return &h
}

type metered struct {
	Bucket
	*Meter
}

func (m metered) Put(ctx context.Context, name string, data []byte) error {
	err := m.Bucket.Put(ctx, name, data)
	if m.Puts.Add(1); err == nil {
		m.Uploaded.Add(uint64(len(data)))
	}
	return err
}

func (m metered) Get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	b, err := m.Bucket.Get(ctx, name, offset, length)
	m.Gets.Add(1)
	m.Downloaded.Add(uint64(len(b)))
	return b, err
}

func (m metered) List(ctx context.Context, dir, after string, each func(Object) bool) error {
	var n uint64
	err := m.Bucket.List(ctx, dir, after, func(o Object) bool { n++; return each(o) })
	m.Lists.Add(1 + n/pageSize)
	m.Listed.Add(n)
	return err
}

func (m metered) Now(ctx context.Context) (time.Time, error) {
	m.Gets.Add(1)
	return m.Bucket.Now(ctx)
}
