// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"os"
	"os/exec"
	"time"

	"golang.org/x/sys/unix"

	"tandem/internal/base/tier"
	"tandem/test/result"
)

// limits bound one program. A test that uses up its CPU time has met an endless loop, and so it fails. One that only takes
// long proves nothing, because a busy host may have kept it waiting.
type limits struct {
	cpu, elapsed time.Duration
}

var generous = limits{cpu: 10 * time.Minute, elapsed: time.Hour}

var errUnfinished = errors.New("it did not end in time: try again on a less busy host, or give the test a deadline")

func (l limits) execute(dir, program string, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeoutCause(context.Background(), l.elapsed, errUnfinished)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir = dir
	// Clusters make much garbage. What a test finds with a planted bug is no result of the trial. In the short tier, a test has too few seeds.
	cmd.Env = append(os.Environ(), "GOGC=800", result.Variable+"=", tier.Variable+"=long")
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := cmd.Start(); err != nil {
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	seconds := uint64(l.cpu.Seconds())
	_ = unix.Prlimit(cmd.Process.Pid, unix.RLIMIT_CPU, &unix.Rlimit{Cur: seconds, Max: seconds}, nil) // a lower limit stays
	err := cmd.Wait()
	return out.Bytes(), cmp.Or(context.Cause(ctx), err)
}
