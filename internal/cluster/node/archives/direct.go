// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/rewind"
	"tandem/internal/services/archive"
)

// Direct reads an archive in a command's own process, without a cluster. Its methods have the same names as those of client.Client.
type Direct struct {
	*archive.Archive
	name string

	Warn     func(text string)
	Progress func(done, total uint64) // as in rewind.Job
}

// OpenDirect opens the archive of a request that has its key.
func OpenDirect(ctx context.Context, q client.ArchiveRequest) (*Direct, error) {
	r, _, err := recordFor(&registry.Snapshot{}, q)
	if err != nil {
		return nil, err
	}
	a, err := open(r, q.AsOf)
	if err != nil {
		return nil, err
	}
	name, err := a.Open(archive.RetryFor(ctx, answerTime))
	if err != nil {
		return nil, explainOpening(q, err)
	}
	return &Direct{Archive: a, name: strings.Trim(strconv.Quote(name), `"`)}, nil
}

// VMs lists the VMs of which the archive has a history.
func (d *Direct) VMs(ctx context.Context) ([]string, error) { return vmsOf(ctx, d.Archive) }

// Prune deletes old history of a VM. It keeps the VM's own periods too, unless they are to be overridden.
func (d *Direct) Prune(ctx context.Context, vm string, what archive.Pruning, override bool) (archive.Pruned, error) {
	if !override {
		what.Of = retentionOf
	}
	return d.Of(vm).Prune(ctx, what, time.Now())
}

func (d *Direct) source(vm string, in client.Moment) source {
	return source{History: d.Of(vm).On(in.Branch), vm: vm, archive: d.name, branch: in.Branch}
}

// TimelineIn lists what the archive has of a VM.
func (d *Direct) TimelineIn(ctx context.Context, vm string, in client.Moment, _ bool) (client.Timeline, error) {
	return d.source(vm, in).timeline(ctx, new(archive.Index), archive.Author{})
}

// VerifyArchive rehearses a restore, and returns when that is done. For the latest moment, it also checks that the objects of
// all other moments exist.
func (d *Direct) VerifyArchive(ctx context.Context, vm string, at client.Moment) (done client.ArchiveJob, err error) {
	err = d.replay(ctx, vm, at, time.Time{}, func(j *rewind.Job) error {
		result, err := j.Verify(ctx)
		done = client.ArchiveJob{VM: vm, Time: archive.TimeOf(j.Moment.Time), Phase: client.JobDone, Checks: result.Checks}
		if err == nil && j.Moment.Cut && at.Time.IsZero() {
			return archive.NewLoss(errors.New("a part of the newest log is missing"), j.Moment.Time)
		}
		if err == nil && !result.Off {
			done.Trial = d.try(ctx, d.source(vm, at), at, j)
		}
		if err != nil || !at.Time.IsZero() {
			return err
		}
		lacks, err := d.source(vm, at).review(ctx, retentionOf(j.Moment.Base).Keep, false, nil)
		if lacks != "" {
			done.Warnings = []string{lacks}
			d.Warn(lacks)
		}
		return err
	})
	return done, err
}

func onlyDisk(disk int) *int {
	if disk < 0 {
		return nil
	}
	return &disk
}

// ArchivedRecording returns a recording from a moment up to a time.
func (d *Direct) ArchivedRecording(ctx context.Context, vm string, from client.Moment, until time.Time) (body io.ReadCloser, err error) {
	if until.Before(from.Time) {
		return nil, errors.New("the stretch ends before it begins: exchange the times")
	}
	err = d.replay(ctx, vm, from, until, func(j *rewind.Job) (err error) {
		if _, err = j.Recording(ctx, archive.MillisOf(until)); err == nil {
			body, err = os.Open(j.OutputFile())
		}
		return err
	})
	return body, err
}

// replay calls use with a rewind.Job in a temporary directory.
func (d *Direct) replay(ctx context.Context, vm string, at client.Moment, until time.Time, use func(*rewind.Job) error) error {
	src := d.source(vm, at)
	m, err := src.findMoment(ctx, at, until)
	if err != nil {
		return err
	}
	for _, text := range src.warnings(m) {
		d.Warn(text)
	}
	return d.inTemporary(src, m, use)
}

func (d *Direct) inTemporary(src source, m archive.Moment, use func(*rewind.Job) error) error {
	dir, err := os.MkdirTemp("", "tandem-archive-")
	if err != nil {
		return fmt.Errorf("%w: set TMPDIR to a directory with free space", err)
	}
	defer os.RemoveAll(dir)
	j := &rewind.Job{History: src.History, Moment: m, Dir: dir, Progress: d.Progress, Run: runOwnReplay}
	err = use(j)
	if j.Dir != dir { // The caller has chosen another directory.
		return explain(err)
	}
	return explainDirect(err)
}

// explainDirect is explain for a replay in TMPDIR.
func explainDirect(err error) error {
	if errors.Is(err, syscall.ENOSPC) {
		return fmt.Errorf("%s is too small for the replay: set TMPDIR to a directory with more free space", os.TempDir())
	}
	return explain(err)
}

// runOwnReplay runs a replay without the environment, which has the credentials.
func runOwnReplay(ctx context.Context, cmd *exec.Cmd, t rewind.Task) (err error) {
	if cmd.Path, err = os.Executable(); err != nil {
		return err
	}
	cmd.Args, cmd.Env = []string{cmd.Path, "replica", "rewinder", "--task", t.JSON()}, []string{}
	if err := cmd.Start(); err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = cmd.Process.Kill() })()
	return cmd.Wait()
}
