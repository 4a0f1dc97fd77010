// SPDX-License-Identifier: Apache-2.0

package pin

import (
	"errors"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"tandem/internal/base/child"
)

// A program that is started on one processor stays there until it is moved, and who started it
// is free again.
func TestOnCPU(t *testing.T) {
	var p *child.Process
	err := OnCPU(1, func() (err error) {
		p, err = child.Start("sleep", filepath.Join(t.TempDir(), "log"), "sleep", "60")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Kill()
	var before, after, all unix.CPUSet
	err = errors.Join(unix.SchedGetaffinity(p.PID(), &before), Move(p.PID(), 0), unix.SchedGetaffinity(p.PID(), &after), unix.SchedGetaffinity(0, &all))
	if err != nil {
		t.Fatal(err)
	}
	if before.Count() != 1 || after.Count() != 1 || before == after != (all.Count() == 1) {
		t.Errorf("of %d processors the program had %d, and %d after it was moved; the same: %v", all.Count(), before.Count(), after.Count(), before == after)
	}
}
