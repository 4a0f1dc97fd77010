// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"net/url"
	"strings"
)

// Consequences say what a request destroys. Such a request is refused until it is confirmed.
type Consequences struct {
	Lost []string `json:"lost"` // each is a sentence without its full stop; if there is none, the request needs no confirmation

	Release Release `json:"release,omitempty"` // of the daemon, which names only the losses that its release knows of; absent before 0.12
}

// DryRunPath follows /v1 in the path of a request that is only checked, and answered with its Consequences. It is not a
// parameter, because an older daemon would ignore that and carry out the request.
const DryRunPath = "/dry-run"

type (
	confirmedKey struct{}
	dryRunKey    struct{}
)

// Confirmed returns a context whose requests may destroy data.
func Confirmed(ctx context.Context) context.Context {
	return context.WithValue(ctx, confirmedKey{}, true)
}

// IsConfirmed reports whether a context comes from Confirmed.
func IsConfirmed(ctx context.Context) bool { return ctx.Value(confirmedKey{}) != nil }

// DryRun says what a request would destroy, and changes nothing. The request must be one call of a Client, with the context that
// it is given. The error is ErrOlder if the daemon can't say.
func DryRun(ctx context.Context, request func(context.Context) error) (c Consequences, err error) {
	err = request(context.WithValue(ctx, dryRunKey{}, &c))
	return c, err
}

// gatedPath returns the path for a request that may be a dry run, or confirmed.
func gatedPath(ctx context.Context, path string) string {
	switch {
	case ctx.Value(dryRunKey{}) != nil:
		return DryRunPath + path
	case !IsConfirmed(ctx):
		return path
	}
	path, rest, _ := strings.Cut(path, "?")
	query, _ := url.ParseQuery(rest) // this package has encoded it
	query.Set("force", "yes")
	return path + "?" + query.Encode()
}
