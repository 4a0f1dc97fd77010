// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/host/rewind"
	"tandem/internal/services/archive"
)

// ServeFile answers with a guest's file at a moment, or with the names in a directory.
func (rw *Rewinder) ServeFile(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	var disk *int
	if slot, err := strconv.Atoi(query.Get("disk")); err == nil {
		disk = &slot
	}
	if path := query.Get("path"); path == "" || len(path) > 4096 || query.Has("disk") && disk == nil {
		api.Tell(w, api.Refuse("give the path of a file in the guest, and if you want the number of its disk"))
		return
	}
	rw.serve(w, r, func(ctx context.Context, j *rewind.Job, _ time.Time) error {
		result, err := j.File(ctx, query.Get("path"), disk)
		if result.Directory {
			w.Header().Set(client.DirectoryHeader, "yes")
		}
		return err
	})
}

// ServeRecording answers with a recording of a stretch.
func (rw *Rewinder) ServeRecording(w http.ResponseWriter, r *http.Request) {
	if query := r.URL.Query(); !query.Has("time") || !query.Has("until") {
		api.Tell(w, api.Refuse("a recording needs the times of its beginning and of its end"))
		return
	}
	rw.serve(w, r, func(ctx context.Context, j *rewind.Job, until time.Time) error {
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

// serve answers with the output of a replay.
func (rw *Rewinder) serve(w http.ResponseWriter, r *http.Request, do func(ctx context.Context, j *rewind.Job, until time.Time) error) {
	output, err := rw.extract(r.Context(), r.PathValue("name"), r.URL.Query(), do)
	if err != nil {
		api.Tell(w, explain(err))
		return
	}
	defer output.Close()
	if info, err := output.Stat(); err == nil {
		w.Header().Set("Content-Length", fmt.Sprint(info.Size()))
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Content-Disposition", "attachment")
	_, _ = io.Copy(w, output) // the client notices an answer that is too short
}

func (rw *Rewinder) extract(ctx context.Context, vm string, query url.Values, do func(context.Context, *rewind.Job, time.Time) error) (output *os.File, err error) {
	from, until, err := timesOf(query)
	in, invalid := momentOf(query)
	if err = cmp.Or(err, invalid); err != nil {
		return nil, err
	}
	_, s, err := rw.Records.Load(ctx)
	if err != nil {
		return nil, err
	}
	src, err := sourceOf(ctx, s, vm, in)
	if err != nil {
		return nil, err
	}
	m, err := src.find(ctx, from, until)
	if err != nil {
		return nil, err
	}
	err = rw.replay(ctx, &job{}, src, m, func(j *rewind.Job) (err error) {
		if err = do(ctx, j, until); err == nil {
			output, err = os.Open(j.OutputFile())
		}
		return err
	})
	return output, err
}
