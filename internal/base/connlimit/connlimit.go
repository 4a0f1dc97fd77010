// SPDX-License-Identifier: Apache-2.0

// Package connlimit bounds the connections of an HTTP server, without letting idle clients lock out the others.
//
// A full server closes the connection that has been unused for longest, so a new client is always let in. A connection is in use
// only while a handler holds it, which a handler does once it knows who asks. At most half as many requests as connections can be
// held, so there is always a connection to close.
package connlimit

import (
	"container/list"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"sync"
)

// table has the connections of one server.
type table struct {
	limit int

	mu     sync.Mutex
	open   map[net.Conn]*entry
	unused list.List // of *entry, the most recently used one last
	held   int       // requests
}

// entry is one connection. Its table's mutex guards the fields that change.
type entry struct {
	table *table
	conn  net.Conn
	held  int           // requests, of which HTTP/2 may have several
	place *list.Element // in unused; nil while the connection is held, and after it has left the table
}

type entryKey struct{}

// Apply lets a server keep at most limit connections. It sets the server's ConnState, and adds to its ConnContext.
func Apply(srv *http.Server, limit int) {
	t, inner := &table{limit: limit, open: map[net.Conn]*entry{}}, srv.ConnContext
	srv.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		if inner != nil {
			ctx = inner(ctx, c)
		}
		return context.WithValue(ctx, entryKey{}, t.add(c))
	}
	srv.ConnState = func(c net.Conn, state http.ConnState) {
		if state == http.StateClosed || state == http.StateHijacked {
			t.mu.Lock()
			defer t.mu.Unlock()
			t.remove(c)
		}
	}
}

func (t *table) add(c net.Conn) *entry {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.open) >= t.limit {
		oldest := t.unused.Front().Value.(*entry).conn
		t.remove(oldest)
		if secure, ok := oldest.(*tls.Conn); ok {
			oldest = secure.NetConn() // TLS would wait until the client takes its last message
		}
		oldest.Close()
	}
	e := &entry{table: t, conn: c}
	t.open[c], e.place = e, t.unused.PushBack(e)
	return e
}

func (t *table) remove(c net.Conn) {
	if e := t.open[c]; e != nil {
		e.leaveUnused()
		delete(t.open, c)
	}
}

func (e *entry) leaveUnused() {
	if e.place != nil {
		e.table.unused.Remove(e.place)
		e.place = nil
	}
}

// Hold keeps the connection of a request open until release is called. It fails if the server holds too many requests already.
// On a server without a limit it does nothing.
func Hold(r *http.Request) (release func(), err error) {
	e, limited := r.Context().Value(entryKey{}).(*entry)
	if !limited {
		return func() {}, nil
	}
	t := e.table
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.held >= t.limit/2 {
		return nil, fmt.Errorf("%d requests are in progress, which is the limit: try again, or end clients that keep streams or waits open", t.held)
	}
	t.held++
	e.held++
	e.leaveUnused()
	return e.release, nil
}

func (e *entry) release() {
	t := e.table
	t.mu.Lock()
	defer t.mu.Unlock()
	t.held--
	if e.held--; e.held == 0 && t.open[e.conn] == e {
		e.place = t.unused.PushBack(e)
	}
}
