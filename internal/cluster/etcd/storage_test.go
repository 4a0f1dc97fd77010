// SPDX-License-Identifier: Apache-2.0

package etcd_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"testing"
	"testing/synctest"

	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/registry"
)

// report saves a host's report of thirty idle disks and one with a count, checks that every reader gets it, and returns
// how many bytes of records were written.
func (w watched) report(count, free uint64) (written int) {
	w.Helper()
	st := registry.Storage{Free: free, VMs: map[string]registry.DiskFiles{"busy": {Disks: map[string]registry.DiskFile{"d": {Series: 1, Count: count}}}}}
	for i := range 30 {
		st.VMs[fmt.Sprint("idle", i)] = registry.DiskFiles{Disks: map[string]registry.DiskFile{"d": {Series: 1, Count: 7}}}
	}
	s, err := w.writer.Load(w.Context())
	if err != nil {
		w.Fatal(err)
	}
	if err := w.writer.SaveStorage(w.Context(), s, "b", &st); err != nil {
		w.Fatal(err)
	}
	synctest.Wait()
	for _, read := range []func(context.Context) (*registry.Snapshot, error){w.writer.Load, w.reader.Current} {
		if got, err := read(w.Context()); err != nil || !reflect.DeepEqual(got.Storage["b"], st) {
			w.Fatalf("the report with the count %d was not read back: %v", count, err)
		}
	}
	for key, revision := range s.Mods {
		if revision > s.Revision {
			written += len(s.Stored[key])
		}
	}
	return written
}

// The progress of one disk is written without the idle ones, and does not outlast a later report.
func TestProgress(t *testing.T) {
	withWatch(t, func(w watched) {
		w.report(1, 100)
		for _, count := range []uint64{2, 5} {
			if written := w.report(count, 100); written != len(`{"busy":{"d":2}}`) {
				t.Errorf("the count %d took %d bytes", count, written)
			}
		}
		w.report(6, 50)
		w.report(8, 50)
		w.report(6, 50)
	})
}

// A witness's guard is not raised for progress, but for any other write. A server's is raised for both.
func TestSparingGuard(t *testing.T) {
	for name, c := range map[string]struct {
		remember func(*etcd.Client) error
		free     uint64
		notices  bool
	}{
		"a witness and progress": {(*etcd.Client).RememberSparingly, 100, false},
		"a witness and a report": {(*etcd.Client).RememberSparingly, 50, true},
		"a server and progress":  {(*etcd.Client).Remember, 100, true},
	} {
		withWatch(t, func(w watched) {
			w.report(1, 100)
			restore := w.server.Backup()
			w.report(2, c.free)
			if err := c.remember(w.reader); err != nil {
				w.Fatal(err)
			}
			restore()
			if _, err := w.reader.Load(w.Context()); errors.Is(err, etcd.ErrForgot) != c.notices {
				w.Errorf("%s: after a restore: %v", name, err)
			}
		})
	}
}
