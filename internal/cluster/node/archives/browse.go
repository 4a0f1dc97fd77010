// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"mime"
	"net/http"
	"net/url"
	"path"
	"strings"
	"sync"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/image/guestfiles"
)

// A moment in which somebody has listed a directory stays open for a while, so that the next click needs no replay.
const (
	browseTime = 5 * time.Minute
	// downloadTime replaces it after a download, which is usually what the user came for.
	downloadTime = 15 * time.Second
	maxBrowsed   = 4
	// browseMemory bounds the listings of one request, which is enough for half a million names.
	browseMemory = 160 << 20
)

// browsed is the cache of open moments.
type browsed struct {
	mu      sync.Mutex
	moments map[string]*openMoment // by browseKey
}

// openMoment gives access to the files of a moment. browsed.mu guards users and idle.
type openMoment struct {
	*guestfiles.Client
	conn  *filesConn
	users int
	idle  *time.Timer
}

func browseKey(r *http.Request) string {
	q := r.URL.Query()
	for _, ofFile := range []string{"path", "escaped", "privileged"} {
		q.Del(ofFile)
	}
	return r.PathValue("name") + "?" + q.Encode()
}

func (b *browsed) take(key string) *openMoment {
	b.mu.Lock()
	defer b.mu.Unlock()
	m := b.moments[key]
	if m == nil || m.conn.ended() {
		return nil
	}
	m.users++
	m.idle.Stop()
	return m
}

func (c *filesConn) ended() bool {
	select {
	case <-c.done:
		return true
	default:
		return false
	}
}

// keep adds a moment to the cache if there is room. To make room, it closes a moment that nobody uses.
func (b *browsed) keep(key string, m *openMoment) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for other, old := range b.moments {
		if old.users == 0 && (other == key || len(b.moments) >= maxBrowsed) {
			delete(b.moments, other)
			old.idle.Reset(0)
		}
	}
	if b.moments[key] != nil || len(b.moments) >= maxBrowsed {
		return
	}
	if b.moments == nil {
		b.moments = map[string]*openMoment{}
	}
	b.moments[key], m.idle = m, time.AfterFunc(browseTime, func() { b.expire(key, m) })
}

func (b *browsed) expire(key string, m *openMoment) {
	b.mu.Lock()
	unused := m.users == 0
	if unused && b.moments[key] == m {
		delete(b.moments, key)
	}
	b.mu.Unlock()
	if unused {
		_ = m.conn.Close() // nothing was written to it
	}
}

func (b *browsed) release(m *openMoment, openFor time.Duration) {
	b.mu.Lock()
	m.users--
	kept := m.idle != nil
	if kept {
		m.idle.Reset(openFor)
	}
	b.mu.Unlock()
	if !kept {
		_ = m.conn.Close() // nothing was written to it
	}
}

// openMoment begins the task that serves a moment's files. That task can outlast the request.
func (rw *Rewinder) openMoment(ctx context.Context, vm string, query url.Values) (*openMoment, error) {
	conn, err := rw.files(ctx, vm, query)
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, conn.cancel)()
	files, err := guestfiles.Connect(conn)
	if err != nil {
		_ = conn.Close() // the work has the better error
		return nil, cmp.Or(conn.err, err)
	}
	files.Memory = browseMemory
	conn.task.Load().Show(ctx, client.PhaseOpen, "keeping the files open for the next click")
	return &openMoment{Client: files, conn: conn, users: 1}, nil
}

// browse calls serve with the file that a request names. serve returns an error only before it has begun to answer.
func (rw *Rewinder) browse(w http.ResponseWriter, r *http.Request, keep bool, serve func(*guestfiles.Client, guestfiles.Found) error) {
	name, _, err := pathOf(r.URL.Query())
	if err != nil {
		api.Tell(w, err)
		return
	}
	m := rw.browsed.take(browseKey(r))
	if m == nil {
		if m, err = rw.openMoment(r.Context(), r.PathValue("name"), r.URL.Query()); err != nil {
			api.Tell(w, err)
			return
		}
		if keep && r.URL.Query().Has("time") {
			rw.browsed.keep(browseKey(r), m)
		}
	}
	openFor := downloadTime
	if keep {
		openFor = browseTime
	}
	defer rw.browsed.release(m, openFor)
	found, err := m.find(name, r.URL.Query().Get("escaped") == "true")
	if err == nil {
		err = serve(m.Client, found)
	}
	if errors.As(err, new(*guestfiles.Refusal)) {
		api.Tell(w, api.Fail(http.StatusUnprocessableEntity, err))
	} else if err != nil {
		api.Tell(w, api.Fail(http.StatusBadGateway, err))
	}
}

func (m *openMoment) find(name client.GuestName, escaped bool) (guestfiles.Found, error) {
	if !escaped {
		return m.Find(string(name))
	}
	if err := name.UnmarshalText([]byte(name)); err != nil {
		return guestfiles.Found{}, &guestfiles.Refusal{Text: err.Error()}
	}
	return m.Stat(string(name), true)
}

// ServeListing answers with a client.GuestListing.
func (rw *Rewinder) ServeListing(w http.ResponseWriter, r *http.Request) {
	rw.browse(w, r, true, func(files *guestfiles.Client, f guestfiles.Found) error {
		listing, err := files.Listing(f)
		if err == nil {
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(listing) // the client notices an answer that is too short
		}
		return err
	})
}

func attach(w http.ResponseWriter, name, contentType string) {
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": strings.ToValidUTF8(name, "_")}))
}

// ServeFile answers with a guest's file at a moment, or with the names in a directory.
func (rw *Rewinder) ServeFile(w http.ResponseWriter, r *http.Request) {
	rw.browse(w, r, false, func(files *guestfiles.Client, f guestfiles.Found) error {
		if f.Type == client.TypeDirectory {
			return serveNames(w, files, f)
		}
		if _, err := files.Ranges(f.Path, f.Size); err != nil {
			return err
		}
		attach(w, path.Base(f.Path), "application/octet-stream")
		w.Header().Set("Content-Length", fmt.Sprint(f.Size))
		_ = files.CopyRange(w, f.Path, guestfiles.Range{Length: f.Size}) // the client notices an answer that is too short
		return nil
	})
}

func serveNames(w http.ResponseWriter, files *guestfiles.Client, dir guestfiles.Found) error {
	list, err := files.List(dir.Path, false)
	if err != nil {
		return err
	}
	attach(w, "names", "application/octet-stream")
	w.Header().Set(client.DirectoryHeader, "yes")
	for _, f := range list {
		_, _ = fmt.Fprintln(w, string(f.Name)) // the client notices an answer that is too short
	}
	return nil
}

// ServeTar answers with a guest's directory as a tar file. A browser can't show warnings, so the last file in the tar lists them.
func (rw *Rewinder) ServeTar(w http.ResponseWriter, r *http.Request) {
	rw.browse(w, r, false, func(files *guestfiles.Client, f guestfiles.Found) error {
		attach(w, cmp.Or(strings.Trim(path.Base(f.Path), "/"), r.PathValue("name"))+".tar", "application/x-tar")
		if err := files.WriteTar(f, w, r.URL.Query().Get("privileged") == "true", &guestfiles.Report{}); err != nil {
			panic(http.ErrAbortHandler) // The client must not mistake the truncated tar for a complete one.
		}
		return nil
	})
}
