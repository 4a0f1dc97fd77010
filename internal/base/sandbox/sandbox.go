// SPDX-License-Identifier: Apache-2.0

// Package sandbox parses hostile data in a child process, which package confine has left without files, sockets or rights.
//
// The child is this program again. Like the replay that serves an archive's files, it asks its parent for each range of a
// disk, and the parent does not trust what it says:
//
//	parent → child   the sizes of the disks, and the job's input
//	child → parent   a request to read or write a range, which the parent answers; any number of times
//	child → parent   a request for the disk -1, the text of the job's error, and its output
package sandbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync/atomic"
	"syscall"
	"time"
)

// childCommand is the first argument of a child. The second is the name of its job.
const childCommand = "sandboxed"

// Limits of a child.
const (
	maxTime  = 10 * time.Minute // of a Job
	maxRead  = 1 << 20          // bytes of one request
	maxJSON  = 32 << 20
	maxFiles = 2 << 30 // bytes of all files of an input or an output
)

var (
	children = map[string]func() error{programJob: becomeProgram}
	enter    func(Paths) error
	enabled  atomic.Bool
)

// Paths are the files and directories that a child keeps.
type Paths struct{ Read, Write, Execute []string }

// Inside says that this process is confined itself. It runs its jobs without a child from now on.
func Inside() { enabled.Store(false) }

// Init is the first call of main, which passes confine.Child. In a child it does the job, and exits. A program that
// does not call it, such as most tests, runs its jobs itself.
func Init(confine func(Paths) error) {
	enter = confine
	if len(os.Args) != 3 || os.Args[1] != childCommand || children[os.Args[2]] == nil {
		enabled.Store(true)
		return
	}
	if err := children[os.Args[2]](); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	syscall.Exit(0)
}

func child(ctx context.Context, job string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "/proc/self/exe", childCommand, job)
	cmd.Args[0], cmd.Env = os.Args[0], []string{}        // the environment may have credentials
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // without the terminal
	return cmd
}

// Job is a function that parses something. Its input and its output travel as JSON, and of its error only the text.
type Job[In, Out any] struct {
	name  string
	parse func(In, []*io.SectionReader) (Out, error)
}

// Define makes a Job. It must initialize a variable of a package, so that the child knows the job too.
func Define[In, Out any](name string, parse func(in In, disks []*io.SectionReader) (Out, error)) Job[In, Out] {
	j := Job[In, Out]{name, parse}
	children[name] = j.serve
	return j
}

// Run does the job in a child, unless this process is confined itself.
func (j Job[In, Out]) Run(ctx context.Context, in In, disks ...*io.SectionReader) (Out, error) {
	if !enabled.Load() {
		return j.parse(in, disks)
	}
	ctx, cancel := context.WithTimeout(ctx, maxTime)
	defer cancel()
	return j.inChild(ctx, in, disks, nil)
}

func (j Job[In, Out]) inChild(ctx context.Context, in In, disks []*io.SectionReader, targets []Target) (out Out, _ error) {
	cmd := child(ctx, j.name)
	to, noInput := cmd.StdinPipe()
	from, noOutput := cmd.StdoutPipe()
	if err := cmp.Or(noInput, noOutput, cmd.Start()); err != nil {
		return out, fmt.Errorf("start a sandbox: %w", err)
	}
	var sizes []int64
	for _, d := range disks {
		sizes = append(sizes, d.Size())
	}
	p, failure := &pipe{in: from, out: to}, ""
	p.send(&sizes, &in)
	p.serve(disks, targets)
	p.receive(&failure, &out)
	_ = cmd.Process.Kill() // it may have ended
	ended := cmd.Wait()
	switch {
	case p.err != nil:
		return *new(Out), cmp.Or(ctx.Err(), fmt.Errorf("the process that reads it in a sandbox has failed (%w; %v): check that the data is intact", p.err, ended))
	case failure != "":
		return out, errors.New(failure)
	}
	return out, nil
}

// serve is the child's side of Run.
func (j Job[In, Out]) serve() error {
	if uid, ok := PrivateID(); ok && os.Geteuid() == 0 { // a root that may not do this still loses its capabilities
		_ = errors.Join(syscall.Setgroups(nil), syscall.Setgid(int(uid)), syscall.Setuid(int(uid)))
	}
	if err := enter(Paths{}); err != nil {
		return err
	}
	var sizes []int64
	var in In
	p := &pipe{in: os.Stdin, out: os.Stdout}
	if p.receive(&sizes, &in); p.err != nil {
		return p.err
	}
	var disks []*io.SectionReader
	for i, size := range sizes {
		disks = append(disks, io.NewSectionReader(remoteDisk{p, int64(i)}, 0, size))
	}
	out, err := j.parse(in, disks)
	p.write(request{Disk: noDisk})
	p.send(new(textOf(err)), &out)
	return p.err
}

func textOf(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}
