// SPDX-License-Identifier: Apache-2.0

package audit

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"tandem/client"
)

const (
	// maxQueued bounds the entries of each kind that wait for a drive which is full or hangs.
	maxQueued = 10000

	// Refusals and logins are rate-limited for each sender: burst entries at once, and then one in each period. At that rate a year
	// of refusals fits into their budget.
	burst  = 100
	period = 10 * time.Minute
)

type sender struct {
	kind client.AuditKind
	name string
}

// allowance is the rate limit of one sender.
type allowance struct {
	*rate.Limiter
	held *client.AuditEntry // the newest entry that was not queued; its field Omitted counts the earlier ones
}

// Writer adds this daemon's entries to a store, and never makes a request wait for the drive.
type Writer struct {
	store *Store

	saving sync.Mutex
	ends   map[client.AuditKind]Piece // where the next entries go

	mu         sync.Mutex
	queues     map[client.AuditKind][]client.AuditEntry
	allowances map[sender]*allowance
}

// NewWriter returns a Writer that begins new segments.
func NewWriter(st *Store) *Writer {
	return &Writer{store: st, ends: map[client.AuditKind]Piece{}, queues: map[client.AuditKind][]client.AuditEntry{}, allowances: map[sender]*allowance{}}
}

// Note queues an entry. It returns false if the entry is only counted, because it is part of a flood.
func (w *Writer) Note(e client.AuditEntry) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	from := sender{e.Kind, e.By}
	a := w.allowances[from]
	if a == nil {
		a = &allowance{Limiter: rate.NewLimiter(rate.Inf, burst)}
		if e.Kind == client.AuditRefusal || e.Kind == client.AuditLogin {
			a.Limiter = rate.NewLimiter(rate.Every(period), burst)
		}
		w.allowances[from] = a
	}
	if a.held != nil {
		e.Omitted = a.held.Omitted + 1
	}
	a.held = &e
	return w.release(a) || a.Limit() == rate.Inf
}

// release queues a held entry if there is room for it. w.mu is held.
func (w *Writer) release(a *allowance) bool {
	if a.held == nil || len(w.queues[a.held.Kind]) >= maxQueued || !a.Allow() {
		return false
	}
	w.queues[a.held.Kind], a.held = append(w.queues[a.held.Kind], *a.held), nil
	return true
}

// Unsaved returns the entries that are not in the store yet.
func (w *Writer) Unsaved() (list []client.AuditEntry) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, queue := range w.queues {
		list = append(list, queue...)
	}
	for _, a := range w.allowances {
		if a.held != nil {
			list = append(list, *a.held)
		}
	}
	return list
}

// Save writes the queued entries. After a failure they stay queued.
func (w *Writer) Save() error {
	w.saving.Lock()
	defer w.saving.Unlock()
	w.mu.Lock()
	for from, a := range w.allowances {
		w.release(a)
		if a.held == nil && a.Tokens() >= burst {
			delete(w.allowances, from)
		}
	}
	w.mu.Unlock()
	for kind := range budgets {
		for queue := w.dequeue(kind, 0); len(queue) > 0; {
			n, err := w.saveSome(queue)
			if err != nil {
				return err
			}
			w.dequeue(kind, n)
			queue = queue[n:]
		}
	}
	return nil
}

// dequeue drops the first entries of a queue, and returns the others.
func (w *Writer) dequeue(kind client.AuditKind, n int) []client.AuditEntry {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.queues[kind] = w.queues[kind][n:]
	return slices.Clip(w.queues[kind])
}

// saveSome writes as many of the first entries as belong into one segment, and returns their number. All entries are of one kind.
func (w *Writer) saveSome(list []client.AuditEntry) (n int, _ error) {
	kind := list[0].Kind
	p := w.ends[kind]
	delete(w.ends, kind) // a write that fails ends its segment
	for ; n < len(list); n++ {
		line, err := json.Marshal(list[n])
		if err != nil {
			return 0, err
		}
		at := list[n].Time.UTC()
		if p.Segment == "" || p.Segment.day() != at.Format(dayLayout) || int(p.Offset)+len(p.Data)+len(line) >= segmentSize {
			if n > 0 {
				break
			}
			p = Piece{Segment: Segment(fmt.Sprintf("%s.%s.%.10s.jsonl", at.Format(dayLayout+".150405"), kind, rand.Text()))}
		}
		p.Data = append(append(p.Data, line...), '\n')
	}
	if err := w.store.Add(p); err != nil {
		return 0, err
	}
	w.ends[kind] = Piece{Segment: p.Segment, Offset: p.Offset + int64(len(p.Data))}
	return n, nil
}
