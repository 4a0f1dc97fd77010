// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// All labs share one drive. While another test's guest flushes a new disk, the drive may stall for longer than etcd's deadline.
// That is no fault of tandem, but an etcd that is silent on a drive that works is one. So the tests watch the drive.

// longStall is how long a flush must take to explain a missed deadline.
const longStall = time.Second

// electionTime is how long etcd may stay silent after a stall.
const electionTime = 5 * time.Second

var (
	flushBegan, stallEnded atomic.Int64 // in Unix nanoseconds; flushBegan is 0 between two flushes

	watchDrive = sync.OnceFunc(func() {
		f, err := os.CreateTemp("", "tdm-stall-")
		if err != nil {
			return // then no stall excuses anything
		}
		_ = os.Remove(f.Name())
		go func() {
			for ; ; time.Sleep(longStall / 2) {
				began := time.Now()
				flushBegan.Store(began.UnixNano())
				if _, err := f.WriteAt([]byte{1}, 0); err == nil && f.Sync() == nil && time.Since(began) >= longStall {
					stallEnded.Store(time.Now().UnixNano())
				}
				flushBegan.Store(0)
			}
		}()
	})
)

// driveStalled reports whether the drive has stalled since a time, or is stalling now.
func driveStalled(since time.Time) bool {
	began := flushBegan.Load()
	return stallEnded.Load() >= since.UnixNano() || began != 0 && time.Since(time.Unix(0, began)) >= longStall
}
