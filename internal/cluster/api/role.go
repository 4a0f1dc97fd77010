// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"tandem/client"
)

// How somebody is known.
const (
	BySocket      = "socket"
	ByCertificate = "certificate"
	ByToken       = "token"
)

// Grant is who asks, and what they may do. The zero Grant is of nobody.
type Grant struct {
	Role    client.Role `json:"role" jsonschema:"enum=view,enum=operate,enum=admin"`
	Name    string      `json:"name,omitempty"` // the name of the token or the host
	By      string      `json:"by" jsonschema:"enum=socket,enum=certificate,enum=token"`
	Expires time.Time   `json:"expires,omitzero"`
	// NoConsole is of a Token.
	NoConsole bool `json:"no_console,omitempty"`
	client.Scope
	holds func() bool
}

// Holds reports that a Grant has not ended: what lasts is to ask again and again.
func (g Grant) Holds() bool { return g.holds == nil || g.holds() }

func (g Grant) String() string {
	if g.Name == "" {
		return g.By
	}
	return g.By + " " + g.Name
}

// holdEvery is how often what lasts looks whether its Grant still holds.
const holdEvery = time.Second

// While returns a context that ends when who asks may not any more.
func While(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	g := Who(ctx)
	if g.holds == nil {
		return ctx, cancel
	}
	go func() {
		defer cancel()
		t := time.NewTicker(holdEvery)
		defer t.Stop()
		for g.Holds() {
			select {
			case <-ctx.Done():
				return
			case <-t.C:
			}
		}
	}()
	return ctx, cancel
}

type grantKey struct{}

// Who asks.
func Who(ctx context.Context) Grant {
	g, _ := ctx.Value(grantKey{}).(Grant)
	return g
}

// Need refuses what the one who asks may not do.
func Need(ctx context.Context, role client.Role) error {
	g := Who(ctx)
	remedy := fmt.Sprintf("tandem cluster token create --role %s creates such a token", role)
	switch {
	case g.Role >= role:
		return nil
	case g.Role == client.Public:
		return client.Failure{Code: http.StatusUnauthorized, Err: fmt.Errorf("this needs the role %s: log in with a token; %s", role, remedy), Role: role}
	}
	return client.Failure{Code: http.StatusForbidden, Err: fmt.Errorf("this needs the role %s, and %s has %s; %s", role, g, g.Role, remedy), Role: role}
}

// keepOutside refuses a request that reaches the inside of a guest, if its token has no console rights.
func (r Route) keepOutside(q *http.Request) error {
	g := Who(q.Context())
	if !g.NoConsole || g.Role >= client.Admin || r.Inside == nil && r.Role != client.Operate {
		return nil
	}
	how := "use this route"
	if r.Inside != nil {
		how = r.Inside(q)
	}
	if how != "" {
		return client.Failure{Code: http.StatusForbidden, Err: fmt.Errorf("%s may not %s: log in with a token that was created without --no-console", g, how), Role: client.Admin}
	}
	return nil
}

// Local serves the socket: who may open it may do everything.
func (s *Server) Local() http.Handler {
	return s.audited(func(w http.ResponseWriter, r *http.Request) {
		if err := plainHost(r.Host); err != nil {
			Tell(w, err)
			return
		}
		s.serve(w, r, Grant{Role: client.Admin, By: BySocket})
	})
}

// plainHost refuses names that somebody else's DNS server could lead to a port which a
// user has forwarded to the socket.
func plainHost(host string) error {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	if net.ParseIP(strings.Trim(host, "[]")) == nil && strings.Contains(host, ".") {
		return Failf(http.StatusForbidden, "the socket does not accept the host name %q: use localhost or an IP address", host)
	}
	return nil
}

// Remote serves TLS, where each request proves who asks.
func (s *Server) Remote() http.Handler {
	return s.audited(func(w http.ResponseWriter, r *http.Request) {
		g, err := s.identify(r)
		if err != nil {
			if !errors.Is(err, errUnread) {
				http.SetCookie(w, cookie("", -1))
			}
			Tell(w, err)
			return
		}
		s.serve(w, r, g)
	})
}

func (s *Server) serve(w http.ResponseWriter, r *http.Request, g Grant) {
	recorderOf(r).grant = g
	if err := s.guard.Check(r); err != nil {
		Tell(w, Failf(http.StatusForbidden, "requests from pages of other sites are refused (%w)", err))
		return
	}
	var h http.Handler = s.mux
	if g.Role != client.Public { // a stranger's connection may be closed at any time
		h = Holding(h)
	}
	h.ServeHTTP(w, r.WithContext(WithGrant(r.Context(), g)))
}

// errToken is told of tokens that are of no use any more, and of wrong ones.
var errToken = errors.New("this token is not known: it was revoked, has expired or was copied incompletely; log in with another token")

// errUnread keeps a browser logged in while its server starts.
var errUnread = errors.New("this host has not read the cluster's tokens yet: try again when it has a quorum, or ask another host")

// Awaiting returns s, which calls no token wrong while unread reports that the tokens are not known yet.
func (s *Server) Awaiting(unread func() bool) *Server {
	s.unread = unread
	return s
}

func (s *Server) isUnread() bool { return s.unread != nil && s.unread() }

// identify returns the rights of a request. One without credentials has none. An invalid token is an error, except in
// the cookie of a request for the dashboard's pages or its login, so that the user can log in again.
func (s *Server) identify(r *http.Request) (Grant, error) {
	text, bearer := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	if !bearer {
		if c, err := r.Cookie(cookieName); err == nil {
			text = c.Value
		}
	}
	if text == "" {
		if r.TLS != nil && len(r.TLS.VerifiedChains) > 0 {
			return Grant{Role: client.Admin, Name: r.TLS.VerifiedChains[0][0].Subject.CommonName, By: ByCertificate}, nil
		}
		return Grant{}, nil
	}
	g, ok := s.granted(text)
	if !ok && s.isUnread() && strings.HasPrefix(r.URL.Path, "/v1/") {
		return Grant{}, Fail(http.StatusServiceUnavailable, errUnread)
	}
	if !ok && (bearer || strings.HasPrefix(r.URL.Path, "/v1/") && r.URL.Path != sessionPath) {
		return Grant{}, client.Failure{Code: http.StatusUnauthorized, Err: errToken, Role: client.View}
	}
	return g, nil
}

// granted is what a token allows.
func (s *Server) granted(text string) (Grant, bool) {
	t, ok := s.check(text)
	if !ok {
		return Grant{}, false
	}
	return Grant{Role: t.Role, Name: t.Name, By: ByToken, Expires: t.Expires, NoConsole: t.NoConsole, Scope: t.Scope,
		holds: func() bool { _, ok := s.check(text); return ok }}, true
}

// WithGrant returns a context in which somebody asks.
func WithGrant(ctx context.Context, g Grant) context.Context {
	return context.WithValue(ctx, grantKey{}, g)
}
