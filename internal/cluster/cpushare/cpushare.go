// SPDX-License-Identifier: Apache-2.0

// Package cpushare finds out whether a thread gets the CPU time that it needs.
//
// Linux does not count every way of waiting: a thread that its cgroup throttles, that is stopped, or whose
// memory is swapped out is on no run queue. So the thread is sampled instead. Whenever it is not asleep it wants
// to run, and its CPU time says how much of that time it got.
package cpushare

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"time"
)

// Interval returns the time until the next sample. It is random, so that the samples can't fall into step with
// whatever wakes the thread. It is longer while all threads are idle, but still so short that no single sample can make a thread Short.
func Interval(idle bool) time.Duration {
	if idle {
		return 300*time.Millisecond + rand.N(200*time.Millisecond)
	}
	return rand.N(200 * time.Millisecond)
}

// Sample is the state of a thread at one moment.
type Sample struct {
	Time  time.Time
	Awake bool
	Used  time.Duration // CPU time since it started
}

// clockTick is the unit of times in /proc, on every architecture that we support.
const clockTick = 10 * time.Millisecond

// Read samples the main thread of a process.
func Read(pid int) (Sample, error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/stat", pid))
	if err != nil {
		return Sample{}, err
	}
	var state string
	var skip, user, system int64
	afterName := b[bytes.LastIndexByte(b, ')')+1:]
	_, err = fmt.Sscan(string(afterName), &state, &skip, &skip, &skip, &skip, &skip, &skip, &skip, &skip, &skip, &skip, &user, &system)
	return Sample{time.Now(), state != "S", time.Duration(user+system) * clockTick}, err
}
