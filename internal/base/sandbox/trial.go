// SPDX-License-Identifier: Apache-2.0

package sandbox

import (
	"bytes"
	"cmp"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"time"
)

// Limits of the trials of one input.
const (
	trialCPU    = 3 * time.Second // of all trials together
	trialMemory = 512 << 20       // bytes of each trial
)

// ErrTooMuch says that a Trial has reached a limit.
var ErrTooMuch = fmt.Errorf("takes more than %v of CPU time or %d MiB of memory", trialCPU, trialMemory>>20)

// Trial measures a library's work on an input, if the library has no limits and can't be interrupted. A child does the work within
// limits, and drops the result. If that succeeds, the caller can afford the same work. The child is not confined.
type Trial[In any] struct {
	name string
	work func(In)
}

// Spent is the CPU time that the trials of one input have taken so far.
type Spent time.Duration

// DefineTrial makes a Trial. Like Define, it must initialize a variable of a package.
func DefineTrial[In any](name string, work func(In)) Trial[In] {
	t := Trial[In]{name, work}
	children[name] = t.serve
	return t
}

// Run tries the work, and adds its CPU time to spent. A program that starts no children makes no trials.
func (t Trial[In]) Run(ctx context.Context, spent *Spent, in In) error {
	if !enabled.Load() {
		return nil
	}
	var input bytes.Buffer
	encoder := gob.NewEncoder(&input)
	if err := cmp.Or(encoder.Encode(spent), encoder.Encode(in)); err != nil {
		return err
	}
	cmd := child(ctx, t.name)
	cmd.Stdin = &input
	output, err := cmd.Output()
	_, failed := errors.AsType[*exec.ExitError](err)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case failed: // Go's runtime has no exit status of its own for a lack of memory
		return ErrTooMuch
	case err != nil:
		return fmt.Errorf("start a child process: %w", err)
	}
	return gob.NewDecoder(bytes.NewReader(output)).Decode(spent)
}

// serve is the child's side of Run.
func (t Trial[In]) serve() error {
	var spent Spent
	var in In
	decoder := gob.NewDecoder(os.Stdin)
	if err := cmp.Or(decoder.Decode(&spent), decoder.Decode(&in)); err != nil {
		return errors.New("only tandem itself starts this command")
	}
	limitMemory()
	start, done := cpuTime()-time.Duration(spent), make(chan struct{})
	go func() {
		defer close(done)
		defer func() { _ = recover() }() // the caller will meet the same panic
		t.work(in)
	}()
	for tick := time.Tick(20 * time.Millisecond); cpuTime()-start < trialCPU; {
		select {
		case <-done:
			return gob.NewEncoder(os.Stdout).Encode(Spent(cpuTime() - start))
		case <-tick:
		}
	}
	return ErrTooMuch
}

// limitMemory lets this process grow by trialMemory, unless it has a lower limit already.
func limitMemory() {
	var pages, skip uint64
	sizes, _ := os.ReadFile("/proc/self/statm") // without it, the limit includes what the process has now
	_, _ = fmt.Sscan(string(sizes), &skip, &skip, &skip, &skip, &skip, &pages)
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_DATA, &limit) == nil {
		limit.Cur = min(limit.Cur, pages*uint64(os.Getpagesize())+trialMemory)
		_ = syscall.Setrlimit(syscall.RLIMIT_DATA, &limit) // lowering a limit is always allowed
	}
}

func cpuTime() time.Duration {
	var used syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &used) // it can't fail with these arguments
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}
