// SPDX-License-Identifier: Apache-2.0

package node

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/host/snapshot"
)

// rot changes the first byte of a file as a failing drive does, without a new time of modification.
func (d *storeBed) rot(path string) {
	info, err := os.Stat(path)
	d.must(err)
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	d.must(err)
	_, err = f.WriteAt([]byte{'#'}, 0)
	d.must(errors.Join(err, f.Close(), os.Chtimes(path, time.Time{}, info.ModTime())))
}

// verify verifies a VM's data, and returns the result.
func (d *storeBed) verify(vm string) (run client.VerifyRun) {
	d.t.Helper()
	began := time.Now()
	_, err := d.Verify(d.t.Context(), vm, client.VerifyRequest{})
	d.must(err)
	recordstest.Eventually(d.t, "the verification has a result", func() bool {
		all, _ := d.Tasks(d.t.Context(), vm)
		i := slices.IndexFunc(all, func(t client.Task) bool { return t.Kind == client.TaskDiskVerify && t.Began.After(began) && t.Over() })
		return i >= 0 && json.Unmarshal(all[i].Result, &run) == nil
	})
	return run
}

// warns waits until a VM has so many conditions of a kind.
func (d *storeBed) warns(vm string, kind client.ConditionKind, count int) {
	d.t.Helper()
	recordstest.Eventually(d.t, "the status has the right number of "+string(kind), func() bool {
		v, err := d.VM(d.t.Context(), vm)
		return err == nil && len(v.Conditions.Where(func(c client.Condition) bool { return c.Kind == kind })) == count
	})
}

// A damaged snapshot is repaired from the other host. Damage that nothing can repair, there or on a store, is in the status until
// its data is gone, also while the daemon that has found it is down.
func TestDamageIsNamed(t *testing.T) {
	t.Parallel()
	d, stateOfB, stopB := newPairTest(t)
	ctx := t.Context()
	taken, err := d.TakeSnapshot(ctx, "web")
	d.must(err)
	snapshotOn(t, d.Client, "web", "a", "b")
	file := func(state string) string {
		return snapshot.DiskFile(filepath.Join(state, local.SnapshotsDir, "web", taken.Name), 0)
	}
	d.rot(file(stateOfB))
	if run := d.verify("web"); run.Others != 3 || len(run.Damage) != 1 || !run.Damage[0].Repaired || run.Err("web") != nil {
		t.Fatalf("with one damaged copy: %+v", run)
	}
	d.warns("web", condition.DataRepaired, 1)

	for _, path := range []string{file(d.state), file(stateOfB), filepath.Join(d.dir, "web.raw")} {
		d.rot(path)
	}
	if run := d.verify("web"); len(run.Damage) != 3 || run.Err("web") == nil {
		t.Fatalf("with all copies damaged: %+v", run)
	}
	d.warns("web", condition.DataDamaged, 3)
	stopB()
	d.warns("web", condition.DataDamaged, 3)
	runDaemon(t, filepath.Dir(filepath.Dir(stateOfB)), "b")
	d.must(d.DeleteSnapshot(client.Confirmed(ctx), "web", taken.Name))
	d.warns("web", condition.DataDamaged, 1)
}

// Damage that a clone runs into reaches the status, without a verification that anybody has asked for.
func TestCloneFindsDamage(t *testing.T) {
	t.Parallel()
	d := newDisksTest(t)
	d.replicatedVM("db", "then")
	d.rot(diskFile(d.state, "db", string(d.filled("db").Spec.Disks[0])))
	d.must(d.Clone(t.Context(), "db", client.CloneRequest{Name: "copy"}))
	d.warns("db", condition.DataDamaged, 1)
}

// A snapshot does not seal the damage of a store's disk, and the restore of an earlier one ends it.
func TestRestoreOverDamage(t *testing.T) {
	t.Parallel()
	d, ctx := newDisksTest(t), t.Context()
	spec := client.Spec{Image: d.image("image"), CPUs: 1, Memory: 64 << 20, Disks: []client.Disk{client.Disk(d.at + "web")}, Sizes: []uint64{2 << 20}}
	d.must(d.Create(ctx, client.CreateRequest{Name: "web", Spec: spec}))
	d.holds("web", "image")
	taken, err := d.TakeSnapshot(ctx, "web")
	d.must(err)
	snapshotOn(t, d.Client, "web", "a")
	d.rot(filepath.Join(d.dir, "web.raw"))
	recordstest.Eventually(t, "a second snapshot begins", func() bool { _, err := d.TakeSnapshot(ctx, "web"); return err == nil })
	recordstest.Eventually(t, "it fails", func() bool {
		list, _ := d.Snapshots(ctx, "web")
		return len(list) == 2 && list[1].State == client.SnapshotFailed
	})
	d.warns("web", condition.DataDamaged, 1)
	recordstest.Eventually(t, "the restore begins", func() bool {
		return d.RestoreSnapshot(client.Confirmed(ctx), "web", taken.Name, client.RestoreSnapshotRequest{}) == nil
	})
	d.warns("web", condition.DataDamaged, 0)
	d.holds("web", "image")
}
