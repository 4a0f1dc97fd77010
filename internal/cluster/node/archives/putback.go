// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/image/guestfiles"
	"tandem/internal/image/putback"
	"tandem/internal/services/archive"
)

// A task that loses its guest, as in a failover, waits up to agentTime for the agent. It then compares the files again, up to
// maxPutBackRuns times.
const (
	agentTime      = 2 * time.Minute
	maxPutBackRuns = 5
	baseTime       = time.Hour // for the first base after a boot, which reads whole disks
)

var errNoAgent = errors.New("the guest can't be reached through its agent")

// puttingBack is the work of a task that puts files back. It implements putback.VM.
type puttingBack struct {
	rw     *Rewinder
	report atomic.Pointer[client.PutBackReport] // for the request that has begun the task

	VM      string                `json:"vm"`
	Request client.PutBackRequest `json:"request"`
	Summary client.PutBackSummary `json:"summary"` // set before the first write
}

// PutBack puts files back into a running guest, and answers when its task has ended.
func (rw *Rewinder) PutBack(ctx context.Context, vm string, q client.PutBackRequest) (*client.PutBackReport, error) {
	_, s, v, err := rw.Records.LoadVM(ctx, vm)
	if err != nil {
		return nil, err
	}
	w := &puttingBack{rw: rw, VM: vm, Request: q}
	if err := w.admit(ctx, s, v); err != nil {
		return nil, err
	}
	form := "put files of %s back as they were at %s"
	if q.DryRun {
		form = "list the files of %s that would be put back as they were at %s"
	}
	err = rw.Tasks.Do(ctx, tasks.Request{Kind: client.TaskPutBack, VM: vm, Made: v.Made, Text: fmt.Sprintf(form, vm, text(archive.MillisOf(q.Time))),
		Locks: registry.Locks{Changes: vm + "/files", Reads: vm}, Work: w, Accept: w.accept})
	if report := w.report.Load(); report != nil {
		resetsOnFailure := v.Spec.OnCheckFailure == vmspec.Reboot && !s.Noted.SilencesVM(vm, time.Now())
		moreWillFollow := q.DryRun || report.Error != ""
		if resetsOnFailure && moreWillFollow {
			report.Warnings = append(report.Warnings, fmt.Sprintf("%s is reset if its service stays stopped while no put-back runs: first run tandem mute %[1]s --for 1h --reason put-back", vm))
		}
		return report, nil
	}
	return nil, err
}

func (w *puttingBack) admit(ctx context.Context, s *registry.Snapshot, v registry.VM) error {
	switch q := w.Request; {
	case !strings.HasPrefix(string(q.Path), "/") || len(q.Path) > 4096 || strings.Contains(string(q.Path), "\x00"):
		return api.Refuse("give the absolute path of a file or a directory in the guest")
	case q.Time.IsZero():
		return api.Refuse("give the time at which the files were right")
	case w.rw.Local.Witness:
		return api.Refuse("%s is a witness, which runs no guests: ask a server", w.rw.Records.Self())
	}
	if _, _, _, err := w.rw.Relay.Find(ctx, w.VM); err != nil {
		return err
	}
	if err := checkPresent(ctx, s, v, time.Now()); err != nil {
		return api.Failf(http.StatusConflict, "the present state of %s is not in an archive, so this could not be undone (%v): wait for the archive, or use tandem archive fetch", w.VM, err)
	}
	past := reading{rw: w.rw, Of: w.VM, At: w.Request.Moment}
	if err := past.find(ctx); err != nil {
		return err
	}
	if past.moment.Branch != authorOf(s, v).Branch || past.At.Archive != "" || !past.At.AsOf.IsZero() { // these may be the files of another VM
		return api.Need(ctx, client.Admin)
	}
	return nil
}

func (w *puttingBack) accept(ctx context.Context, _ *tasks.Run) error {
	if err := w.awaitAgent(ctx, troubleTime); err != nil {
		return api.Failf(http.StatusConflict, "%v; it needs qemu-guest-agent with guest-exec allowed, or else use tandem archive put-back --ssh", err)
	}
	return nil
}

func (w *puttingBack) awaitAgent(ctx context.Context, limit time.Duration) error {
	end := time.Now().Add(limit)
	return local.RetryWhile(ctx, func(error) bool { return time.Now().Before(end) }, func() error { _, err := w.Run(ctx, ":", nil); return err })
}

func (w *puttingBack) Phases() []tasks.Phase {
	return []tasks.Phase{{Name: "put-back", Doing: "putting the files back", Do: w.putBack}}
}

