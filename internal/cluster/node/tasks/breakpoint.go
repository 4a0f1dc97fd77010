// SPDX-License-Identifier: Apache-2.0

package tasks

import (
	"context"
	"os"
	"path/filepath"

	"tandem/internal/base/testhook"
)

// BreakpointsDir is a directory that a test makes in a daemon's runtime directory, to stop its tasks around each phase.
// A task creates the file KIND/ID.POINT in it if the directory KIND exists, and waits while that file is empty.
const BreakpointsDir = "breakpoints"

func (r *Run) breakpoint(ctx context.Context, point string) {
	if !testhook.Breakpoints {
		return
	}
	f, err := os.OpenFile(filepath.Join(r.runner.local.Run, BreakpointsDir, string(r.Task().Kind), r.ID+"."+point), os.O_CREATE, 0o600)
	if err != nil {
		return
	}
	defer f.Close()
	_ = Poll(ctx, func() (bool, error) { // the caller notices the end of ctx
		info, err := f.Stat()
		return err == nil && info.Size() > 0, err
	})
}
