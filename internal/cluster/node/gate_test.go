// SPDX-License-Identifier: Apache-2.0

package node

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/node/diskuse"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/services/filedisk"
)

// A request that destroys data names the loss in a dry run, is refused without a confirmation, and is carried out with one.
func TestLossesNeedConfirmation(t *testing.T) {
	t.Parallel()
	d, ctx := newDisksTest(t), t.Context()
	d.replicatedVM("db", "then", "replicated")
	disks, name := d.filled("db").Spec.Disks, d.snapshot("db", "a")
	root := diskFile(d.state, "db", string(disks[0]))
	d.must(os.WriteFile(root, whole("now", 2<<20), 0o600))

	detach := func(ctx context.Context) error { return d.Detach(ctx, "db", client.DetachRequest{Slot: 1}) }
	if found, err := client.DryRun(ctx, detach); err != nil || len(found.Lost) > 0 || d.filled("db").Spec.Disks[1] == client.EmptyDrive {
		t.Errorf("the dry run of a harmless request: %v, %v", found, err)
	}
	for _, c := range []struct {
		names, before string
		request       func(context.Context) error
	}{
		{name, "now", func(ctx context.Context) error {
			return d.RestoreSnapshot(ctx, "db", name, client.RestoreSnapshotRequest{})
		}},
		{name, "then", func(ctx context.Context) error { return d.DeleteSnapshot(ctx, "db", name) }},
		{string(disks[1]), "then", func(ctx context.Context) error { return d.DeleteDisk(ctx, string(disks[1])) }},
		{string(disks[0]), "then", func(ctx context.Context) error { return d.DeleteWithDisks(ctx, "db") }},
	} {
		if d.filled("db"); c.names == string(disks[1]) {
			d.must(detach(ctx))
		}
		if found, err := client.DryRun(ctx, c.request); err != nil || !strings.Contains(strings.Join(found.Lost, " "), c.names) {
			t.Errorf("the dry run does not name %s: %v, %v", c.names, found, err)
		}
		if err := c.request(ctx); !client.NeedsConfirmation.Is(err) {
			t.Errorf("%s is not guarded: %v", c.names, err)
		}
		d.filled("db")
		d.fileHolds(root, c.before)
		d.must(c.request(client.Confirmed(ctx)))
	}
}

// A VM's definition is not deleted without a confirmation, even if its disks stay.
func TestDefinitionNeedsConfirmation(t *testing.T) {
	t.Parallel()
	d, ctx := newDisksTest(t), t.Context()
	d.replicatedVM("db", "then")
	if why, asks := client.Unconfirmed(d.Delete(ctx, "db")); !asks || !strings.Contains(why, "the definition of db") {
		t.Errorf("the deletion asks: %v, %q", asks, why)
	}
	d.filled("db")
}

// The dry run of a change changes nothing.
func TestDryRunOfChanges(t *testing.T) {
	t.Parallel()
	d, ctx := newDisksTest(t), t.Context()
	d.replicatedVM("db", "root")
	d.filled("db")
	for _, request := range []func(context.Context) error{
		func(ctx context.Context) error { return d.ChangeVM(ctx, "db", client.VMChange{FT: new(true)}) },
		func(ctx context.Context) error {
			return d.Schedule(ctx, "db", client.ScheduleRequest{Every: 3600, Keep: 1})
		},
	} {
		_, err := client.DryRun(ctx, request)
		if v := d.filled("db"); err != nil || v.FT || v.Schedule != nil {
			t.Errorf("after a dry run (%v), FT is %v and the schedule %v", err, v.FT, v.Schedule)
		}
	}
}

// A disk that was filled from an image or a snapshot has checksums before a guest or a verification has touched it.
func TestFilledDisksHaveChecksums(t *testing.T) {
	t.Parallel()
	d, ctx := newDisksTest(t), t.Context()
	d.replicatedVM("db", "then")
	root, name := diskFile(d.state, "db", string(d.filled("db").Spec.Disks[0])), d.snapshot("db", "a")
	for _, source := range []string{"an image", "a snapshot"} {
		f, err := os.Open(root)
		d.must(err)
		sums, other := filedisk.NewChecker(f, 2<<20), bytes.Repeat([]byte("rot!"), 128)
		if err := sums.Check(other, 0); !errors.Is(err, filedisk.ErrDamaged) {
			t.Errorf("other data passes for that from %s: %v", source, err)
		}
		sums.Close()
		d.must(errors.Join(f.Close(), d.RestoreSnapshot(client.Confirmed(ctx), "db", name, client.RestoreSnapshotRequest{})))
		d.filled("db")
	}
}

// The target of a move counts as empty only if all of it can be read, and is zero.
func TestTargetWithData(t *testing.T) {
	t.Parallel()
	d, ctx := newDisksTest(t), t.Context()
	d.replicatedVM("db", "root", d.at+"data")
	if why := diskuse.WhyNotEmpty(ctx, d.at+"data"); why != "" {
		t.Errorf("a new disk %s", why)
	}
	d.must(os.WriteFile(filepath.Join(d.dir, "data.raw"), append(make([]byte, 2<<20-1), 1), 0o600))
	for _, disk := range []string{"data", "missing"} {
		if diskuse.WhyNotEmpty(ctx, d.at+disk) == "" {
			t.Errorf("%s counts as empty", disk)
		}
	}
}

