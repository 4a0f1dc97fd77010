// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"bytes"
	"context"
	"os"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/bootfiles"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/cluster/node/snapshots"
	"tandem/internal/cluster/node/tasks/taskstest"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/snapshot"
	"tandem/internal/host/volume"
)

// bed is a Filler with the VM db, which is off, and whose replicated disk begins with "then".
type bed struct {
	*taskstest.Host
	filler *Filler
}

func newBed(t *testing.T) *bed {
	t.Parallel()
	b := &bed{}
	b.Host = taskstest.New(t, func(h *taskstest.Host) func(context.Context, *etcd.Client, *registry.Snapshot) {
		lh, rc := h.Local, h.Records
		table, ps := processes.NewTable(lh, rc, nil, nil), peers.NewPeers(lh, rc)
		storage, beat := NewStorage(lh, rc, ps, table, nil, h.Runner), rc.Client().Heartbeat("a")
		catalog := snapshots.NewCatalog(lh, rc, ps, table, nil)
		b.filler = NewFiller(Parts{Local: lh, Records: rc, Finder: bootfiles.NewFinder(lh, rc, ps, nil), Table: table, Catalog: catalog, Storage: storage, Tasks: h.Runner,
			Transfer: snapshots.NewTransfer(lh, rc, ps, nil, nil, catalog, h.Runner)})
		return func(ctx context.Context, c *etcd.Client, s *registry.Snapshot) {
			if beat.Renew(ctx) == nil && beat.Revision() == 0 {
				_ = beat.Save(ctx, registry.Alive{}) // the next turn tries again
			}
			storage.ScanStorage(time.Now())
			storage.ReportStorage(ctx, c, s)
			storage.PruneDisks(ctx, c, s)
		}
	})
	b.Finish(client.TaskCreate, b.create("db", Job{}))
	b.write("then")
	return b
}

func (b *bed) create(name string, f Job) func() error {
	return func() error {
		v := registry.VM{Name: name, Made: time.Now().UTC(), Spec: vmspec.Parse(client.Spec{Disks: []client.Disk{client.Disk(volume.NewReplicated().Address())}, Sizes: []uint64{1 << 20}})}
		f.Empty = true
		c, s := b.Load()
		return b.filler.Begin(b.Admin, v, "a", f, func(ctx context.Context) error { return c.CreateVM(ctx, s, v, registry.Secrets{}) })
	}
}

func (b *bed) vm(name string) registry.VM {
	_, s := b.Load()
	v, _ := s.VM(name)
	return v
}

func (b *bed) file(vm string) string {
	return b.Local.DiskDir(vm).Resolve(b.vm(vm).Spec.Disks[0].Address())
}

func (b *bed) write(content string) {
	b.Must(os.WriteFile(b.file("db"), []byte(content), 0o600), os.Truncate(b.file("db"), 1<<20))
}

func (b *bed) change(do func(*registry.VM)) {
	_, err := b.Records.Change(b.Admin, "db", do)
	b.Must(err)
}

// holds checks that a VM can start from a disk with some content, and whether it is to.
func (b *bed) holds(vm, content string, on bool) {
	b.Helper()
	_, s := b.Load()
	data, err := os.ReadFile(b.file(vm))
	v := b.vm(vm)
	if b.Must(err, observe.CheckStartable(s, v)); !bytes.HasPrefix(data, []byte(content)) || v.Power != on || len(observe.CurrentHosts(s, v)) != 1 {
		b.Fatalf("%s holds %.4q on %v, and is on: %v; want %q, %v", vm, data, observe.CurrentHosts(s, v), v.Power, content, on)
	}
}

// A restore leaves the VM alone until it commits, and is completed after that. Deletion protection stops it at the last moment.
func TestRestoreTask(t *testing.T) {
	b := newBed(t)
	var taken client.SnapshotBegun
	b.Finish(client.TaskSnapshot, func() (err error) { taken, err = b.filler.TakeSnapshot(b.Admin, "db"); return err })
	restore := func() error {
		b.write("now")
		_, err := b.filler.RestoreSnapshot(b.Admin, "db", taken.Name, client.RestoreSnapshotRequest{Stop: true})
		return err
	}
	b.change(func(v *registry.VM) { v.Power = true })
	b.CancelEverywhere(client.TaskRestore, restore, func() { b.holds("db", "now", true) })
	b.holds("db", "then", true)
	b.Finish(client.TaskRestore, restore)
	b.holds("db", "then", true)

	b.Refused(b.Run(client.TaskRestore, restore, func(_, point string) {
		if point == "after-copy" {
			b.change(func(v *registry.VM) { v.Spec.DeletionProtection = true })
		}
	}).Err(), "deletion protection")
	b.holds("db", "now", true)
	b.Refused(restore(), "deletion protection")
	b.change(func(v *registry.VM) { v.Spec.DeletionProtection = false })

	b.Refused(b.Run(client.TaskRestore, restore, func(_, point string) {
		if point == "after-stop" {
			_, err := b.filler.catalog.Delete(b.Admin, "db", taken.Name)
			b.Refused(err, "another task is in the way")
			b.Must(snapshot.Delete(b.Local.SnapshotsOf("db"), taken.Name))
		}
	}).Err(), "its disks are unchanged")
	b.holds("db", "now", true)
}

// A cancelled clone is gone with its disk. The disk of a deleted VM is adopted once, however often that is interrupted.
func TestNewVMTasks(t *testing.T) {
	b := newBed(t)
	b.CancelEverywhere(client.TaskClone, b.create("shop", Job{Of: "db", Slots: []int{0}, Start: true}), func() {
		recordstest.Eventually(t, "the clone is gone", func() bool {
			files, _ := b.Local.DiskDir("shop").List()
			return len(files) == 0 && b.vm("shop").Name == ""
		})
	})
	b.holds("shop", "then", true)

	disk, file := b.vm("db").Spec.Disks[0].Address(), b.file("db")
	c, s := b.Load()
	b.Must(c.ForgetVM(b.Admin, s, "db"))
	b.Finish(client.TaskCreate, b.create("heir", Job{Adopt: map[int]string{0: disk}}))
	b.holds("heir", "then", false)
	if _, err := os.Stat(file); err == nil {
		t.Error("the adopted disk has kept its old name")
	}
}
