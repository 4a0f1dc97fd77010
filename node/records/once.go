// SPDX-License-Identifier: Apache-2.0

package records

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"slices"

	"tandem/api"
	"tandem/nodeapi"
	"tandem/registry"
)

// maxKey bounds an idempotency key, in bytes.
const maxKey = 255

type digestKey struct{}

// Once makes a route safe to retry. The route must note RequestOf in the VM's record, in the same write as its
// change. If a record has the request's digest, any host answers with that record and changes nothing.
func (rc *Records) Once(do func(*http.Request) (any, error)) func(*http.Request) (any, error) {
	return func(r *http.Request) (any, error) {
		key := r.Header.Get(nodeapi.IdempotencyKey)
		switch {
		case key == "":
			return do(r)
		case len(key) > maxKey:
			return nil, api.Refuse("the header %s has %d bytes: give at most %d, such as a UUID", nodeapi.IdempotencyKey, len(key), maxKey)
		}
		sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %s", key, r.URL.Path, api.Body(r)))
		digest := fmt.Sprintf("%x", sum[:12])
		if v, done, err := rc.changedBy(r.Context(), digest); done || err != nil {
			return v, err
		}
		return do(r.WithContext(context.WithValue(r.Context(), digestKey{}, digest)))
	}
}

// RequestOf returns the digest of the request that Once is carrying out, or "".
func RequestOf(ctx context.Context) string {
	digest, _ := ctx.Value(digestKey{}).(string)
	return digest
}

// changedBy finds the VM that a request has created or changed.
func (rc *Records) changedBy(ctx context.Context, digest string) (v registry.VM, found bool, err error) {
	_, s, err := rc.Look(ctx)
	if err != nil {
		return v, false, err
	}
	for _, v := range s.VMs {
		if !v.Deleted && slices.Contains(v.Requests, digest) {
			return v, true, nil
		}
	}
	return v, false, nil
}
