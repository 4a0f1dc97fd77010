// SPDX-License-Identifier: Apache-2.0

package server

import (
	"net/url"

	"tandem/internal/core/replica"
	"tandem/internal/host/control"
)

func followersOf(r *replica.Replica) (backups, passive []control.Follower) {
	for _, f := range r.Followers() {
		x := control.Follower{Owner: f.Name, Address: f.Address, State: f.State.String(), LagSeconds: seconds(f.Lag), RoundTrip: seconds(f.Trip),
			Acknowledged: uint64(f.Acked), Executed: uint64(f.Backup.Executed)}
		if f.Passive {
			passive = append(passive, x)
		} else {
			backups = append(backups, x)
		}
	}
	return backups, passive
}

func laggardOf(r *replica.Replica) *control.Laggard {
	if l := r.Laggard(); l.Name != "" {
		return &control.Laggard{Owner: l.Name, Why: string(l.Why)}
	}
	return nil
}

// naming is a command that may name a follower in a parameter.
func naming(parameter string, do func(*replica.Replica, string) error) func(url.Values) (order, error) {
	return func(q url.Values) (order, error) {
		return func(r *replica.Replica) error { return do(r, q.Get(parameter)) }, nil
	}
}
