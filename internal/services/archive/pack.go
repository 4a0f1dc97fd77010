// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"tandem/internal/core/history"
)

const (
	packsDir = "packs/"
	packSize = 8 << 20
	maxBlob  = history.BlockSize // before it is sealed

	// parallel is how many requests a reader has in flight, and manySmall how many of those for a few blobs.
	parallel  = 8
	manySmall = 32
	// readGap is how many unwanted bytes are read to save a request. A busy guest's pages lie between outdated ones, in the packs of many bases.
	readGap = 16 << 10
)

// packID is the time at which the work on a base began, and 8 random bytes.
type packID [16]byte

func newPackID(began history.Millis) (id packID) {
	binary.BigEndian.PutUint64(id[:], uint64(began))
	_, _ = rand.Read(id[8:]) // it never fails
	return id
}

func (id packID) time() history.Millis { return history.Millis(binary.BigEndian.Uint64(id[:])) }
func (id packID) name() string         { return packsDir + hex.EncodeToString(id[:]) }

func parsePackID(text string) (id packID, ok bool) {
	b, err := hex.DecodeString(text)
	copy(id[:], b)
	return id, err == nil && len(b) == len(id)
}

// sum identifies the content of a blob.
type sum [16]byte

// Ref says where a blob is: a block of an image, or a node of its tree. The zero value stands for zeros.
type Ref struct {
	pack           packID
	offset, length uint32
	sum            sum
}

const refSize = 40

func (r Ref) append(b []byte) []byte {
	b = binary.LittleEndian.AppendUint32(append(b, r.pack[:]...), r.offset)
	return append(binary.LittleEndian.AppendUint32(b, r.length), r.sum[:]...)
}

func readRef(b []byte) Ref {
	return Ref{packID(b[:16]), binary.LittleEndian.Uint32(b[16:]), binary.LittleEndian.Uint32(b[20:]), sum(b[24:refSize])}
}

func (r Ref) isHole() bool { return r.length == 0 }
func (r Ref) end() int64   { return int64(r.offset) + int64(r.length) }

// MarshalText implements encoding.TextMarshaler.
func (r Ref) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, r.append(nil)), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (r *Ref) UnmarshalText(text []byte) error {
	b, err := hex.AppendDecode(nil, text)
	if err != nil || len(b) != refSize {
		return errors.New("an invalid reference")
	}
	*r = readRef(b)
	return nil
}

// packer collects blobs, and uploads each pack when it is full.
type packer struct {
	*History
	began history.Millis
	id    packID
	data  []byte
	bytes int64 // of the packs so far
}

func (p *packer) add(ctx context.Context, plain []byte, s sum) (Ref, error) {
	if len(p.data) == 0 {
		p.id = newPackID(p.began)
	}
	offset := len(p.data)
	p.data = p.seal(p.data, plain, s[:])
	r := Ref{p.id, uint32(offset), uint32(len(p.data) - offset), s}
	if len(p.data) >= packSize {
		return r, p.flush(ctx)
	}
	return r, nil
}

func (p *packer) flush(ctx context.Context) error {
	if len(p.data) == 0 {
		return nil
	}
	data := p.data
	p.data, p.bytes = nil, p.bytes+int64(len(data))
	return p.bucket.Put(ctx, p.dir+p.id.name(), data)
}

// PackError is damage in a pack. No base from before its time needs that pack.
type PackError struct {
	error
	Time history.Millis
}

func (e *PackError) Unwrap() error { return e.error }

// fetch reads blobs with few requests. It calls each with their places in the list, one call at a time and in any order.
func (h *History) fetch(ctx context.Context, refs []Ref, each func(i int, plain []byte) error) error {
	var order []int
	for i, r := range refs {
		if plain, has := h.cache.get(r.sum); !has {
			order = append(order, i)
		} else if err := each(i, plain); err != nil {
			return err
		}
	}
	slices.SortFunc(order, func(i, j int) int {
		return cmp.Or(bytes.Compare(refs[i].pack[:], refs[j].pack[:]), cmp.Compare(refs[i].offset, refs[j].offset))
	})
	var mu sync.Mutex
	group, ctx := errgroup.WithContext(ctx)
	const most = parallel * packSize
	inFlight := semaphore.NewWeighted(most)
	for len(order) > 0 {
		first, end, n := refs[order[0]], refs[order[0]].end(), 1
		for ; n < len(order) && refs[order[n]].pack == first.pack && int64(refs[order[n]].offset) <= end+readGap; n++ {
			end = max(end, refs[order[n]].end())
		}
		run := order[:n]
		order = order[n:]
		weight := min(max(end-int64(first.offset), most/manySmall), packSize)
		if err := inFlight.Acquire(ctx, weight); err != nil {
			return cmp.Or(group.Wait(), err)
		}
		group.Go(func() error {
			defer inFlight.Release(weight)
			return h.fetchRun(ctx, first, end, refs, run, func(i int, plain []byte) error {
				h.cache.put(refs[i].sum, plain)
				mu.Lock()
				defer mu.Unlock()
				return each(i, plain)
			})
		})
	}
	return group.Wait()
}

// fetchRun reads the blobs that lie between the start of one and an end.
func (h *History) fetchRun(ctx context.Context, first Ref, end int64, refs []Ref, run []int, each func(int, []byte) error) error {
	name := h.dir + first.pack.name()
	data, err := []byte(nil), cmp.Or(ctx.Err(), ErrSize)
	if end <= 2*packSize && ctx.Err() == nil {
		data, err = h.bucket.Get(ctx, name, int64(first.offset), end-int64(first.offset))
	}
	if err = asDamage(name, err); IsDamage(err) {
		return &PackError{err, first.pack.time()}
	} else if err != nil {
		return err
	}
	for _, i := range run {
		r := refs[i]
		plain, err := h.unseal(data[r.offset-first.offset:][:r.length], r.sum[:], maxBlob)
		if err != nil {
			return &PackError{&DamageError{name, "is damaged"}, first.pack.time()}
		}
		if err := each(i, plain); err != nil {
			return err
		}
	}
	return nil
}
