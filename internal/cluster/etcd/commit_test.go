// SPDX-License-Identifier: Apache-2.0

package etcd_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/registry"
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

// A write that was taken for dropped does not replace a later one, even one of the next daemon.
func TestLateWrite(t *testing.T) {
	withWatch(t, func(w watched) {
		w.server.SetLate(func() time.Duration { return 5 * time.Second })
		for _, next := range []*etcd.Client{w.reader, w.server.Client(w.T, "a", ""), nil} {
			ctx, cancel := context.WithTimeout(w.Context(), time.Millisecond)
			defer cancel()
			err := w.reader.SaveCopy(ctx, "db", "a", registry.Copy{})
			w.server.Drops.Store(1)
			if err != nil || w.reader.SaveCopy(ctx, "db", "a", registry.Copy{State: "Claiming"}) == nil {
				w.Fatal("only the second write should fail:", err)
			}
			want := "Claiming" // without a later write, it is applied
			if next != nil {
				want, err = "Solo", next.SaveCopy(w.Context(), "db", "a", registry.Copy{State: "Solo"})
			}
			time.Sleep(10 * time.Second)
			if s, _ := w.reader.Latest(); err != nil || s.Copies["db"]["a"].State != want {
				w.Errorf("etcd has %q, want %q (%v)", s.Copies["db"]["a"].State, want, err)
			}
		}
	})
}

// A request that loads the records, and changes one, reads no others.
func TestLoadUsesView(t *testing.T) {
	withWatch(t, func(w watched) {
		scans := w.server.Scans.Load()
		w.add(w.reader, "x", "y")
		if w.shows(w.reader.Load, "xy"); w.server.Scans.Load() != scans {
			w.Error("all records were read")
		}
	})
}
