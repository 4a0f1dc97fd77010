// SPDX-License-Identifier: Apache-2.0

// Package putback makes files of a running guest as they were at a moment of its archive.
//
//	the guest syncs ─► the archive has that moment ─► compare ─► write ─► the guest syncs ─► compare again
//	                   (it undoes the work)           (plan.go)  (write.go)
//
// Both sides of each comparison come from the archive. So the guest reads and hashes nothing, and cannot lie about the result, and
// nothing is overwritten that the moment of the undo lacks, also when the work is resumed later.
// The guest only runs helper.pl, which builds each file beside its place and renames it.
//
// # Why does put-back compare two moments of the archive, and not the guest's files?
//
// Hashing a large share inside the guest would slow its service for hours, and a guest that was attacked can lie. The
// archive's inodes show which files are untouched. Reading the present from the archive also proves, before the first
// write, that the moment for undoing exists. The price is up to three replays.
//
// # Why does a resumed put-back leave newer files alone?
//
// One moment must undo the whole task, and that moment lacks what users have saved since. So the task replaces only
// what is unchanged since then. Repeating the command takes back the rest, with an undo of its own.
//
// # Why is the guest's part of put-back written in Perl?
//
// perl-base is essential in Debian, and can make any system call, so the guest needs no further package and we ship no
// program for each architecture. tar overwrites in place, so a full disk leaves half a file. A shell script can't keep
// a share's users from redirecting root's writes with symbolic links.
package putback

import (
	"cmp"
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

// Obstacle is an error that another run of the same Job would meet again. Its text names no file.
type Obstacle struct{ error }

// Job puts one path back.
type Job struct {
	client.PutBackRequest
	VM       VM
	Observer Observer
	Report   client.PutBackReport

	route route // of the Path, once that is resolved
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
	p, err := j.prepare(ctx, past)
	if err != nil {
		return err
	}
	if j.DryRun || p.differences() == 0 && len(p.leftovers)+len(p.spared) == 0 {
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
	w.force = j.Force
	for _, name := range p.spared {
		w.fail(name, "it was saved after the work had begun, so it stays as it is")
	}
	if err := w.write(ctx); err != nil {
		return err
	}
	j.Observer.Show(ctx, "check", "checking the result")
	return j.check(ctx, past, w.failed, len(p.spared))
}

// prepare makes the plan for the first run, or for the rest of one that has begun to write.
func (j *Job) prepare(ctx context.Context, past *guestfiles.Client) (*plan, error) {
	if j.Report.Undo.IsZero() {
		j.route = route{}
		p, err := j.compare(ctx, past, nil, j.warn)
		if err != nil {
			return nil, err
		}
		j.describe(p)
		return p, j.findWriters(ctx, p)
	}
	undo, conn, err := j.VM.Files(ctx, client.Moment{Time: j.Report.Undo})
	if err != nil {
		return nil, fmt.Errorf("read the moment before the first write: %w", err)
	}
	defer conn.Close()
	return j.compare(ctx, past, undo, j.warn)
}

// findWriters refuses the whole plan if it would take a file from a program that writes to it. Leaving out only that file would
// mix two ages of a database.
func (j *Job) findWriters(ctx context.Context, p *plan) error {
	b := newBatch(j.VM, j.warn)
	for _, s := range p.steps {
		if s.regular && !s.inPlace && s.Action != client.PutBackKeep {
			b.add(orderUnused, s.path())
		}
		if err := b.sendIfFull(ctx); err != nil {
			return err
		}
	}
	if err := b.send(ctx); err != nil || len(b.failed) == 0 || j.Force || j.DryRun {
		return err
	}
	return Obstacle{fmt.Errorf("nothing was changed, because programs have %d of the files open for writing: "+
		"stop those programs, or add --force to lose what they write from now on", len(b.failed))}
}

// settleTime is more than the resolution of an archive, so a moment that is so much later has all that the guest had done.
const settleTime = 300 * time.Millisecond

// compare finds out how the guest's files differ from the past now. undo is nil unless the plan resumes earlier work.
func (j *Job) compare(ctx context.Context, past, undo *guestfiles.Client, warn func(string)) (*plan, error) {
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
	if j.route.top == "" {
		j.route, err = resolve(past, cmp.Or(undo, present), string(j.Path), j.RemoveAdded)
		j.Report.Path = client.GuestName(j.route.top)
	}
	p := &plan{past: past, time: present.Time, top: j.route.top, removes: j.RemoveAdded, Report: guestfiles.Report{Warn: warn}, anchors: map[guestfiles.ID]anchor{}}
	if err = cmp.Or(err, j.route.check(past, present)); err == nil {
		err = p.make(present)
	}
	if err == nil && undo != nil {
		err = p.spare(undo, present)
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

func (j *Job) check(ctx context.Context, past *guestfiles.Client, explained map[string]bool, spared int) error {
	p, err := j.compare(ctx, past, nil, func(string) {}) // the first comparison has given the warnings
	if err != nil {
		return err
	}
	for _, s := range p.steps {
		if s.Action != client.PutBackKeep && !explained[s.path()] {
			j.warn(fmt.Sprintf("%s: it differs again (%s), so a program may be writing to it", s.Path, strings.Join(s.Why, ", ")))
		}
	}
	switch left := p.differences(); {
	case left > 0 && spared > 0:
		return Obstacle{fmt.Errorf("the result differs from the moment in %d of its paths, because what was saved during an interruption was kept: "+
			"--dry-run lists them, and repeating the command takes them back too", left)}
	case left > 0:
		return Obstacle{fmt.Errorf("the result differs from the moment in %d of its paths: remove the causes that the warnings name, and try again", left)}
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
