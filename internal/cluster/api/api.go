// SPDX-License-Identifier: Apache-2.0

// Package api is the HTTP API of a node without what it does: who may do what, how
// answers and errors look, and a stream of events that resumes. What the routes do,
// package node says, and openapi.yaml tells the world.
//
//	Unix socket ── Local ──┐                    ┌─ Route.Do ─► JSON
//	                       ├─► mux ─► role? ────┼─ Route.Serve (streams, consoles)
//	TLS ────────── Remote ─┘                    └─ pages: the dashboard
//
// # Who may do what
//
// Whoever may open the socket may do everything. Over TLS a request is of the role that
// its proof has: a certificate of the cluster's CA is a host's, and hosts may do
// everything; a token has one of three roles. A role includes those below it.
//
//	admin     make and delete VMs, hosts and tokens
//	operate   start, stop, move, evacuate; and use consoles, unless the token says no
//	view      look
//
// A token may also be limited to some VMs (Scope). It can then use only the routes that have a ScopeRule.
//
// A browser keeps its token in a cookie that scripts can't read and other sites can't
// send. Beside that, changes asked for by another site's page are refused, also on the
// socket, which people forward to a port of their own host; there a name that resolves
// to that port is refused too.
//
// # Why does the event stream use one ring buffer instead of a queue per reader?
//
// Each queue would need a bound and a policy for overflow. With one ring, a reader is just a position. A reader that
// falls too far behind fetches the current state, which it must be able to do at its start anyway. Samples bypass the
// ring, because only their latest value matters.
package api

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"tandem/client"
)

// bodyTime is how long a body may take to arrive.
const bodyTime = 30 * time.Second

// Route is one thing that can be asked for. Do answers with JSON; Serve answers itself.
type Route struct {
	Pattern string      // of http.ServeMux
	Summary string      // for the OpenAPI document
	Role    client.Role // that is needed
	Command string      // of tandem, as which the audit trail shows the request; see also audit.Variants
	Do      Handler
	Serve   http.HandlerFunc
	// Inside says how a request would see or change the inside of a guest, or "" if it would not. A route of the
	// role Operate that lacks it is closed to tokens without console rights. It may read the body of a request for Do, if it puts the body back.
	Inside func(*http.Request) string
	// Scoped opens the route to tokens that are limited to some VMs. Without it they are refused.
	Scoped *ScopeRule
	// Exports says that the JSON of a GET route holds users' data, so that the audit trail records who has asked for it.
	Exports bool
	// Destroys says that Do calls Gate. The route then takes force=yes, and has a twin for dry runs.
	Destroys bool

	dry bool // it is that twin
}

// Server serves routes.
type Server struct {
	routes []Route
	mux    *http.ServeMux
	guard  *http.CrossOriginProtection
	find   func(id string) (client.Token, bool)
	unread func() bool // find knows no tokens yet; may be nil
	note   func(client.AuditEntry)
}

// New returns a Server of routes, and of pages for all that is no route. Find looks up a
// token; note gets the entries of the audit trail.
func New(routes []Route, pages http.Handler, find func(id string) (client.Token, bool), note func(client.AuditEntry)) *Server {
	s := &Server{mux: http.NewServeMux(), guard: http.NewCrossOriginProtection(), find: find, note: note}
	s.routes = append(s.ownRoutes(), routes...)
	for _, r := range s.routes {
		if r.Destroys {
			dry := r.dryRun()
			s.mux.HandleFunc(dry.Pattern, s.handler(dry.gated()))
			r = r.gated()
		}
		s.mux.HandleFunc(r.Pattern, s.handler(r))
	}
	s.mux.HandleFunc("/v1/", func(w http.ResponseWriter, r *http.Request) {
		Tell(w, client.Failure{Code: http.StatusNotFound, Reason: client.NoSuch("route"), Err: fmt.Errorf("there is no %s %s: /v1/openapi.yaml lists the routes", r.Method, r.URL.Path)})
	})
	s.mux.Handle("/", pages)
	return s
}

