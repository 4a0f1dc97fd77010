// SPDX-License-Identifier: Apache-2.0

package api

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"tandem/client"
)

// The parts of the daemon know nothing of HTTP: they take a context, names and decoded requests. These adapters turn them into handlers.

// Handler answers a request with a value that is sent as JSON.
type Handler = func(*http.Request) (any, error)

// nameIn returns the first wildcard of a request's path.
func nameIn(r *http.Request) string {
	_, rest, _ := strings.Cut(r.Pattern, "{")
	wildcard, _, _ := strings.Cut(rest, "}")
	return r.PathValue(wildcard)
}

// Plain serves a route that has no arguments.
func Plain[R any](do func(context.Context) (R, error)) Handler {
	return func(r *http.Request) (any, error) { return do(r.Context()) }
}

// Named serves a route whose path names something.
func Named[R any](do func(ctx context.Context, name string) (R, error)) Handler {
	return func(r *http.Request) (any, error) { return do(r.Context(), nameIn(r)) }
}

// WithQuery serves a route that has parameters.
func WithQuery[R any](do func(context.Context, url.Values) (R, error)) Handler {
	return func(r *http.Request) (any, error) { return do(r.Context(), r.URL.Query()) }
}

// NamedWithQuery is Named and WithQuery.
func NamedWithQuery[R any](do func(context.Context, string, url.Values) (R, error)) Handler {
	return func(r *http.Request) (any, error) { return do(r.Context(), nameIn(r), r.URL.Query()) }
}

// WithBody serves a route that takes JSON.
func WithBody[Q, R any](do func(context.Context, Q) (R, error)) Handler {
	return func(r *http.Request) (any, error) {
		q, err := Read[Q](r)
		if err != nil {
			return nil, err
		}
		return do(r.Context(), q)
	}
}

// NamedWithBody is Named and WithBody.
func NamedWithBody[Q, R any](do func(context.Context, string, Q) (R, error)) Handler {
	return func(r *http.Request) (any, error) {
		return WithBody(func(ctx context.Context, q Q) (R, error) { return do(ctx, nameIn(r), q) })(r)
	}
}

// Digest identifies a request by its idempotency key, its path and its body.
func Digest(r *http.Request) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %s", r.Header.Get(client.IdempotencyKey), r.URL.Path, Body(r)))
	return fmt.Sprintf("%x", sum[:12])
}

// WaitTime returns how long a request is willing to wait.
func WaitTime(query url.Values) (time.Duration, error) {
	const longest = 10 * time.Minute
	text := cmp.Or(query.Get("timeout"), "30s")
	limit, err := time.ParseDuration(text)
	if err != nil || limit < 0 || limit > longest {
		return 0, Refuse("timeout=%.40s: give a duration from 0s to %v", text, longest)
	}
	return limit, nil
}
