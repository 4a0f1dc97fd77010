// SPDX-License-Identifier: Apache-2.0

package cpu

import "testing"

// A code cache is emptied when a guest has settled, and not again before it has done as much that is new.
func TestFlushPolicy(t *testing.T) {
	const booted, working, trickle = 400_000, 240_000, 10_000
	r := flushPolicy{threshold: minFlushInsts}
	steps, insts, times := uint64(0), uint64(0), 0
	second := func(translated uint64) {
		steps, insts = steps+flushCheckSteps, insts+translated
		if r.noteSteadiness(insts); r.due(steps, insts) {
			times++
			r.begin(insts)
		}
	}
	second(booted)
	for range 3 { // one of the boot's programs computes
		second(trickle)
	}
	if times != 0 {
		t.Fatal("emptied while the guest boots")
	}
	second(trickle)
	if times != 1 {
		t.Fatal("not emptied when the guest has settled")
	}
	second(working) // once more
	seconds := 0
	for ; times == 1 && seconds < 100; seconds++ {
		second(trickle)
	}
	if least := (working + minFlushInsts) / trickle; seconds < least || seconds == 100 {
		t.Errorf("emptied again after %d seconds, not after %d or a little more", seconds, least)
	}
	for range 100 {
		second(working)
	}
	if times != 2 {
		t.Errorf("emptied %d times more while a guest always does something new", times-2)
	}
}

// The code of a periodic job is translated again after each flush. That must not cause the next flush for ever.
func TestFlushesOfPeriodicJobBecomeRare(t *testing.T) {
	const hot, job, period, checks = 100_000, 300_000, 10, 20_000
	r := flushPolicy{threshold: minFlushInsts}
	insts, missing, jobIsCached := uint64(0), uint64(hot), false
	var flushes []uint64
	for check := uint64(1); check <= checks; check++ {
		if insts, missing = insts+missing, 0; check%period == 0 && !jobIsCached {
			insts, jobIsCached = insts+job, true
		}
		if r.noteSteadiness(insts); r.due(check*flushCheckSteps, insts) {
			r.begin(insts)
			flushes, missing, jobIsCached = append(flushes, check), hot, false
		}
	}
	const longest = maxFlushPause / flushCheckSteps
	if n := len(flushes); n < 2 || n > 8+checks/longest || flushes[n-1]-flushes[n-2] > longest+period {
		t.Errorf("%d flushes in %d checks, the first at %v", n, checks, flushes[:min(n, 20)])
	}
}

// A guest that brings new code now and then settles between those moments.
func TestSettlesBetweenNewCode(t *testing.T) {
	var r flushPolicy
	for _, translated := range []uint64{0, 0, 0, calmInsts, 0, 0, 0} {
		r.noteSteadiness(translated)
	}
	if !r.isCalm() {
		t.Error("it has not settled")
	}
	if r.noteSteadiness(calmInsts); r.isCalm() {
		t.Error("it is calm while it brings new code")
	}
}
