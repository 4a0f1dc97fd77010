// SPDX-License-Identifier: Apache-2.0

// Package controller runs the work that a daemon repeats. Each controller has a goroutine of its own, so none can hold up
// another. It sleeps until one of its signals is raised, or until its period has passed.
package controller

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

// Controller is one row of a Table.
type Controller struct {
	Name  string
	Wakes []*Signal
	// Every is the longest sleep, for what changes with time alone.
	Every time.Duration
	// Vital says that the daemon does not count as working while a pass of this controller hangs.
	Vital bool
	// Pass does the work once. After an error it is tried again soon, and a failure that lasts is logged once.
	Pass func(context.Context) error

	began atomic.Pointer[time.Time] // of the pass that is under way
}

// Table is all controllers of a daemon.
type Table []*Controller

// Run gives each controller a first pass at once, and returns when ctx and all passes have ended.
func (t Table) Run(ctx context.Context, log *slog.Logger) {
	var wg sync.WaitGroup
	for _, c := range t {
		wg.Go(func() { c.run(ctx, log) })
	}
	wg.Wait()
}

// quietTime is how long a controller may fail before that is logged. Most failures are conflicts with another host's write.
const quietTime = 30 * time.Second

func (c *Controller) run(ctx context.Context, log *slog.Logger) {
	woken, stop := Listen(c.Wakes...)
	defer stop()
	var failing time.Time // since when the passes have failed
	logged := false
	for ctx.Err() == nil {
		c.began.Store(new(time.Now()))
		err := c.Pass(ctx)
		c.began.Store(nil)
		sleep := c.Every
		if err != nil {
			failing = cmp.Or(failing, time.Now())
		}
		switch {
		case err == nil:
			failing, logged = time.Time{}, false
		case time.Since(failing) < quietTime:
			sleep = min(sleep, time.Second)
		case !logged && ctx.Err() == nil:
			logged = true
			log.Warn("a controller keeps failing", "controller", c.Name, "err", err)
		}
		select {
		case <-ctx.Done():
		case <-woken:
		case <-Next(sleep):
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
