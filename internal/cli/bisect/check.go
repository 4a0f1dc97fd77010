// SPDX-License-Identifier: Apache-2.0

package bisect

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"syscall"
	"time"

	"tandem/internal/host/agent"
	"tandem/internal/host/isolated"
)

// Check is the user's command, and how it reaches a copy.
type Check struct {
	Reach
	Command string
	Port    uint16 // of the guest; 0 runs the command in the guest
	Timeout time.Duration
}

const skipStatus = 125 // as for git bisect run

// Run checks a copy, and ends it.
func (k *Check) Run(ctx context.Context, c *isolated.Copy) (_ Verdict, detail string, _ error) {
	defer c.End()
	ctx, cancel := context.WithTimeout(ctx, k.Wait+k.Timeout)
	defer cancel()
	defer context.AfterFunc(ctx, c.End)()
	run := k.here
	if k.Port == 0 {
		run = k.inGuest
	}
	exit, err := run(ctx, c)
	on, broken := c.Running()
	output := bytes.Join(bytes.Fields(exit.Output), []byte(" "))
	if detail = fmt.Sprintf("exit status %d", exit.Status); len(output) > 0 {
		detail += fmt.Sprintf(", %q", output[max(len(output)-200, 0):])
	}
	switch {
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return Skipped, "the check has not ended within --timeout", nil
	case broken != nil:
		return "", "", broken
	case !on:
		return Skipped, "the guest is off", nil
	case errors.Is(err, agent.ErrAbsent):
		return Skipped, err.Error() + ", and there is no --port", nil
	case err != nil:
		return "", "", err
	case exit.Status == 0:
		return Good, "", nil
	case exit.Status == skipStatus:
		return Skipped, detail, nil
	case exit.Status < 0 || exit.Status > skipStatus:
		return "", "", fmt.Errorf("the check could not run (%s): correct --check", detail)
	}
	return Bad, detail, nil
}

func (k *Check) inGuest(_ context.Context, c *isolated.Copy) (agent.Exit, error) {
	return k.Exec(c, k.Command)
}

// here runs the command on this machine, even if the port stays closed: that may be the damage.
func (k *Check) here(ctx context.Context, c *isolated.Copy) (agent.Exit, error) {
	target, err := k.Target(c, k.Port)
	if err != nil {
		return agent.Exit{}, err
	}
	k.AwaitPort(c, target)
	l, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		return agent.Exit{}, err
	}
	defer l.Close()
	go c.Forward(l, target)
	host, port, _ := net.SplitHostPort(l.Addr().String())
	var output tail
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", k.Command)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), "HOST="+host, "PORT="+port), &output, &output
	cmd.SysProcAttr, cmd.WaitDelay = &syscall.SysProcAttr{Setsid: true}, time.Second
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	if err := cmd.Run(); cmd.ProcessState == nil {
		return agent.Exit{}, err
	}
	return agent.Exit{Status: cmd.ProcessState.ExitCode(), Output: output}, nil
}

// tail keeps the end of what is written to it.
type tail []byte

func (t *tail) Write(b []byte) (int, error) {
	const most = 4 << 10
	all := append(*t, b...)
	*t = all[max(len(all)-most, 0):]
	return len(b), nil
}
