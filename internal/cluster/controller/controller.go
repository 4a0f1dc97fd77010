// SPDX-License-Identifier: Apache-2.0

// Package controller runs the work that a daemon repeats. Each controller has a goroutine of its own, so none can hold up
// another. It sleeps until one of its signals is raised, or until its period has passed.
package controller

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// Controller is one row of a Table.
type Controller struct {
	Name  string
	Wakes []*Signal
	// Every is the longest sleep, for what changes with time alone and for trying again.
	Every time.Duration
	// Vital says that the daemon does not count as working while a pass of this controller hangs.
	Vital bool
	Pass  func(context.Context)

	began atomic.Pointer[time.Time] // of the pass that is under way
}

// Table is all controllers of a daemon.
type Table []*Controller

// Run gives each controller a first pass at once, and returns when ctx and all passes have ended.
func (t Table) Run(ctx context.Context) {
	var wg sync.WaitGroup
	for _, c := range t {
		wg.Go(func() { c.run(ctx) })
	}
	wg.Wait()
}

func (c *Controller) run(ctx context.Context) {
	woken, stop := Listen(c.Wakes...)
	defer stop()
	for ctx.Err() == nil {
		c.began.Store(new(time.Now()))
		c.Pass(ctx)
		c.began.Store(nil)
		select {
		case <-ctx.Done():
		case <-woken:
		case <-Next(c.Every):
		}
	}
}

// Hanging names a vital controller whose pass has taken longer than a limit. It is empty if there is none.
func (t Table) Hanging(limit time.Duration) string {
	for _, c := range t {
		if began := c.began.Load(); c.Vital && began != nil && time.Since(*began) > limit {
			return c.Name
		}
	}
	return ""
}

// Next waits for the next multiple of a period. Waking up costs an idle daemon more than its work does, so all
// controllers wake up together.
func Next(period time.Duration) <-chan time.Time {
	return time.After(time.Until(time.Now().Truncate(period).Add(period)))
}
