// SPDX-License-Identifier: Apache-2.0

package api

import (
	"bufio"
	"context"
	"crypto/rand"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"tandem/client"
)

// slowTime is how long a request may run before it is recorded without its answer, in case the daemon dies before it answers.
const slowTime = time.Second

// anonymous is the sender of all requests without valid credentials.
const anonymous = "anonymous"

// recorder wraps a ResponseWriter, and makes the entry in the audit trail when the answer begins.
type recorder struct {
	http.ResponseWriter
	request *http.Request
	note    func(client.AuditEntry)

	mu    sync.Mutex
	grant Grant
	entry client.AuditEntry // its Kind is set once an audited route has admitted the request
	slow  *time.Timer
}

type recorderKey struct{}

func recorderOf(r *http.Request) *recorder { return r.Context().Value(recorderKey{}).(*recorder) }

// audited gives each request a recorder.
func (s *Server) audited(serve http.HandlerFunc) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		rec := &recorder{ResponseWriter: w, request: r, note: s.note, entry: client.AuditEntry{Time: time.Now().UTC()}}
		serve(rec, r.WithContext(context.WithValue(r.Context(), recorderKey{}, rec)))
		rec.answer(http.StatusOK)
	})
}

// AuditKind says how the requests that a route admits are recorded. It is empty for a route that only reads the cluster's state.
func (r Route) AuditKind() client.AuditKind {
	method, path, _ := strings.Cut(r.Pattern, " ")
	switch {
	case path == sessionPath:
		return "" // postSession records the login itself.
	case r.dry:
		return ""
	case method != http.MethodGet:
		return client.AuditChange
	case r.Exports, r.Serve != nil && r.Role >= client.Operate:
		return client.AuditLook
	}
	return ""
}

// admit notes that a request is being carried out.
func (rec *recorder) admit(kind client.AuditKind, body []byte) {
	if kind == "" || rec.note == nil {
		return
	}
	rec.mu.Lock()
	defer rec.mu.Unlock()
	rec.describe(kind, body)
	unanswered := rec.entry
	rec.slow = time.AfterFunc(slowTime, func() { rec.note(unanswered) })
}

func (rec *recorder) describe(kind client.AuditKind, body []byte) {
	e := &rec.entry
	e.ID, e.Kind, e.By = rand.Text()[:12], kind, rec.grant.String()
	e.From, _, _ = net.SplitHostPort(rec.request.RemoteAddr)
	e.Request, e.VM = summarize(rec.request, body)
	switch rec.grant.By {
	case "":
		e.By = anonymous
	case BySocket:
		e.By, e.From = socketUser(rec.request.Context()), BySocket
	}
}

// answer records the request, unless that has been done or it is of no interest.
func (rec *recorder) answer(status int) {
	rec.mu.Lock()
	defer rec.mu.Unlock()
	if rec.entry.Status != 0 || rec.note == nil {
		return
	}
	rec.entry.Status = status
	refused := status >= http.StatusBadRequest && status < http.StatusInternalServerError
	reads := rec.request.Method == http.MethodGet || rec.request.Method == http.MethodHead
	denied := status == http.StatusUnauthorized || status == http.StatusForbidden
	asksForLogin := reads && rec.request.URL.Path == sessionPath && rec.request.Header.Get("Authorization") == "" // as each new browser does
	switch {
	case rec.slow != nil:
		if rec.slow.Stop() && refused { // a slow request keeps the kind of its first entry
			rec.entry.Kind = client.AuditRefusal
		}
	case refused && (denied || !reads) && !asksForLogin:
		rec.describe(client.AuditRefusal, nil)
	default:
		return
	}
	rec.note(rec.entry)
}

func (rec *recorder) WriteHeader(status int) {
	rec.answer(status)
	rec.ResponseWriter.WriteHeader(status)
}

func (rec *recorder) Write(b []byte) (int, error) {
	rec.answer(http.StatusOK)
	return rec.ResponseWriter.Write(b)
}

func (rec *recorder) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, buffered, err := http.NewResponseController(rec.ResponseWriter).Hijack()
	if err == nil {
		rec.answer(http.StatusSwitchingProtocols)
	}
	return conn, buffered, err
}

// Unwrap lets an http.ResponseController flush the answer and set deadlines.
func (rec *recorder) Unwrap() http.ResponseWriter { return rec.ResponseWriter }
