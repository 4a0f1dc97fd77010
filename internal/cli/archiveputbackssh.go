// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"time"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/image/guestfiles"
	"tandem/internal/image/putback"
)

// sshPutBack is the VM and the Observer of a putback.Job that runs in this process, because only the user has the keys for ssh.
type sshPutBack struct {
	c           *cobra.Command
	a           *asks
	vm          string
	destination string
	dir         string // for the socket through which all commands share one login
	job         *putback.Job
	lines       percentLines
}

func putBackOverSSH(c *cobra.Command, a *asks, vm, destination string, q client.PutBackRequest) (r client.PutBackReport, err error) {
	s := &sshPutBack{c: c, a: a, vm: vm, destination: destination, lines: percentLines{w: c.ErrOrStderr()}}
	if s.dir, err = os.MkdirTemp("", "tandem"); err != nil {
		return r, err
	}
	defer os.RemoveAll(s.dir)
	defer func() { _ = s.ssh(context.Background(), "-O", "exit", "--", destination).Run() }() // there may be no login
	s.job = &putback.Job{PutBackRequest: q, VM: s, Observer: s}
	if err = s.job.Run(c.Context()); err != nil && c.Context().Err() != nil {
		err = errors.New("interrupted, and each file is either put back or unchanged")
	}
	return s.job.Report, err
}

func (s *sshPutBack) ssh(ctx context.Context, arguments ...string) *exec.Cmd {
	options := []string{"-T", "-o", "ControlMaster=auto", "-o", "ControlPersist=10m", "-S", s.dir + "/ssh"}
	return exec.CommandContext(ctx, "ssh", append(options, arguments...)...)
}

func (s *sshPutBack) Run(ctx context.Context, command string, input []byte) (putback.Exit, error) {
	const maxOutput, sshFailed = 1 << 20, 255
	cmd := s.ssh(ctx, "--", s.destination, "exec 2>&1; "+command)
	cmd.Stdin, cmd.Stderr, cmd.WaitDelay = bytes.NewReader(input), s.c.ErrOrStderr(), time.Second
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return putback.Exit{}, fmt.Errorf("%w: install the package openssh-client", err)
	}
	output, _ := io.ReadAll(io.LimitReader(out, maxOutput)) // the Job notices if it is incomplete
	_, _ = out.Close(), cmd.Wait()                          // the status says more
	if status := cmd.ProcessState.ExitCode(); status != sshFailed || len(output) > 0 {
		return putback.Exit{Status: status, Output: output, Time: time.Now()}, nil
	}
	return putback.Exit{}, fmt.Errorf("ssh has failed: check that 'ssh %s' logs in to the guest as root", s.destination)
}

func (s *sshPutBack) Files(_ context.Context, m client.Moment) (*guestfiles.Client, io.Closer, error) {
	files, err := (&fileFlags{disk: -1}).open(s.c, s.a, s.vm, m)
	return files.Client, files.conn, err
}

func (s *sshPutBack) Show(_ context.Context, _, doing string) { fmt.Fprintln(s.c.ErrOrStderr(), doing) }

func (s *sshPutBack) Progress(p client.Progress) { s.lines.report("writing the files", p) }

func (s *sshPutBack) Writing(context.Context) error {
	fmt.Fprintln(s.c.ErrOrStderr(), "the moment before the first write is", exactTime(s.job.Report.Undo))
	return nil
}
