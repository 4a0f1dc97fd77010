// SPDX-License-Identifier: Apache-2.0

package records

import (
	"context"
	"slices"

	"tandem/internal/cluster/registry"
)

type digestKey struct{}

// WithRequest marks a context as that of a request that may be retried. Whoever changes a VM for it must note RequestOf in
// the VM's record, in the same write as the change.
func WithRequest(ctx context.Context, digest string) context.Context {
	return context.WithValue(ctx, digestKey{}, digest)
}

// RequestOf returns the digest that WithRequest was given, or "".
func RequestOf(ctx context.Context) string {
	digest, _ := ctx.Value(digestKey{}).(string)
	return digest
}

// ChangedBy finds the VM that an earlier try of a request has created or changed.
func ChangedBy(s *registry.Snapshot, digest string) (v registry.VM, found bool) {
	for _, v := range s.VMs {
		if !v.Deleted && slices.Contains(v.Requests, digest) {
			return v, true
		}
	}
	return v, false
}
