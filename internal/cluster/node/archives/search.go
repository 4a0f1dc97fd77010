// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"net/url"
	"os"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/host/rewind"
	"tandem/internal/services/archive"
)

// ServeVersions answers with the versions of a guest's file.
func (rw *Rewinder) ServeVersions(w http.ResponseWriter, r *http.Request) {
	path, disk, err := pathOf(r.URL.Query())
	var from time.Time
	if err == nil && from.UnmarshalText([]byte(r.URL.Query().Get("from"))) != nil {
		err = api.Refuse("give the beginning of the stretch, such as from=2026-12-17T14:02:07Z")
	}
	if err != nil {
		api.Tell(w, err)
		return
	}
	rw.serve(w, r, "the versions of a file", "application/json", func(ctx context.Context, j *rewind.Job, until time.Time) (bool, error) {
		list, err := versionsOf(ctx, j, path, disk, from, until)
		if err != nil {
			return false, err
		}
		b, err := json.Marshal(list)
		return false, cmp.Or(err, os.WriteFile(j.OutputFile(), b, 0o600))
	})
}

// FileVersions lists the changes of a guest's file from a moment up to a time.
func (d *Direct) FileVersions(ctx context.Context, vm string, from client.Moment, until time.Time, path string, disk int) (list []client.FileVersion, err error) {
	err = d.replay(ctx, vm, client.Moment{Branch: from.Branch}, time.Time{}, func(j *rewind.Job) (err error) {
		list, err = versionsOf(ctx, j, path, onlyDisk(disk), from.Time, until)
		return err
	})
	return list, err
}

// versionsOf takes a Job for the latest moment.
func versionsOf(ctx context.Context, j *rewind.Job, path string, disk *int, from, until time.Time) (list []client.FileVersion, err error) {
	end := j.Moment.Time
	if !until.IsZero() {
		end = min(end, archive.MillisOf(until))
	}
	all, err := j.Versions(ctx, path, disk, archive.MillisOf(from), end)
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

// Copy runs an isolated copy of a moment, as a task that ends with ctx at the latest.
func (rw *Rewinder) Copy(ctx context.Context, vm string, query url.Values) (net.Conn, error) {
	return rewind.OfferCopy(func(socket *os.File) error {
		x := &extracting{reading: reading{rw: rw, Of: vm}, request: ctx,
			do: func(ctx context.Context, j *rewind.Job, _ time.Time) (bool, error) { return false, j.Copy(ctx, socket) }}
		_, err := x.run("an isolated copy", query)
		return err
	})
}

// ArchivedCopy runs an isolated copy of a moment.
func (d *Direct) ArchivedCopy(ctx context.Context, vm string, at client.Moment) (net.Conn, error) {
	return rewind.OfferCopy(func(socket *os.File) error {
		return d.replay(ctx, vm, at, time.Time{}, func(j *rewind.Job) error { return j.Copy(ctx, socket) })
	})
}
