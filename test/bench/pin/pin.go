// SPDX-License-Identifier: Apache-2.0

// Package pin keeps the programs of a benchmark to one processor each.
package pin

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"strconv"

	"golang.org/x/sys/unix"
)

// OnCPU lets start begin programs that keep to one processor of this host, as if they had
// a host of their own. Processors are counted from 0, and around.
func OnCPU(n int, start func() error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	all, one, err := processor(n)
	if err != nil {
		return err
	}
	if err := unix.SchedSetaffinity(0, &one); err != nil {
		return fmt.Errorf("pin to one CPU: %w", err)
	}
	defer func() { _ = unix.SchedSetaffinity(0, &all) }() // the thread has had these processors before
	return start()
}

// Move has a process keep to another processor from now on.
func Move(pid, n int) error {
	_, one, err := processor(n)
	if err != nil {
		return err
	}
	threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	if err != nil {
		return fmt.Errorf("move a process to another CPU: %w", err)
	}
	for _, t := range threads {
		id, _ := strconv.Atoi(t.Name())
		if err := unix.SchedSetaffinity(id, &one); err != nil && !errors.Is(err, unix.ESRCH) {
			return fmt.Errorf("move a process to another CPU: %w", err)
		}
	}
	return nil
}

// processor returns all that this thread may use, and one of them.
func processor(n int) (all, one unix.CPUSet, err error) {
	if err := unix.SchedGetaffinity(0, &all); err != nil {
		return all, one, fmt.Errorf("list the available CPUs: %w", err)
	}
	for n, cpu := n%all.Count(), 0; one.Count() == 0; cpu++ {
		if !all.IsSet(cpu) {
			continue
		}
		if n == 0 {
			one.Set(cpu)
		}
		n--
	}
	return all, one, nil
}
