// SPDX-License-Identifier: Apache-2.0

package delta

import "tandem/machine/mem"

// Cache keeps copies of pages as their receiver has them. When it is full, a page that was not written lately makes
// room for another.
type Cache struct {
	slotOf []int32 // by page: 1 + the index of its slot, or 0
	slots  []slot
	limit  int
	hand   int    // the next slot to be offered
	round  uint64 // counts the calls of Jobs
}

type slot struct {
	content *page
	page    mem.PFN
	used    uint64 // the last round
}

// NewCache returns an empty cache of at most limit pages, for a memory of some pages.
func NewCache(pages mem.PFN, limit int) *Cache {
	return &Cache{slotOf: make([]int32, pages), limit: limit}
}

// Jobs appends a Job for each page, of which no two are the same. All must be done before the next call.
func (c *Cache) Jobs(jobs []Job, pages []mem.PFN) []Job {
	c.round++
	first := len(jobs)
	for _, p := range pages {
		j := Job{Page: p}
		if i := c.slotOf[p]; i != 0 {
			c.slots[i-1].used, j.old, j.known = c.round, c.slots[i-1].content, true
		}
		jobs = append(jobs, j)
	}
	for i := first; i < len(jobs); i++ {
		if !jobs[i].known {
			jobs[i].old = c.admit(jobs[i].Page)
		}
	}
	return jobs
}

// admit finds room for a page, or returns nil. It replaces the oldest of the next few slots.
func (c *Cache) admit(p mem.PFN) *page {
	const candidates = 4
	i := len(c.slots)
	if i < c.limit {
		c.slots = append(c.slots, slot{content: new(page)})
	} else {
		i = c.hand
		for range candidates {
			if c.slots[c.hand].used < c.slots[i].used {
				i = c.hand
			}
			c.hand = (c.hand + 1) % c.limit
		}
		old := c.slots[i]
		if old.used == c.round {
			return nil
		}
		if c.slotOf[old.page] == int32(i+1) {
			c.slotOf[old.page] = 0
		}
	}
	c.slots[i].page, c.slots[i].used, c.slotOf[p] = p, c.round, int32(i+1)
	return c.slots[i].content
}

// Forget drops the copies of pages that the receiver has changed by itself.
func (c *Cache) Forget(pages []mem.PFN) {
	for _, p := range pages {
		c.slotOf[p] = 0
	}
}
