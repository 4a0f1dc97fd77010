// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/rewind"
	"tandem/internal/services/archive"
)

func pathOf(query url.Values) (path client.GuestName, disk *int, err error) {
	if slot, err := strconv.Atoi(query.Get("disk")); err == nil {
		disk = &slot
	}
	path = client.GuestName(query.Get("path"))
	badDisk := query.Has("disk") && disk == nil
	if path == "" || len(path) > 4096 || badDisk {
		err = api.Refuse("give the path of a file in the guest, and if you want the number of its disk")
	}
	return path, disk, err
}

// ServeRecording answers with a recording of the period between two times.
func (rw *Rewinder) ServeRecording(w http.ResponseWriter, r *http.Request) {
	if query := r.URL.Query(); !query.Has("time") || !query.Has("until") {
		api.Tell(w, api.Refuse("a recording needs the times of its beginning and of its end"))
		return
	}
	rw.serve(w, r, "a recording", "application/octet-stream", func(ctx context.Context, j *rewind.Job, until time.Time) error {
		_, err := j.Recording(ctx, archive.MillisOf(until))
		return err
	})
}

func timesOf(query url.Values) (from, until time.Time, err error) {
	for name, t := range map[string]*time.Time{"time": &from, "until": &until} {
		if query.Has(name) {
			if *t, err = time.Parse(time.RFC3339, query.Get(name)); err != nil {
				return from, until, api.Refuse("%s=%.40q: give a time such as 2026-12-17T14:02:07Z", name, query.Get(name))
			}
		}
	}
	if !until.IsZero() && until.Before(from) {
		err = api.Refuse("the stretch ends before it begins: exchange the times")
	}
	return from, until, err
}

// extractor makes the output of a replay.
type extractor func(ctx context.Context, j *rewind.Job, until time.Time) error

// serve answers with the output of a replay.
func (rw *Rewinder) serve(w http.ResponseWriter, r *http.Request, what, contentType string, do extractor) {
	x := &extracting{reading: reading{rw: rw, Of: r.PathValue("name")}, request: r.Context(), do: do}
	output, err := x.run(what, r.URL.Query())
	if err != nil {
		api.Tell(w, err)
		return
	}
	if info, err := output.Stat(); err == nil {
		w.Header().Set("Content-Length", fmt.Sprint(info.Size()))
	}
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("Content-Disposition", "attachment")
	_, _ = io.Copy(w, output.File) // the client notices an answer that is too short
}

// extracting is the work of a task whose output is the answer to a request. It ends with that request.
type extracting struct {
	reading
	request  context.Context // nil after a restart of the daemon
	do       extractor
	copies   uint64 // how many copies of the guest's memory the task keeps in files
	partners uint64 // bytes of memory for the copies of other VMs
	running  atomic.Pointer[tasks.Run]
	made     atomic.Pointer[extract]
}

// extract is the output file of an extracting task, or its error.
type extract struct {
	*os.File
	err error
}

func (w *extracting) run(what string, query url.Values) (_ *extract, err error) {
	if w.At, err = momentOf(query); err != nil {
		return nil, err
	}
	if w.At.Time, w.Until, err = timesOf(query); err == nil {
		err = w.find(w.request)
	}
	if err != nil {
		return nil, err
	}
	err = w.rw.Tasks.Do(w.request, tasks.Request{Kind: client.TaskArchiveFetch, VM: w.Of, Text: fmt.Sprintf("fetch %s of %s from %s", what, w.Of, text(w.moment.Time)),
		Work: w, Accept: func(ctx context.Context, r *tasks.Run) error {
			return w.claim(ctx, r, registry.Need{Memory: w.partners, Snapshots: w.copies * w.moment.Base.Images[archive.MemoryImage].Size})
		}})
	if x := w.made.Load(); x != nil {
		return x, x.err
	}
	return nil, err
}

func (w *extracting) Phases() []tasks.Phase { return []tasks.Phase{readPhase(w.extract)} }

const errUnwanted = tasks.Cancelled("the request for it has ended")

func (w *extracting) extract(ctx context.Context, r *tasks.Run) error {
	if w.request == nil {
		return errUnwanted
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(w.request, cancel)()
	w.running.Store(r)
	x := &extract{}
	x.err = explain(w.replay(ctx, r, *w.moment, func(j *rewind.Job) (err error) {
		if err = w.do(ctx, j, w.Until); err == nil {
			x.File, err = os.Open(j.OutputFile())
		}
		return err
	}))
	context.AfterFunc(w.request, func() { _ = x.Close() })
	if ctx.Err() != nil {
		return errUnwanted
	}
	w.made.Store(x)
	if errors.As(x.err, new(copyError)) { // A token that is limited to this VM must learn nothing about the others.
		return errors.New("one of the copies has failed")
	}
	if errors.As(x.err, new(rewind.GuestError)) { // Users who may only view tasks must learn nothing about the guest's files.
		return errors.New("it could not be read from the guest")
	}
	return x.err
}
