// SPDX-License-Identifier: Apache-2.0

package api

import (
	"context"
	"errors"
	"net/http"
	"strings"

	"tandem/client"
	"tandem/internal/base/release"
)

// consent is what the sender of a request has said about its losses.
type consent int

const (
	notGiven consent = iota + 1
	given            // force=yes
	onlyAsks         // a dry run
)

type consentKey struct{}

// Gate decides whether a request may destroy something. The handler of each route with Destroys calls it after its checks and
// before its first change, also if nothing is lost, and returns its error. Each loss is a sentence without its full stop.
// Work that no such route has asked for passes, because it was confirmed when it began.
func Gate(ctx context.Context, lost ...string) error {
	switch said, _ := ctx.Value(consentKey{}).(consent); {
	case said == onlyAsks:
		return DoneError{Answer: client.Consequences{Lost: append([]string{}, lost...), Release: client.Release(release.Current)}}
	case said == notGiven && len(lost) > 0:
		return client.AskForConfirmation("%s", strings.Join(lost, "; "))
	}
	return nil
}

// Confirm is for a request whose body gives the consent. A dry run stays one.
func Confirm(ctx context.Context) context.Context {
	if ctx.Value(consentKey{}) != notGiven {
		return ctx
	}
	return context.WithValue(ctx, consentKey{}, given)
}

// IsConfirmed reports whether Gate would let any loss pass. A handler may then skip a slow search for losses.
func IsConfirmed(ctx context.Context) bool { return ctx.Value(consentKey{}) == given }

// gated returns the route with a handler whose calls of Gate know what the sender has said.
func (r Route) gated() Route {
	do, dry := r.Do, r.dry
	r.Do = func(q *http.Request) (any, error) {
		said := notGiven
		switch force := q.URL.Query().Get("force"); {
		case force != "" && force != "yes":
			return nil, Refuse("force=%.20s: give force=yes, or leave it out", force)
		case dry:
			said = onlyAsks
		case force == "yes":
			said = given
		}
		answer, err := do(q.WithContext(context.WithValue(q.Context(), consentKey{}, said)))
		if done, is := errors.AsType[DoneError](err); is {
			return done.Answer, nil
		}
		return answer, err
	}
	return r
}

// dryRun returns the route that only says what this one would destroy. It needs the same rights.
func (r Route) dryRun() Route {
	r.Pattern, r.dry = strings.Replace(r.Pattern, " /v1", " /v1"+client.DryRunPath, 1), true
	return r
}
