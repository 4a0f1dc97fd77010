// SPDX-License-Identifier: Apache-2.0

// Package audit keeps the audit trail, which records who has made which request to a cluster.
//
// The trail is a directory of segments, which are files of JSON lines. Only one run of one daemon adds entries to a segment, so of
// two copies one is a prefix of the other, and machines merge their trails by sending each other the missing bytes.
//
// # Why is the audit trail not in etcd?
//
// The commands that matter most are given without a quorum, and refused requests must not fill the database that a
// failover needs. So each daemon appends to files of its own, and sends the other servers the bytes that they lack. A
// file has one author, so copies never conflict.
package audit

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"

	"tandem/client"
)

const (
	// segmentSize is the largest size of a segment, in bytes. A whole segment fits into one request.
	segmentSize = 512 << 10
	blockSize   = 4096
)

// budgets are the bytes that each kind of entry may take, so that no kind displaces another.
var budgets = map[client.AuditKind]int64{client.AuditChange: 128 << 20, client.AuditLook: 64 << 20, client.AuditLogin: 16 << 20, client.AuditRefusal: 48 << 20}

// Segment is the name of a file: the day of its entries in UTC, the time of the first, their kind and a random part.
type Segment string

var segmentName = regexp.MustCompile(`^\d{8}\.\d{6}\.[a-z]+\.[A-Z2-7]{10}\.jsonl$`)

const dayLayout = "20060102"

func (s Segment) isValid() bool          { return segmentName.MatchString(string(s)) && budgets[s.kind()] > 0 }
func (s Segment) day() string            { return string(s[:len(dayLayout)]) }
func (s Segment) kind() client.AuditKind { return client.AuditKind(strings.Split(string(s), ".")[2]) }

// Sizes says how much of each segment a machine has.
type Sizes map[Segment]int64

// Piece is a part of a segment.
type Piece struct {
	Segment Segment `json:"segment"`
	Offset  int64   `json:"offset"`
	Data    []byte  `json:"data"`
}

// Store is a machine's copy of the segments.
type Store struct {
	dir     string
	budgets map[client.AuditKind]int64

	mu    sync.Mutex
	sizes Sizes // nil until the directory has been read
}

// NewStore returns the store in a directory, which need not exist.
func NewStore(dir string) *Store { return &Store{dir: dir, budgets: budgets} }

func (st *Store) path(s Segment) string { return filepath.Join(st.dir, string(s)) }

// load is called with st.mu held.
func (st *Store) load() error {
	if st.sizes != nil {
		return nil
	}
	files, err := os.ReadDir(st.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	st.sizes = Sizes{}
	for _, f := range files {
		if info, err := f.Info(); err == nil && Segment(f.Name()).isValid() {
			st.sizes[Segment(f.Name())] = min(info.Size(), segmentSize)
		}
	}
	return nil
}

// Sizes lists the segments.
func (st *Store) Sizes() (Sizes, error) {
	st.mu.Lock()
	defer st.mu.Unlock()
	err := st.load()
	return maps.Clone(st.sizes), err
}

// Read returns a segment from an offset to its end. The piece is empty if the segment is gone.
func (st *Store) Read(s Segment, offset int64) (Piece, error) {
	st.mu.Lock()
	defer st.mu.Unlock()
	b, err := os.ReadFile(st.path(s))
	if errors.Is(err, fs.ErrNotExist) {
		delete(st.sizes, s)
		err = nil
	}
	end := min(int64(len(b)), st.sizes[s])
	offset = min(max(offset, 0), end)
	return Piece{s, offset, b[offset:end]}, err
}

// Add appends the new part of a piece to its segment, and makes it durable. It never changes bytes that are already stored.
func (st *Store) Add(p Piece) error {
	st.mu.Lock()
	defer st.mu.Unlock()
	if err := st.load(); err != nil {
		return err
	}
	has, end := st.sizes[p.Segment], p.Offset+int64(len(p.Data))
	if !p.Segment.isValid() || p.Offset < 0 || p.Offset > has || end > segmentSize {
		return fmt.Errorf("bytes %d to %d of %.60q do not continue this host's audit trail", p.Offset, end, p.Segment)
	}
	if end <= has {
		return nil
	}
	if err := st.write(p.Segment, has, p.Data[has-p.Offset:]); err != nil {
		return fmt.Errorf("write the audit trail: %w", err)
	}
	st.sizes[p.Segment] = end
	st.prune(p.Segment.kind())
	return nil
}

func (st *Store) write(s Segment, offset int64, data []byte) error {
	if err := os.MkdirAll(st.dir, 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(st.path(s), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(data, offset)
	err = errors.Join(err, f.Sync(), f.Close())
	if offset > 0 {
		return err
	}
	if err != nil {
		return errors.Join(err, os.Remove(st.path(s))) // Otherwise each attempt on a full drive would leave a file.
	}
	dir, err := os.Open(st.dir)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// prune deletes the oldest segments of a kind that is over its budget. It ignores their age, so a wrong clock deletes nothing.
func (st *Store) prune(kind client.AuditKind) {
	left := st.budgets[kind]
	for _, s := range slices.Backward(slices.Sorted(maps.Keys(st.sizes))) {
		if s.kind() != kind {
			continue
		}
		left -= (st.sizes[s] + blockSize - 1) / blockSize * blockSize
		if left < 0 && os.Remove(st.path(s)) == nil {
			delete(st.sizes, s)
		}
	}
}
