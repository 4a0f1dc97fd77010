// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"
)

// Console joins a VM's console from a host.
func (l *Lab) Console(host, vm string) *Console {
	l.T.Helper()
	return Start(l.T, "console", vm, "--run", l.Path(host, "run"))
}

// Console is a VM whose console the test reads and types at.
type Console struct {
	T     *testing.T
	Cmd   *exec.Cmd
	In    io.WriteCloser
	Lines chan string
	Seen  strings.Builder
}

func Start(t *testing.T, args ...string) *Console {
	t.Helper()
	return StartCommand(t, exec.Command(Binary(t), args...))
}

// StartCommand reads the standard output of any command as a console.
func StartCommand(t *testing.T, cmd *exec.Cmd) *Console {
	t.Helper()
	c := &Console{T: t, Cmd: cmd, Lines: make(chan string, 10_000)}
	var err error
	if c.In, err = c.Cmd.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	out, err := c.Cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	c.Cmd.Stderr = os.Stderr
	if err := c.Cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Cmd.Process.Kill() })
	go func() {
		for in := bufio.NewScanner(out); in.Scan(); {
			c.Lines <- in.Text()
		}
		close(c.Lines)
	}()
	return c
}

const Ready = "tandem: guest ready"

// HasReseededOnce checks that Linux has seen one new VM generation ID.
func (c *Console) HasReseededOnce() {
	c.T.Helper()
	c.Ask("for i in $(seq 30); do busybox dmesg | grep -q 'machine fork' && break; sleep 1; done; echo forks=$(busybox dmesg | grep -c 'machine fork').", "forks=1.")
}

// Succeeds runs a line in the guest's shell once.
func (c *Console) Succeeds(line string) {
	c.T.Helper()
	c.TypeLine(line + `; echo "status"=$?`)
	if status := c.Expect("status="); !strings.Contains(status, "status=0") {
		c.T.Fatalf("%s: %s\n%s", line, status, c.Tail())
	}
}

func (c *Console) TypeLine(s string) { fmt.Fprintln(c.In, s) }

// Expect reads up to a line that contains text.
func (c *Console) Expect(text string) string {
	c.T.Helper()
	line, ok := c.Await(text, Patience)
	if !ok {
		c.T.Fatalf("the VM never printed %q:\n%s", text, c.Tail())
	}
	return line
}

// Await is expect for what may not come in time.
func (c *Console) Await(text string, within time.Duration) (line string, ok bool) {
	c.T.Helper()
	limit := time.After(within)
	for {
		select {
		case line, ok := <-c.Lines:
			if !ok {
				c.T.Fatalf("the VM ended before it printed %q:\n%s", text, c.Tail())
			}
			c.Seen.WriteString(line + "\n")
			if strings.Contains(line, text) {
				return line, true
			}
		case <-limit:
			return "", false
		}
	}
}

// Ask types a line until it is answered: what is typed before the guest's shell
// has opened its console may be lost, as on any terminal.
func (c *Console) Ask(line, answer string) {
	c.T.Helper()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	go func() {
		for ctx.Err() == nil {
			c.TypeLine(line)
			select {
			case <-ctx.Done():
			case <-time.After(5 * time.Second):
			}
		}
	}()
	c.Expect(answer)
}

// PowerOff ends the guest from its shell and returns the exit code.
func (c *Console) PowerOff() int {
	c.T.Helper()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	go func() {
		for ctx.Err() == nil {
			c.TypeLine("poweroff -f")
			select {
			case <-ctx.Done():
			case <-time.After(5 * time.Second):
			}
		}
	}()
	return c.Wait()
}

func (c *Console) Tail() string {
	s := c.Seen.String()
	return s[max(0, len(s)-4000):]
}

// Wait returns the exit code.
func (c *Console) Wait() int {
	c.T.Helper()
	for range c.Lines {
	}
	_ = c.Cmd.Wait()
	return c.Cmd.ProcessState.ExitCode()
}
