// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"math"
	"net"
	"net/http"
	"net/url"
	"os"
	"runtime"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/observe"
	"tandem/internal/host"
	"tandem/internal/host/isolated"
	"tandem/internal/host/rewind"
	"tandem/internal/services/archive"
)

// ServeVersions answers with the versions of a guest's file.
func (rw *Rewinder) ServeVersions(w http.ResponseWriter, r *http.Request) {
	path, disk, err := pathOf(r.URL.Query())
	var from time.Time
	if err == nil && r.URL.Query().Has("from") && from.UnmarshalText([]byte(r.URL.Query().Get("from"))) != nil {
		err = api.Refuse("give the beginning of the stretch, such as from=2026-12-17T14:02:07Z")
	}
	if err != nil {
		api.Tell(w, err)
		return
	}
	rw.serve(w, r, "the versions of a file", "application/json", func(ctx context.Context, j *rewind.Job, until time.Time) error {
		q := rewind.VersionsQuery{Path: path, Disk: disk}
		if _, s, v, err := rw.Records.LoadVM(ctx, r.PathValue("name")); err == nil && observe.InstanceOf(s, v).Primary.State == cluster.Running {
			if host, _ := rw.Records.DiskHost(s, v); host == rw.Records.Self() {
				q.Run, q.Live = authorOf(s, v).Run, rw.liveDisks(ctx, s, v.Name)
			}
		}
		list, err := versionsOf(ctx, j, q, from, until)
		if err != nil {
			return err
		}
		b, err := json.Marshal(list)
		return cmp.Or(err, os.WriteFile(j.OutputFile(), b, 0o600))
	})
}

// FileVersions lists the changes of a guest's file from a moment up to a time.
func (d *Direct) FileVersions(ctx context.Context, vm string, from client.Moment, until time.Time, path string, disk int) (list []client.FileVersion, err error) {
	err = d.replay(ctx, vm, client.Moment{Branch: from.Branch}, time.Time{}, func(j *rewind.Job) (err error) {
		list, err = versionsOf(ctx, j, rewind.VersionsQuery{Path: client.GuestName(path), Disk: onlyDisk(disk), Parallel: parallelReplays(j.Moment.Base)}, from.Time, until)
		return err
	})
	return list, err
}

// parallelReplays returns how many replays fit the cores of this machine, and half of its free memory. A daemon runs one at a time instead, to spare its VMs.
func parallelReplays(base *archive.Base) int {
	const translator = 512 << 20
	free, _ := host.MemInfo("MemAvailable") // if that is unknown, there is one replay
	return min(runtime.GOMAXPROCS(0), usualReplays, int(uint64(free)/2/max(base.Images[archive.MemoryImage].Size+translator, translator)))
}

// usualReplays limits the number of replays in a search for versions that has no start time.
const usualReplays = 8

// versionsOf lists the versions of a file. j must be a Job for the latest moment.
func versionsOf(ctx context.Context, j *rewind.Job, q rewind.VersionsQuery, from, until time.Time) (list []client.FileVersion, err error) {
	q.Until, q.Replays = j.Moment.Time, usualReplays
	if !until.IsZero() {
		q.Until = min(q.Until, archive.MillisOf(until))
	}
	if !from.IsZero() {
		q.From, q.Replays = archive.MillisOf(from), math.MaxInt
	}
	all, cut, err := j.Versions(ctx, q)
	switch {
	case errors.As(err, new(*archive.ChoiceError)):
		return nil, api.Failf(http.StatusConflict, "%w: choose one with --branch; tandem archive history describes them", err)
	case err != nil:
		return nil, err
	case len(all) == 0:
		return nil, api.Failf(http.StatusNotFound, "the archive has no moment in that stretch, and its latest is %s: choose another --from", text(j.Moment.Time))
	}
	before := rewind.Unreadable
	for _, v := range all {
		told := client.FileVersion{Time: archive.TimeOf(v.Time), State: stateOf(before, v.Kind), AfterGap: v.AfterGap, Directory: v.Kind == rewind.Directory, Size: v.Size}
		if told.Directory || v.Kind == rewind.File {
			told.SHA256 = hex.EncodeToString(v.Sum[:])
		}
		list, before = append(list, told), v.Kind
	}
	list[0].Cut = cut
	return list, nil
}

func stateOf(before, now rewind.PathKind) client.FileState {
	switch {
	case now == rewind.Unreadable:
		return client.FileUnreadable
	case now == rewind.Missing && before == rewind.Unreadable:
		return client.FileAbsent
	case now == rewind.Missing:
		return client.FileDeleted
	case before == rewind.Unreadable:
		return client.FilePresent
	case before == rewind.Missing:
		return client.FileCreated
	}
	return client.FileChanged
}

// Search runs isolated copies of the moments that its client asks for, as a task that ends with ctx at the latest.
func (rw *Rewinder) Search(ctx context.Context, vm string, query url.Values) (net.Conn, error) {
	return isolated.Offer(func(socket *os.File) error {
		x := &extracting{reading: reading{rw: rw, Of: vm}, request: ctx, copies: rewind.SearchCopies}
		x.do = func(ctx context.Context, j *rewind.Job, _ time.Time) error {
			return cmp.Or(x.source.search(ctx, x.request, j, socket, explain), os.WriteFile(j.OutputFile(), nil, 0o600))
		}
		_, err := x.run("isolated copies", query)
		return err
	})
}

// SearchArchive runs isolated copies of moments from one on.
func (d *Direct) SearchArchive(ctx context.Context, vm string, first client.Moment) (net.Conn, error) {
	return isolated.Offer(func(socket *os.File) error {
		return d.replay(ctx, vm, first, time.Time{}, func(j *rewind.Job) error { return d.source(vm, first).search(ctx, ctx, j, socket, explainDirect) })
	})
}

// search serves a client. The context of its request says which VMs it may know of.
func (src source) search(ctx, request context.Context, j *rewind.Job, socket *os.File, explain func(error) error) error {
	s, err := j.NewSearch()
	if err != nil {
		return err
	}
	defer s.Close()
	return isolated.ServeSearch(ctx, socket, searching{src, s, explain}, trial{src.at(j.Moment)}.absent(request))
}

// searching implements isolated.Moments.
type searching struct {
	source  source
	search  *rewind.Search
	explain func(error) error
}

func (s searching) Copy(ctx context.Context, t time.Time, socket *os.File) error {
	m, err := s.source.find(ctx, t, time.Time{})
	if err != nil {
		return err
	}
	alone := trial{s.source.at(m)}
	return s.explain(s.search.Copy(ctx, m, alone.copyOf(0, alone.network(), socket)))
}

// Quick returns a time between from and until that needs little replay: the first whole second after the middle base. It is
// zero if there is no base.
func (s searching) Quick(ctx context.Context, from, until time.Time) time.Time {
	runs, _ := s.source.Runs(ctx, archive.MillisOf(from), archive.MillisOf(until)) // Copy reports what is wrong
	var between []time.Time
	for _, b := range slices.Concat(runs...) {
		if t := archive.TimeOf(b.Time + 999).Truncate(time.Second); t.After(from) && t.Before(until) {
			between = append(between, t)
		}
	}
	return append(between, time.Time{})[len(between)/2]
}