// A host may leave unless machines that have a quorum now would lose it.
func TestLossOfQuorum(t *testing.T) {
	type heard = map[string]bool
	for name, c := range map[string]struct {
		voters, members heard
		loses           bool
	}{
		"three are up":    {heard{"a": true, "b": true, "w": true}, heard{"a": true, "b": true, "w": true}, false},
		"one is down":     {heard{"a": true, "b": true, "w": false}, heard{"a": true, "b": true, "w": false}, true},
		"the only voter":  {heard{"a": true}, heard{"a": true, "b": true}, true},
		"it has no vote":  {heard{"b": true}, heard{"a": true, "b": true}, false},
		"a single host":   {heard{"a": true}, heard{"a": true}, false},
		"the rest is off": {heard{"a": true, "b": false, "w": false}, heard{"a": true, "b": false, "w": false}, false},
	} {
		if lost := lossOfQuorum(records.Votes{Up: c.voters, Present: c.members}, "a"); len(lost) > 0 != c.loses {
			t.Errorf("%s: %q", name, lost)
		}
	}
}

// No backup brings back a token that this cluster has revoked.
func TestRevokedTokenStaysRevoked(t *testing.T) {
	t.Parallel()
	d, ctx := newDisksTest(t), t.Context()
	_, err := d.CreateToken(ctx, client.TokenRequest{Name: "contractor", Role: client.Admin})
	d.must(err)
	b, err := d.Backup(ctx)
	d.must(err)
	d.must(d.RevokeToken(ctx, b.Tokens[0].ID))
	if err := d.Restore(ctx, client.RestoreRequest{Token: &b.Tokens[0]}); !client.TokenRevoked.Is(err) {
		t.Errorf("the restore of a revoked token: %v", err)
	}
}

// A new VM neither lists nor restores nor clones the snapshots of a deleted VM of its name, but they can still be found and deleted.
func TestNamesakeInheritsNoSnapshots(t *testing.T) {
	t.Parallel()
	d, ctx := newDisksTest(t), t.Context()
	d.replicatedVM("db", "first")
	name := d.snapshot("db", "a")
	d.must(d.Delete(client.Confirmed(ctx), "db"))
	recordstest.Eventually(t, "db is gone", func() bool { _, err := d.VM(ctx, "db"); return client.Missing(err) })
	d.replicatedVM("db", "second")

	if own, err := d.Snapshots(ctx, "db"); err != nil || len(own) > 0 {
		t.Errorf("the new VM has the snapshots %v, %v", own, err)
	}
	d.refused(d.RestoreSnapshot(client.Confirmed(ctx), "db", name, client.RestoreSnapshotRequest{}), "an earlier VM")
	d.refused(d.Clone(ctx, "db", client.CloneRequest{Name: "copy", Snapshot: name}), "an earlier VM")
	if all, err := d.AllSnapshots(ctx, "db"); err != nil || !slices.ContainsFunc(all, func(s client.SnapshotInfo) bool { return s.Former }) {
		t.Errorf("all snapshots are %v, %v", all, err)
	}
	d.must(d.DeleteSnapshot(client.Confirmed(ctx), "db", name))
}

// A change of a schedule keeps its time of day, also while a snapshot is overdue because the VM is off.
func TestScheduleKeepsItsTime(t *testing.T) {
	t.Parallel()
	d, ctx := newDisksTest(t), t.Context()
	d.must(d.Create(ctx, client.CreateRequest{Name: "db", Spec: client.Spec{Kernel: "/kernel", CPUs: 1, Memory: 64 << 20}}))
	for _, in := range []time.Duration{5 * time.Hour, -5 * time.Hour} {
		first := time.Now().Add(in).Truncate(time.Minute)
		d.must(d.Schedule(ctx, "db", client.ScheduleRequest{Every: 86400, Keep: 7, First: &first}))
		d.must(d.Schedule(ctx, "db", client.ScheduleRequest{Every: 86400, Keep: 9}))
		v, err := d.VM(ctx, "db")
		if d.must(err); !v.Schedule.Next.Equal(first) {
			t.Errorf("the snapshot of %v is now due at %v", first, v.Schedule.Next)
		}
	}
}

// A change with two risks names both, because one yes accepts both.
func TestChangeNamesAllRisks(t *testing.T) {
	t.Parallel()
	d, ctx := newDisksTest(t), t.Context()
	d.must(d.Create(ctx, client.CreateRequest{Name: "db", Spec: client.Spec{Kernel: "/kernel", CPUs: 1, Memory: 256 << 20}}))
	c := connect(t, d.state)
	s, err := c.Load(ctx)
	d.must(err)
	v, _ := s.VM("db")
	v.Made = v.Made.AddDate(0, -1, 0)
	v.Spec = v.Spec.Edit(func(s *client.Spec) { s.Archive = "offsite" })
	d.must(c.SaveVM(ctx, s, v))
	less := client.Changes{"archive": []byte(`"none"`), "archive_keep": []byte(`"1h"`)}
	for _, q := range []client.VMChange{{Settings: less}, {Settings: less, Memory: new(int64(8 << 20))}} {
		why, _ := client.Unconfirmed(d.ChangeVM(ctx, "db", q))
		if !strings.Contains(why, "one moment a day") || strings.Contains(why, "unlikely to boot") != (q.Memory != nil) {
			t.Errorf("the question is %q", why)
		}
	}
}
