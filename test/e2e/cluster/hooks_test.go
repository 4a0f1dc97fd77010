// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package cluster

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"tandem/client"
	"tandem/internal/base/testhook"
	"tandem/internal/base/tier"
	"tandem/internal/cluster/node/tasks"
	"tandem/test/lab"
)

// The shipped program does not know the variables of the test hooks, and stops at no breakpoint. The program with hooks does both.
func TestShippedProgramHasNoHooks(t *testing.T) {
	t.Parallel()
	t.Run("shipped", func(t *testing.T) { checkHooks(t, lab.Binary(t), false) })
	t.Run("hooked", func(t *testing.T) { checkHooks(t, tier.Input(t, lab.HookedVariable), true) })
}

func checkHooks(t *testing.T, program string, want bool) {
	code := lab.FileContent(t, program)
	for _, variable := range []string{testhook.NoSyncVariable, testhook.SharedCPUsVariable} {
		if got := bytes.Contains(code, []byte(variable)); got != want {
			t.Errorf("the program knows %s: %v, want %v", variable, got, want)
		}
	}

	c := lab.New(t, "a")
	c.Program = program
	c.FormCluster("a")
	c.Must(os.WriteFile(c.Path("firmware"), idleFirmware, 0o644))
	c.Ask("a", "create", "db", "--firmware", c.Path("firmware"), "--memory", "32M", "--start", "--disk", "replicated", "--disk-size", "1M")
	c.Until("db runs", lab.BootTime, func() bool { v := c.VM("a", "db"); return v.Primary != nil && v.Primary.State == "running" })
	breakpoints := c.Path("a", "run", tasks.BreakpointsDir, string(client.TaskSnapshot))
	c.Must(os.MkdirAll(breakpoints, 0o711))
	exit, stopped := make(chan int, 1), false
	go func() { _, _, code := c.Try("a", "snapshot", "create", "db"); exit <- code }()
	c.Until("the snapshot", lab.Patience, func() bool {
		for _, file := range lab.Must(filepath.Glob(filepath.Join(breakpoints, "*"))) {
			stopped = true
			c.Must(os.WriteFile(file, []byte("go"), 0o600))
		}
		return len(exit) > 0
	})
	if code := <-exit; code != 0 || stopped != want {
		t.Errorf("exit code %d; the task has stopped at a breakpoint: %v, want %v", code, stopped, want)
	}
}
