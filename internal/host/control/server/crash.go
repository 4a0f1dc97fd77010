// SPDX-License-Identifier: Apache-2.0

package server

import (
	"net/url"

	"tandem/internal/core/replica"
	"tandem/internal/host/control"
)

func crashOf(r *replica.Replica) *control.Crash {
	record := r.Crashes()
	c := &control.Crash{Count: record.Count, Resets: r.ResetsOnCrash()}
	if record.Down {
		c.Down = record.Cause.String()
	}
	return c
}

func onCrash(reset bool) func(url.Values) (order, error) {
	return plain(func(r *replica.Replica) error {
		r.SetResetOnCrash(reset)
		return nil
	})
}
