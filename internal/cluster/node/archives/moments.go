// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/registry"
	"tandem/internal/core/history"
	"tandem/internal/host/rewind"
	"tandem/internal/machine/event"
	"tandem/internal/services/archive"
)

// source is a VM's history in one of the cluster's archives.
type source struct {
	*archive.History
	vm, archive string
	branch      string        // the branch that the request names, if any
	interval    time.Duration // the time between uploads
}

// sourceOf opens a VM's history. It uses the archive that the request names, or else the VM's own archive, or else the cluster's only archive.
func sourceOf(ctx context.Context, s *registry.Snapshot, vm string, in client.Moment) (source, error) {
	if !etcd.ValidName(vm) {
		return source{}, api.NotFound("VM", vm)
	}
	v, _ := s.VM(vm)
	all := slices.Sorted(maps.Keys(s.Archives))
	name := cmp.Or(in.Archive, v.Spec.Archive().Name)
	if name == "" && len(all) == 1 {
		name = all[0]
	}
	r, exists := s.Archives[name]
	switch {
	case len(all) == 0:
		return source{}, api.Failf(http.StatusNotFound, "the cluster has no archive: add one with tandem archive add")
	case name == "":
		return source{}, api.Refuse("%s writes to no archive now: name the one that has its history with --archive", vm)
	case !exists:
		return source{}, api.Failf(http.StatusNotFound, "there is no archive %.80q: tandem archive list shows the archives", name)
	}
	a, err := open(r, in.AsOf)
	if err == nil {
		_, err = a.Open(ctx)
	}
	if err != nil {
		return source{}, explain(fmt.Errorf("the archive %s %w: %w", name, errUnopened, err))
	}
	return source{a.Of(vm).As(authorOf(s, v)).On(in.Branch), vm, name, in.Branch, r.UploadEvery()}, nil
}

var errUnopened = errors.New("can't be opened")

// momentOf reads the archive, the branch, the entry and as_of of a query.
func momentOf(query url.Values) (m client.Moment, err error) {
	m = client.Moment{Archive: query.Get("archive"), Branch: query.Get("branch")}
	if m.Entry, err = strconv.ParseUint(cmp.Or(query.Get("entry"), "0"), 10, 64); err != nil {
		return m, api.Refuse("entry=%.40q: give the number from a plan, or leave it out", query.Get("entry"))
	}
	if query.Has("as_of") && m.AsOf.UnmarshalText([]byte(query.Get("as_of"))) != nil {
		err = api.Refuse("as_of=%.40q: give a time such as 2026-12-17T14:02:07Z", query.Get("as_of"))
	}
	return m, err
}

// uploadTime is how long a request waits, in addition to the interval between uploads, for a moment that is probably still being uploaded.
const uploadTime = 15 * time.Second

// find returns the moment at time t, with the log up to until. A zero t means the latest moment.
func (src source) find(ctx context.Context, t, until time.Time) (archive.Moment, error) {
	from, to := archive.Forever, archive.Forever
	if !t.IsZero() {
		from, to = min(archive.MillisOf(t), archive.Forever-1), min(archive.MillisOf(cmp.Or(until, t)), archive.Forever-1)
	}
	if to != archive.Forever && to > archive.Now()+1000 {
		return archive.Moment{}, api.Refuse("%s is in the future: choose an earlier time, or 'latest'", text(to))
	}
	for {
		m, err := src.Find(ctx, from, to)
		var gap *archive.GapError
		var choice *archive.ChoiceError
		switch {
		case errors.As(err, &choice):
			return m, api.Failf(http.StatusConflict, "several VMs have run as %s side by side, and each has its own branch of the history: "+
				"choose one with --branch %.400s (with several VMs, write %[1]s= before it); tandem archive history describes them", src.vm, strings.Join(choice.Choices, " or --branch "))
		case !errors.As(err, &gap):
			return m, explain(err)
		case gap.Before == 0 && gap.After == 0 && src.branch != "":
			return m, api.Failf(http.StatusNotFound, "the history of %s has no branch %.40q: tandem archive history lists the branches", src.vm, src.branch)
		case gap.Before == 0 && gap.After == 0:
			return m, api.Failf(http.StatusNotFound, "the archive %s has no history of %s: check the name, or wait for its first base", src.archive, src.vm)
		case gap.After != 0 || time.Since(archive.TimeOf(to)) > uploadTime+src.interval || ctx.Err() != nil:
			return m, api.Failf(http.StatusNotFound, "the archive has no history of %s for %s: %s", src.vm, text(to), nearest(gap))
		}
		time.Sleep(500 * time.Millisecond)
	}
}