func (w *puttingBack) putBack(ctx context.Context, r *tasks.Run) error {
	j := &putback.Job{PutBackRequest: w.Request, VM: w, Report: client.PutBackReport{PutBackSummary: w.Summary}}
	j.Observer = putBackTask{r, w, j}
	run := func() error {
		if err := w.awaitBase(ctx, r); err != nil {
			return err
		}
		return j.Run(ctx)
	}
	err := run()
	for runs := 1; errors.Is(err, errNoAgent) && runs < maxPutBackRuns && w.awaitAgent(ctx, agentTime) == nil; runs++ {
		err = run()
	}
	if err != nil {
		j.Report.Error = cmp.Or(context.Cause(ctx), err).Error()
	}
	r.SetResult(j.Report.PutBackSummary)
	w.report.Store(&j.Report)
	if errors.As(err, new(putback.GuestError)) { // Users who may only view tasks must learn nothing about the guest's files.
		return api.Refuse("the path could not be read or written in the guest: repeat the command to see why")
	}
	if errors.As(err, new(putback.Obstacle)) { // so that a resumed task does not try again
		return api.Fail(http.StatusConflict, err)
	}
	return err
}

// awaitBase waits for the first base of a VM that has booted since the task began. Until then its present files can't be read.
func (w *puttingBack) awaitBase(ctx context.Context, r *tasks.Run) error {
	var lacking error
	w.rw.Records.AwaitFor(ctx, baseTime, func(s *registry.Snapshot) bool {
		v, exists := s.VM(w.VM)
		lacking = nil
		if exists {
			lacking = checkPresent(ctx, unsealed(w.rw.Records, s), v, time.Now())
		}
		if errors.Is(lacking, errNotYet) {
			r.Show(ctx, "base", "waiting until the archive has the VM's present state")
		}
		return !errors.Is(lacking, errNotYet)
	})
	if errors.Is(lacking, errNotYet) {
		return api.Failf(http.StatusConflict, "the present state of %s is not in its archive (%v): repeat the command once tandem archive history shows it", w.VM, lacking)
	}
	return context.Cause(ctx)
}

// Undo leaves the files as they are, because reverting them would take as long as the work itself.
func (w *puttingBack) Undo(_ context.Context, r *tasks.Run) error {
	if !w.Summary.Undo.IsZero() {
		r.Warn("the files that were put back stay so; the moment before the first write is %s", text(archive.MillisOf(w.Summary.Undo)))
	}
	return nil
}

// Run implements putback.VM.
func (w *puttingBack) Run(ctx context.Context, command string, input []byte) (putback.Exit, error) {
	p, err := w.rw.Relay.RunInGuest(ctx, w.VM, command, input)
	if err != nil {
		return putback.Exit{}, fmt.Errorf("%w: %v", errNoAgent, err)
	}
	return putback.Exit{Status: p.Status, Output: p.Output, Time: p.Time}, nil
}

// Files implements putback.VM.
func (w *puttingBack) Files(ctx context.Context, m client.Moment) (*guestfiles.Client, io.Closer, error) {
	query := url.Values{"archive": {m.Archive}, "branch": {m.Branch}, "time": {m.Time.Format(time.RFC3339Nano)}}
	if !m.AsOf.IsZero() {
		query.Set("as_of", m.AsOf.Format(time.RFC3339Nano))
	}
	time.Sleep(min(time.Until(m.Time), time.Minute)) // the primary's clock may be ahead
	open, err := w.rw.openMoment(ctx, w.VM, query)
	if err != nil {
		return nil, nil, err
	}
	context.AfterFunc(ctx, open.conn.cancel)
	return open.Client, open.conn, nil
}

// putBackTask implements putback.Observer.
type putBackTask struct {
	*tasks.Run
	work *puttingBack
	job  *putback.Job
}

// Writing saves the moment from which the work can be undone before the first write, so that no crash can lose it.
func (t putBackTask) Writing(ctx context.Context) error {
	w, s := t.work, t.job.Report.PutBackSummary
	if w.Summary.Undo.IsZero() {
		w.rw.Records.EventSoon(ctx, w.VM, "archive", fmt.Sprintf("files are put back as they were at %s (by %s); the moment before that is %s",
			text(archive.MillisOf(s.Time)), t.Task().By, text(archive.MillisOf(s.Undo))))
	}
	w.Summary = s
	t.SetResult(s)
	return t.Save(ctx)
}
