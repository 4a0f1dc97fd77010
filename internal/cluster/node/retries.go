// SPDX-License-Identifier: Apache-2.0

package node

import (
	"bytes"
	"errors"
	"io"
	"net/http"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/records"
)

// # Why is an idempotency key kept in the VM's record?
//
// The key is then written in the same transaction as the change, so every host gives the right answer to a retry, even
// if the first host died in between. A separate table of requests would have entries whose outcome nobody knows.

const (
	// maxKey bounds an idempotency key, in bytes.
	maxKey = 255
	// conflictTries is how often a request is carried out before its client is told of the conflict.
	conflictTries = 8
)

// once makes a route safe to retry. If a VM's record has the request's digest, any host answers with that record and changes nothing.
func (n *Node) once(do api.Handler) api.Handler {
	return func(r *http.Request) (any, error) {
		switch key := r.Header.Get(client.IdempotencyKey); {
		case key == "":
			return do(r)
		case len(key) > maxKey:
			return nil, api.Refuse("the header %s has %d bytes: give at most %d, such as a UUID", client.IdempotencyKey, len(key), maxKey)
		}
		_, s, err := n.records.Load(r.Context())
		if err != nil {
			return nil, err
		}
		digest := api.Digest(r)
		if v, done := records.ChangedBy(s, digest); done {
			return v, nil
		}
		return do(r.WithContext(records.WithRequest(r.Context(), digest)))
	}
}

// retrying repeats a route that reads a record and writes it back, if somebody else wrote the record in between.
// The daemons write the records of hosts, VMs and schedules by themselves, so even a lone client meets conflicts.
func retrying(do api.Handler) api.Handler {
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