// findMoment is find for a moment that may end with an entry.
func (src source) findMoment(ctx context.Context, at client.Moment, until time.Time) (archive.Moment, error) {
	if at.Entry == 0 {
		return src.find(ctx, at.Time, until)
	}
	if at.Time.IsZero() || at.Branch == "" || !until.IsZero() {
		return archive.Moment{}, api.Refuse("an entry needs the time and the branch of its plan, and no end: give the moment as the plan has it")
	}
	m, err := src.FindEntry(ctx, archive.MillisOf(at.Time), event.Seq(at.Entry))
	if errors.As(err, new(*archive.GapError)) || err == nil && archive.ChainOf(m.Base.BaseName, m.Log).Last < m.Last {
		return m, api.Failf(http.StatusNotFound, "the archive has no entry %d of %s at %s: ask for a new plan", at.Entry, src.vm, text(archive.MillisOf(at.Time)))
	}
	return m, explain(err)
}

// exactly names a moment so that any daemon finds the same one.
func (src source) exactly(m archive.Moment, asOf time.Time) client.Moment {
	return client.Moment{Archive: src.archive, Time: archive.TimeOf(m.Time), Branch: m.Base.Run.Text(), Entry: uint64(m.Last), AsOf: asOf}
}

// warnings says in which ways a moment may not be the one that was meant.
func (src source) warnings(m archive.Moment) (list []string) {
	add := func(applies bool, format string, args ...any) {
		if applies {
			list = append(list, fmt.Sprintf(format, args...))
		}
	}
	add(m.Cut, "the archive has later entries of %s, but some are missing after %s", src.vm, text(m.Time))
	add(m.Later != 0, "the latest moment is %s, although %s ran at least until %s: that run has no base yet, or is on another branch", text(m.Time), src.vm, text(m.Later))
	add(m.Foreign && src.branch == "", "this moment is on the branch %s, which another VM with this name wrote: see tandem archive history", m.Branch.Text())
	add(m.Base.Postdated(), "the base of this moment was uploaded before its own time, so a clock was wrong or it is forged: --as-of can leave it out")
	return list
}

func nearest(gap *archive.GapError) string {
	switch {
	case gap.Before == 0:
		return "its first moment is " + text(gap.After)
	case gap.After == 0:
		return "its latest moment is " + text(gap.Before)
	}
	return fmt.Sprintf("the nearest moments are %s and %s", text(gap.Before), text(gap.After))
}

// text formats a time in the form that the commands accept.
func text(t history.Millis) string { return archive.TimeOf(t).Format("2006-01-02T15:04:05.999Z") }

const earlierVersions = "if objects were overwritten or deleted, use --as-of TIME for a bucket with versioning, or an earlier copy of a directory"

// explain adds a remedy to an error from an archive or a replay.
func explain(err error) error {
	var loss *archive.LossError
	switch {
	case err == nil || errors.As(err, new(client.Failure)):
		return err
	case errors.As(err, &loss) && loss.Good != 0:
		return api.Failf(http.StatusBadGateway, "%w; the latest good moment before that is %s; %s", err, text(loss.Good), earlierVersions)
	case errors.As(err, &loss):
		return api.Failf(http.StatusBadGateway, "%w; no earlier moment does without it, but a later one may: see tandem archive history; %s", err, earlierVersions)
	case archive.IsSpoiled(err):
		return api.Failf(http.StatusBadGateway, "%w; %s", err, earlierVersions)
	case errors.As(err, new(rewind.GuestError)):
		return api.Fail(http.StatusUnprocessableEntity, err)
	}
	return api.Fail(http.StatusBadGateway, err)
}
