// SPDX-License-Identifier: Apache-2.0

package records

import (
	"bytes"
	"errors"
	"io"
	"net/http"

	"tandem/api"
	"tandem/etcd"
)

// conflictTries is how often a request is carried out before its client is told of the conflict.
const conflictTries = 8

// RetryConflicts repeats a route that reads a record and writes it back, if somebody else wrote the record in between.
// The daemons write the records of hosts, VMs and schedules by themselves, so even a lone client meets conflicts.
func RetryConflicts(do func(*http.Request) (any, error)) func(*http.Request) (any, error) {
	return func(r *http.Request) (any, error) {
		body := api.Body(r)
		for try := 1; ; try++ {
			r.Body = io.NopCloser(bytes.NewReader(body))
			answer, err := do(r)
			if try == conflictTries || !errors.Is(err, etcd.ErrChanged) {
				return answer, err
			}
		}
	}
}
