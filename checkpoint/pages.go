// SPDX-License-Identifier: Apache-2.0

package checkpoint

import (
	"tandem/checkpoint/delta"
	"tandem/machine/event"
	"tandem/machine/mem"
	"tandem/machine/state"
)

const (
	// cachedPages is how many pages a Recorder keeps as its backups have them, so that it can send their changes only.
	cachedPages = 16 << 10
	// sharePages is how many pages are worth waking another processor for.
	sharePages = 256
)

// pageEncoder turns written pages into the parts of a checkpoint.
type pageEncoder struct {
	ram     *mem.RAM
	cache   *delta.Cache
	workers []pageWorker
	active  []pageWorker // in this checkpoint
	jobs    []delta.Job
}

// pageWorker encodes a share of the pages. Its buffers are kept for the next checkpoint.
type pageWorker struct {
	compressor
	buffers [][]byte
	used    int
	changed int
	parts   []event.Checkpoint
}

func newPageEncoder(ram *mem.RAM, workers int) *pageEncoder {
	return &pageEncoder{ram: ram, cache: delta.NewCache(ram.Pages(), cachedPages), workers: make([]pageWorker, workers)}
}

// capture encodes the changes to some pages, which must not be written meanwhile. It returns how many have changed.
func (e *pageEncoder) capture(pages []mem.PFN, hw Hardware) (changed int) {
	e.jobs = e.cache.Jobs(e.jobs[:0], pages)
	n := min(len(pages)/sharePages+1, len(e.workers))
	e.active = e.workers[:n]
	hw.Share(n, func(i int) { e.active[i].encode(e.ram, e.jobs[len(pages)*i/n:len(pages)*(i+1)/n]) })
	for i := range e.active {
		changed += e.active[i].changed
	}
	return changed
}

func (w *pageWorker) encode(ram *mem.RAM, jobs []delta.Job) {
	w.used, w.changed = 0, 0
	for len(jobs) > 0 {
		if w.used == len(w.buffers) {
			w.buffers = append(w.buffers, make([]byte, 0, partSize+delta.MaxSize))
		}
		b := w.buffers[w.used][:0]
		for ; len(jobs) > 0 && len(b) < partSize; jobs = jobs[1:] {
			before := len(b)
			if b = jobs[0].Append(b, ram.Content(jobs[0].Page)); len(b) > before {
				w.changed++
			}
		}
		if len(b) > 0 {
			w.buffers[w.used] = b
			w.used++
		}
	}
}

// compress returns the parts of what was captured. The guest may run meanwhile.
func (e *pageEncoder) compress(hw Hardware) (parts []event.Checkpoint) {
	hw.Share(len(e.active), func(i int) {
		w := &e.active[i]
		for _, b := range w.buffers[:w.used] {
			w.parts = append(w.parts, w.entry(event.PagesPart, b))
		}
	})
	for i := range e.active {
		parts, e.active[i].parts = append(parts, e.active[i].parts...), nil
	}
	return parts
}

// sweep is a run of pages with their hash. The sweeps of all checkpoints go round the memory, and so find a page whose
// change has not reached the backup.
type sweep struct {
	first, count mem.PFN
	hash         uint64
}

// The pages of a sweep if an output waits for the checkpoint, and otherwise.
const (
	hurriedSweep = 2
	fullSweep    = 64
)

// next is the sweep after s, of count pages at most.
func (s sweep) next(ram *mem.RAM, count mem.PFN) sweep {
	s.first = (s.first + s.count) % ram.Pages()
	s.count = min(count, ram.Pages()-s.first)
	s.hash = s.of(ram)
	return s
}

// of computes the hash.
func (s sweep) of(ram *mem.RAM) uint64 {
	h := state.Hasher()
	for p := range s.count {
		h.Fixed(ram.Content(s.first + p))
	}
	return h.Sum()
}

func (s *sweep) state(c *state.Coder) {
	state.U32(c, &s.first)
	state.U32(c, &s.count)
	state.U64(c, &s.hash)
}
