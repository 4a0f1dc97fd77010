// SPDX-License-Identifier: Apache-2.0

package etcd_test

import (
	"errors"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/etcd"
)

// A write that changes of the leader have dropped is stored. If it then meets another record, its outcome counts as unknown.
func TestWriteThroughHandover(t *testing.T) {
	withWatch(t, func(w watched) {
		s, _ := w.reader.Latest()
		for _, want := range []error{nil, etcd.ErrSilent} {
			w.server.Drops.Store(2)
			if err := w.reader.SaveNode(w.Context(), s.Clone(), client.Node{Name: "x"}); !errors.Is(err, want) {
				w.Errorf("%v, want %v", err, want)
			}
			w.shows(w.reader.Current, "x")
		}
	})
}
