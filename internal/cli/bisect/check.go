// SPDX-License-Identifier: Apache-2.0

package bisect

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"syscall"
	"time"

	"tandem/internal/host/agent"
	"tandem/internal/host/isolated"
)

// Check is the user's command, and how it reaches a copy.
type Check struct {
	Command       string
	Port          uint16     // of the guest; 0 runs the command in the guest
	Address, From netip.Addr // optional: see isolated.Target
	Wait, Timeout time.Duration

	lastAddress netip.Addr // for a moment before which the guest was silent
}

const (
	skipStatus = 125 // as for git bisect run
	retryEvery = 200 * time.Millisecond
)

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

// await repeats an attempt for a guest that may be booting.
func (k *Check) await(c *isolated.Copy, attempt func() bool) {
	for began := time.Now(); !attempt() && time.Since(began) < k.Wait; time.Sleep(retryEvery) {
		if on, _ := c.Running(); !on {
			return
		}
	}
}

func (k *Check) inGuest(_ context.Context, c *isolated.Copy) (exit agent.Exit, err error) {
	k.await(c, func() bool { exit, err = c.Exec(k.Command); return !errors.Is(err, agent.ErrAbsent) })
	return exit, err
}

// here runs the command on this machine, even if the port stays closed: that may be the damage.
func (k *Check) here(ctx context.Context, c *isolated.Copy) (agent.Exit, error) {
	if k.lastAddress = cmp.Or(k.Address, c.Address, k.lastAddress); !k.lastAddress.IsValid() {
		return agent.Exit{}, errors.New("the guest's IPv4 address is not known: give it with --address")
	}
	target := isolated.Target{To: netip.AddrPortFrom(k.lastAddress, k.Port), From: k.From}
	k.await(c, func() bool {
		conn, err := c.Dial(target)
		if err == nil {
			_ = conn.Close()
		}
		return err == nil
	})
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
