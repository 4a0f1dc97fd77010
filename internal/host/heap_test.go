// SPDX-License-Identifier: Apache-2.0

package host

import (
	"bufio"
	"fmt"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"
)

// What is allocated after LargeHeap lies in memory for which huge pages are asked.
func TestLargeHeap(t *testing.T) {
	if _, err := os.Stat("/sys/kernel/mm/transparent_hugepage"); err != nil {
		t.Skip(err)
	}
	LargeHeap()
	b := make([]byte, 16<<20)
	var at, from, to uintptr
	if _, err := fmt.Sscanf(fmt.Sprintf("%p", &b[len(b)/2]), "0x%x", &at); err != nil {
		t.Fatal(err)
	}
	f, err := os.Open("/proc/self/smaps")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for lines := bufio.NewScanner(f); lines.Scan(); {
		flags, ok := strings.CutPrefix(lines.Text(), "VmFlags:")
		switch {
		case strings.Contains(lines.Text(), "-p "):
			if _, err := fmt.Sscanf(lines.Text(), "%x-%x ", &from, &to); err != nil {
				t.Fatal(err)
			}
		case ok && from <= at && at < to:
			if !slices.Contains(strings.Fields(flags), "hg") {
				t.Errorf("the heap's flags are%s, want hg among them", flags)
			}
			return
		}
	}
	t.Errorf("%#x is in no mapping", at)
}

// After ReturnMemory the heap is lean, even if collections were frequent before.
func TestReturnMemoryMakesHeapLean(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(100))
	defer func() {
		growth.mu.Lock()
		defer growth.mu.Unlock()
		growth.percent = 0
		growth.restarts++
	}()
	growth.mu.Lock()
	growth.set(fastHeap)
	growth.follow()
	growth.mu.Unlock()
	ReturnMemory()
	if percent := debug.SetGCPercent(100); percent > int(leanHeap.percent) {
		t.Errorf("the heap may grow by %d %%, want at most %d %%", percent, leanHeap.percent)
	}
}

// The room for garbage does not grow with the TLBs of a guest that has many processes.
func TestHeadroom(t *testing.T) {
	for mib, want := range map[uint64][2]int{0: {50, 200}, 32: {50, 200}, 128: {12, 75}, 4096: {10, 10}} {
		if got := [2]int{leanHeap.percentOf(mib << 20), fastHeap.percentOf(mib << 20)}; got != want {
			t.Errorf("a heap of %d MiB may grow by %v %%, want %v", mib, got, want)
		}
	}
}

// A process that computes does not rest.
func TestRests(t *testing.T) {
	const moment = time.Millisecond
	for used, want := range map[time.Duration]bool{0: true, moment / 10: true, moment / 2: false, moment: false} {
		var sum time.Duration
		if got := restsBy(func() time.Duration { sum += used; return sum }, moment); got != want {
			t.Errorf("with %v of %v on a processor, it rests: %v", used, moment, got)
		}
	}
	if before := busy(); before <= 0 || busy() < before {
		t.Errorf("this process has used %v of processor time", before)
	}
}
