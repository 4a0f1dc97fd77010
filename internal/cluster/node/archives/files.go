// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"context"
	"net"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/host/isolated"
	"tandem/internal/host/rewind"
)

// filesConn is a connection to the files of a moment: see package guestfiles.
type filesConn struct {
	net.Conn
	cancel context.CancelFunc
	done   chan struct{}
	err    error                      // the result of the work; valid once done is closed
	task   *atomic.Pointer[tasks.Run] // that serves the files, once it does; nil without a daemon
}

func offerFiles(ctx context.Context, work func(context.Context, *os.File) error) (_ *filesConn, err error) {
	c := &filesConn{done: make(chan struct{})}
	ctx, c.cancel = context.WithCancel(ctx)
	c.Conn, err = isolated.Offer(func(socket *os.File) error {
		defer close(c.done)
		c.err = work(ctx, socket)
		return c.err
	})
	return c, err
}

// closeGrace is how long the work may take to notice that its client has left, before it is cancelled.
const closeGrace = 2 * time.Second

// Close waits until the work has removed its files.
func (c *filesConn) Close() error {
	defer c.cancel()
	defer time.AfterFunc(closeGrace, c.cancel).Stop()
	err := c.Conn.Close()
	<-c.done
	return err
}

// ArchivedFiles serves the files of a moment for as long as the connection lasts.
func (d *Direct) ArchivedFiles(ctx context.Context, vm string, at client.Moment, view client.FileView) (net.Conn, error) {
	return offerFiles(ctx, func(ctx context.Context, socket *os.File) error {
		return d.replay(ctx, vm, at, time.Time{}, func(j *rewind.Job) error { return j.ServeFiles(ctx, view, nil, socket) })
	})
}

// Files serves the files of a moment, as a task that ends with the connection.
func (rw *Rewinder) Files(ctx context.Context, vm string, query url.Values) (net.Conn, error) {
	conn, err := rw.files(ctx, vm, query)
	if err != nil {
		return nil, err
	}
	return conn, nil
}

func (rw *Rewinder) files(ctx context.Context, vm string, query url.Values) (*filesConn, error) {
	view := client.FileView{Volume: query.Get("volume")}
	if slot, err := strconv.Atoi(query.Get("disk")); err == nil {
		view.Disk = &slot
	}
	if query.Has("disk") && view.Disk == nil || len(view.Volume) > 256 {
		return nil, api.Refuse("give the number of a disk or the name of a volume, or leave both out")
	}
	x := &extracting{reading: reading{rw: rw, Of: vm}}
	conn, err := offerFiles(context.WithoutCancel(ctx), func(ctx context.Context, socket *os.File) error {
		x.request = ctx
		x.do = func(ctx context.Context, j *rewind.Job, _ time.Time) error {
			return j.ServeFiles(ctx, view, x.source.warnings(j.Moment), socket)
		}
		_, err := x.run("files", query)
		return err
	})
	conn.task = &x.running
	return conn, err
}

// WithTaskOfQuery lets the client of an upgraded connection choose the ID of its task.
func WithTaskOfQuery(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if id := r.URL.Query().Get("task"); id != "" {
			r.Header.Set(client.TaskHeader, id)
		}
		next(w, r)
	}
}
