// SPDX-License-Identifier: Apache-2.0

package child

import (
	"context"
	"os/exec"
	"syscall"
	"time"
)

// Command is exec.CommandContext for an operator's program. When ctx ends, the program is killed with all that it has started.
func Command(ctx context.Context, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.SysProcAttr, cmd.WaitDelay = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}, time.Second
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	return cmd
}

// maxTail is how many bytes a Tail keeps.
const maxTail = 16 << 10

// Tail keeps the end of what is written to it.
type Tail []byte

// Write implements io.Writer.
func (t *Tail) Write(b []byte) (int, error) {
	*t = append(*t, b...)
	*t = (*t)[max(0, len(*t)-maxTail):]
	return len(b), nil
}
