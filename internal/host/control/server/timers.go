// SPDX-License-Identifier: Apache-2.0

package server

import (
	"errors"
	"net/url"
	"time"

	"tandem/internal/core/ft"
	"tandem/internal/core/replica"
)

func timersOrder(q url.Values) (order, error) {
	timeout, badTimeout := time.ParseDuration(q.Get("timeout"))
	lag, badLag := time.ParseDuration(q.Get("max-lag"))
	if badTimeout != nil || badLag != nil {
		return nil, errors.New("this command needs a timeout and a max-lag, such as timeout=300ms and max-lag=100ms")
	}
	return func(r *replica.Replica) error {
		return r.SetTimers(ft.Timers{Timeout: ft.Time(timeout), Lag: ft.Time(lag)})
	}, nil
}