func (s *Server) ownRoutes() []Route {
	return []Route{
		{Pattern: "GET /v1/openapi.yaml", Summary: "This document", Serve: getDocument},
		{Pattern: "GET /v1/session", Summary: "Show the caller's identity and role", Role: client.View, Do: getSession, Scoped: &ScopeRule{}},
		{Pattern: "POST /v1/session", Summary: "Log a browser in", Serve: s.postSession},
		{Pattern: "DELETE /v1/session", Summary: "Log a browser out", Serve: deleteSession},
	}
}

// Routes are all that New was given, and the server's own.
func (s *Server) Routes() []Route { return s.routes }

func (s *Server) handler(r Route) http.HandlerFunc {
	do := func(w http.ResponseWriter, q *http.Request) {
		if err := r.admit(q); err != nil {
			Tell(w, err)
			return
		}
		recorderOf(q).admit(r.AuditKind(), nil)
		r.Serve(w, q)
	}
	if r.Serve == nil {
		do = Answer(func(q *http.Request) (any, error) {
			err := r.admit(q)
			if done, ok := errors.AsType[DoneError](err); ok {
				return r.narrow(q, done.Answer), nil
			}
			if err != nil {
				return nil, err
			}
			recorderOf(q).admit(r.AuditKind(), Body(q))
			answer, err := r.Do(q)
			if err != nil {
				return nil, err
			}
			return r.narrow(q, answer), nil
		})
	}
	return func(w http.ResponseWriter, q *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		if err := Need(q.Context(), r.Role); err != nil {
			Tell(w, err)
			return
		}
		do(w, withTaskHeaders(w, q))
	}
}

// admit applies the limits that a token has besides its role.
func (r Route) admit(q *http.Request) error {
	if err := r.keepInScope(q); err != nil {
		return err
	}
	return r.keepOutside(q)
}

// Answer makes a handler that answers with JSON.
func Answer(f func(*http.Request) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		c := http.NewResponseController(w)
		c.SetReadDeadline(time.Now().Add(bodyTime))
		b, err := io.ReadAll(http.MaxBytesReader(w, r.Body, client.MaxRequest))
		c.SetReadDeadline(time.Time{})
		if err != nil {
			Tell(w, Failf(http.StatusBadRequest, "the request could not be read: %w", err))
			return
		}
		r.Body = io.NopCloser(bytes.NewReader(b))
		v, err := f(r)
		if err != nil {
			Tell(w, err)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		json.NewEncoder(w).Encode(v)
	}
}

// Read reads a request's body; an empty one is a zero.
func Read[T any](r *http.Request) (v T, err error) {
	d := json.NewDecoder(io.LimitReader(r.Body, client.MaxRequest))
	d.DisallowUnknownFields()
	if err = d.Decode(&v); err != nil && !errors.Is(err, io.EOF) {
		return v, Failf(http.StatusBadRequest, "the request body is not the JSON that this route expects: %w", err)
	}
	return v, nil
}

// Body returns the body of a request for Do, and leaves it to be read again.
func Body(r *http.Request) []byte {
	b, _ := io.ReadAll(r.Body) // Answer has it in memory
	r.Body = io.NopCloser(bytes.NewReader(b))
	return b
}

// Peek decodes the body of a request for Do as Read will, and leaves it to be read again.
func Peek[T any](r *http.Request) (T, error) {
	return Read[T](&http.Request{Body: io.NopCloser(bytes.NewReader(Body(r)))})
}

// Fail gives an error its status code.
func Fail(code int, err error) error { return client.Failure{Code: code, Err: err} }

// Failf makes a Failure.
func Failf(code int, format string, args ...any) error {
	return Fail(code, fmt.Errorf(format, args...))
}

// Tell answers with an error: 503, if it has no code of its own.
func Tell(w http.ResponseWriter, err error) {
	f := client.Failure{Code: http.StatusServiceUnavailable}
	errors.As(err, &f)
	p := client.ProblemBody{Error: err.Error(), Code: f.Why()}
	if f.Role != client.Public {
		p.Role = &f.Role
	}
	if f.Code == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", `Bearer realm="tandem"`)
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(f.Code)
	json.NewEncoder(w).Encode(p)
}
