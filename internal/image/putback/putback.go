// SPDX-License-Identifier: Apache-2.0

// Package putback makes files of a running guest as they were at a moment of its archive.
//
//	the guest syncs ─► the archive has that moment ─► compare ─► write ─► the guest syncs ─► compare again
//	                   (it undoes the work)           (plan.go)  (write.go)
//
// Both sides of each comparison come from the archive. So the guest reads and hashes nothing, and cannot lie about the result, and
// nothing is overwritten that the archive lacks. The guest only runs helper.pl, which builds each file beside its place and renames it.
package putback

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/image/guestfiles"
)

// VM is what a Job needs of a VM.
type VM interface {
	// Run runs a command of the guest's shell as root. Its error says that the guest could not be reached.
	Run(ctx context.Context, command string, input []byte) (Exit, error)
	// Files opens a moment of the archive, and waits for one that is on its way there.
	Files(ctx context.Context, m client.Moment) (*guestfiles.Client, io.Closer, error)
}

// Exit is how a command has ended.
type Exit struct {
	Status int
	Output []byte
	Time   time.Time // by the clock of the archive's history
}

// Observer follows a Job.
type Observer interface {
	Show(ctx context.Context, phase, doing string)
	Progress(client.Progress)
	// Writing comes before anything is written, when the Report has its Undo.
	Writing(ctx context.Context) error
}

// GuestError is an error whose text comes from the guest, or names its files.
type GuestError struct{ error }

// Job puts one path back.
type Job struct {
	client.PutBackRequest
	VM       VM
	Observer Observer
	Report   client.PutBackReport

	top string // the Path once it is resolved
}

// Run does the Job. After an error it can be called again, and the Report then keeps what the first call had found.
func (j *Job) Run(ctx context.Context) error {
	j.Observer.Show(ctx, "compare", "comparing the files")
	past, conn, err := j.VM.Files(ctx, j.Moment)
	if err != nil {
		return err
	}
	defer conn.Close()
	j.Report.Time, j.Report.Warnings = past.Time, nil
	p, err := j.compare(ctx, past, j.warn)
	if err != nil {
		return err
	}
	if j.Report.Undo.IsZero() {
		j.describe(p)
	}
	if j.DryRun || p.differences() == 0 && len(p.leftovers) == 0 {
		return p.incomplete()
	}
	if j.Report.Undo.IsZero() {
		j.Report.Undo = p.time
	}
	if err := j.Observer.Writing(ctx); err != nil {
		return err
	}
	j.Observer.Show(ctx, "write", "writing the files")
	w := &writer{batch: newBatch(j.VM, j.warn), plan: p, progress: j.Observer.Progress}
	if err := w.write(ctx); err != nil {
		return err
	}
	j.Observer.Show(ctx, "check", "checking the result")
	return j.check(ctx, past, w.failed)
}

// settleTime is more than the resolution of an archive, so a moment that is so much later has all that the guest had done.
const settleTime = 300 * time.Millisecond

// compare finds out how the guest's files differ from the past now.
func (j *Job) compare(ctx context.Context, past *guestfiles.Client, warn func(string)) (*plan, error) {
	var failure error
	b := newBatch(j.VM, func(text string) { failure = GuestError{errors.New(text)} })
	b.add(orderSync, "/")
	if err := b.send(ctx); err != nil {
		return nil, err
	}
	time.Sleep(settleTime)
	present, conn, err := j.VM.Files(ctx, client.Moment{Time: b.sent.Add(settleTime)})
	if err != nil {
		return nil, fmt.Errorf("read the guest's present files from its archive: %w", err)
	}
	defer conn.Close()
	if j.top == "" {
		j.top, err = resolve(past, present, string(j.Path), j.RemoveAdded)
	}
	p := &plan{past: past, time: present.Time, top: j.top, removes: j.RemoveAdded, Report: guestfiles.Report{Warn: warn}, anchors: map[guestfiles.ID]anchor{}}
	if err == nil {
		err = p.make(present)
	}
	if errors.As(err, new(*guestfiles.Refusal)) {
		return nil, GuestError{err}
	} else if err != nil {
		return nil, err
	}
	b.add(orderExpect, p.existing.Path, seenAs(&p.existing.File)) // a mount that the archive does not know would hide all differences
	if err := b.send(ctx); err != nil {
		return nil, err
	}
	return p, failure
}

func (j *Job) check(ctx context.Context, past *guestfiles.Client, explained map[string]bool) error {
	p, err := j.compare(ctx, past, func(string) {}) // the first comparison has given the warnings
	if err != nil {
		return err
	}
	for _, s := range p.steps {
		if s.Action != client.PutBackKeep && !explained[s.path()] {
			j.warn(fmt.Sprintf("%s: it differs again (%s), so a program may be writing to it", s.Path, strings.Join(s.Why, ", ")))
		}
	}
	if left := p.differences(); left > 0 {
		return fmt.Errorf("the result differs from the moment in %d of its paths: remove the causes that the warnings name, and try again", left)
	}
	return p.incomplete()
}

func (j *Job) describe(p *plan) {
	const maxListed = 4 << 20
	r := &j.Report
	r.Restore, r.Added, r.Bytes, r.Paths = len(p.steps)-p.added, p.added, p.bytes, nil
	for i, listed := 0, 0; i < min(len(p.steps), client.MaxPutBackList) && listed < maxListed; i++ {
		r.Paths, listed = append(r.Paths, p.steps[i].PutBackPath), listed+len(p.steps[i].Path)
	}
}

func (j *Job) warn(text string) {
	if len(j.Report.Warnings) < client.MaxPutBackList {
		j.Report.Warnings = append(j.Report.Warnings, fmt.Sprintf("%.1000s", text))
	}
}
