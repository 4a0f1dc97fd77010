// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"context"
	"maps"
	"slices"
)

// Rehearse tests that a claim could reach etcd. It only reads, and asks one member at a time. Whether etcd accepts writes is the
// same for all VMs, so the daemons test that (Client.Probe).
func (a *Arbiter) Rehearse() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := a.connect(); err != nil {
		return err
	}
	failed := map[string]error{}
	defer a.drop(failed)
	order := slices.Sorted(maps.Keys(a.members))
	first := max(0, slices.Index(order, a.rehearsed))
	for _, at := range slices.Concat(order[first:], order[:first]) {
		_, _, err := a.members[at].read(context.Background(), nil)
		if err == nil {
			a.rehearsed = at
			return nil
		}
		failed[at] = err
	}
	return reason(failed)
}
