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
		_, s, err := rc.Look(r.Context())
		if err != nil {
			return nil, err
		}
		if v, done := ChangedBy(s, r); done {
			return v, nil
		}
		return do(r.WithContext(context.WithValue(r.Context(), digestKey{}, digestOf(r))))
	}
}

// RequestOf returns the digest of the request that Once is carrying out, or "".
func RequestOf(ctx context.Context) string {
	digest, _ := ctx.Value(digestKey{}).(string)
	return digest
}

// ChangedBy finds the VM that an earlier try of a request has created or changed.
func ChangedBy(s *registry.Snapshot, r *http.Request) (v registry.VM, found bool) {
	digest := digestOf(r)
	for _, v := range s.VMs {
		if !v.Deleted && slices.Contains(v.Requests, digest) {
			return v, true
		}
	}
	return v, false
}

func digestOf(r *http.Request) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %s", r.Header.Get(nodeapi.IdempotencyKey), r.URL.Path, api.Body(r)))
	return fmt.Sprintf("%x", sum[:12])
}
