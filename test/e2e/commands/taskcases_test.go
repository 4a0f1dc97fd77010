// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package commands

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/node"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/host/volume"
	"tandem/test/lab"
)

// taskCase begins one task on a taskLab. Whatever happens, db must hold its present afterwards, and nothing may be left.
type taskCase struct {
	kind client.TaskKind
	name string
	// begin prepares the bed, and returns the command for the server a.
	begin func(*taskLab) string
	// check checks a task that is done or undone, and takes back what begin and a task that is done have made.
	check func(b *taskLab, done bool)
}

func always(command string) func(*taskLab) string {
	return func(b *taskLab) string {
		return strings.NewReplacer("IMAGE", b.image, "SNAPSHOT", b.snapshot, "MOMENT", b.moment).Replace(command)
	}
}

// withIdleVM first makes the VM new, which is off and has its only disk on b.
func withIdleVM(command string) func(*taskLab) string {
	return func(b *taskLab) string {
		b.Ask("a", "create", "new", "--image", b.image, "--memory", "256M", "--disk", "replicated", "--host", "b")
		return command
	}
}

func makesVM(holds int) func(*taskLab, bool) {
	return func(b *taskLab, done bool) {
		if done {
			b.holds("new", holds)
			b.destroy("new")
		}
	}
}

func goesBack(b *taskLab, done bool) {
	if done {
		b.holds("db", past)
		b.hold(2)
	}
}

// withPartner first makes the VM new, which has an archive. At the moment in the command, it and db held their past.
func withPartner(command string) func(*taskLab) string {
	return func(b *taskLab) string {
		b.Ask("a", "create", "new", "--image", b.image, "--memory", "256M", "--disk", "replicated", "--disk", "replicated,size=16M", "--host", "b",
			"--archive", "offsite", "--archive-verify", "0", "--start")
		b.Must(b.Login("a", "new").Cmd.Process.Kill())
		holdBoth := func(digit int) {
			for _, vm := range []string{"db", "new"} {
				b.number(vm, holdCommand(digit))
				b.Archived("w", vm, time.Now())
			}
		}
		holdBoth(1)
		moment := lab.TimeArgument(time.Now())
		time.Sleep(200 * time.Millisecond)
		holdBoth(2)
		return strings.NewReplacer("MOMENT", moment, "VAULT", b.Path("vault")).Replace(command)
	}
}

func bothOrNone(b *taskLab, done bool) {
	b.holds("new", map[bool]int{true: past, false: present}[done])
	b.destroy("new")
	goesBack(b, done)
}

func changesNothing(*taskLab, bool) {}

func (b *taskLab) asTold(done, is bool, what string) {
	b.T.Helper()
	if is != done {
		b.Fatalf("the task is done: %v; but %s: %v", done, what, is)
	}
}

// hasImage checks that the VM new has the image's disk on a host, or on any.
func (b *taskLab) hasImage(host string) {
	b.Until("a current copy of the disk", time.Minute, func() bool {
		return slices.ContainsFunc(b.Disks("w"), func(f client.ReplicatedFile) bool {
			return f.VM == "new" && f.Host == cmp.Or(host, f.Host) && f.State == client.DiskCurrent && lab.CompareDisks(f.Path, filepath.Join(b.image, "disk.raw")) == nil
		})
	})
}

var taskCases = []taskCase{
	{client.TaskCreate, "image", always("create new --image IMAGE --memory 256M --disk replicated --disk " + taskStore + "new,size=16M --host b"), func(b *taskLab, done bool) {
		if done {
			b.hasImage("")
			b.destroy("new")
		}
	}},
	{client.TaskClone, "running", always("clone db new --start --ft=false"), makesVM(bootedPresent)},
	{client.TaskRestore, "resume", always("snapshot restore db SNAPSHOT --yes --resume"), goesBack},
	{client.TaskRewind, "itself", always("rewind db --to MOMENT --yes"), goesBack},
	{client.TaskRewind, "second", always("rewind db --to MOMENT --as new"), makesVM(past)},
	{client.TaskGroupRewind, "both", withPartner("rewind db new --to MOMENT --yes"), bothOrNone},
	{client.TaskRewind, "part", withPartner("rewind db new --to MOMENT --yes"), bothOrNone},
	{client.TaskGroupRewind, "restore", func(b *taskLab) string {
		command := withPartner("archive restore VAULT db new --to MOMENT --start --yes")(b)
		b.destroy("new")
		return command
	}, func(b *taskLab, done bool) {
		if done {
			b.holds("new", past)
		}
		if b.VM("w", "new").Name != "" { // A VM that is complete stays for the next run, with the snapshot that has its memory.
			b.dropSnapshots("new")
			b.destroy("new")
		}
	}},
	{client.TaskArchiveVerify, "moment", always("archive verify db --at MOMENT"), changesNothing},
	{client.TaskArchiveFetch, "file", always("archive fetch db /digit --at MOMENT"), changesNothing},
	{client.TaskPutBack, "file", func(b *taskLab) string {
		b.AwaitPutBack("db")
		return "archive put-back db /digit --at " + b.moment
	}, func(b *taskLab, done bool) {
		if digit := b.number("db", "cat /digit"); digit != past%10 && (done || digit != present%10) {
			b.Fatalf("the file holds %d", digit)
		}
		b.hold(2)
	}},
	{client.TaskDiskVerify, "slowly", always("disk verify db --rate 100M"), changesNothing},
	{client.TaskSnapshot, "running", always("snapshot create db"), func(b *taskLab, done bool) { b.asTold(done, b.dropSnapshots("db") == 1, "there is a snapshot") }},
	{client.TaskSnapshot, "off", withIdleVM("snapshot create new"), func(b *taskLab, done bool) {
		b.asTold(done, b.dropSnapshots("new") == 1, "there is a snapshot")
		b.destroy("new")
	}},
	{client.TaskSnapshotCopy, "second", always("snapshot create db"), func(b *taskLab, _ bool) {
		b.Until("the cluster has made the copy in any case", 2*time.Minute, func() bool { return len(lab.Must(filepath.Glob(b.Path("?/state/snapshots/db/*.machine")))) == 4 })
		b.dropSnapshots("db")
	}},
	{client.TaskMove, "primary", func(b *taskLab) string { return "migrate db --to " + b.Protected("db").Backup.Node }, func(b *taskLab, done bool) {
		v := b.Protected("db")
		b.asTold(done, v.Move.Done, "the move is")
	}},
	{client.TaskMove, "slowly", func(b *taskLab) string {
		b.Ask("a", "create", "new", "--image", b.image, "--memory", "256M", "--disk", "replicated", "--host", "a", "--clone-rate", "5M", "--timeout", "1s", "--start")
		b.Must(b.Login("a", "new").Cmd.Process.Kill())
		return "migrate new --to b"
	}, func(b *taskLab, done bool) {
		var v client.VMInfo
		b.Until("new has one copy", 3*time.Minute, func() bool { v = b.VM("w", "new"); return v.Primary != nil && v.Backup == nil })
		b.asTold(done, v.Primary.Node == "b", "the VM is on b")
		b.destroy("new")
	}},
	{client.TaskDiskMove, "convert", always("disk move db 1 replicated"), func(b *taskLab, done bool) {
		disk := volume.Parse(b.Protected("db").Spec.Disks[1]).Address()
		if b.asTold(done, disk != taskStore+"db", "the disk has moved"); done {
			b.holds("db", present)
			b.Protected("db")
			b.Ask("a", "disk", "move", "db", "1", taskStore+"db", "--yes")
			b.Ask("a", "disk", "delete", disk, "--yes")
		}
	}},
	{client.TaskEvacuate, "force", always("cluster evacuate b --force"), func(b *taskLab, done bool) {
		b.asTold(done, lab.Must(b.daemon().Nodes(b.T.Context()))[1].Evacuation != "", "b is evacuated")
		b.Ask("a", "cluster", "restore", "b")
	}},
	{client.TaskDiskCopy, "idle", withIdleVM("cluster evacuate b"), func(b *taskLab, _ bool) {
		b.hasImage("a") // the cluster tries again
		b.Ask("a", "cluster", "restore", "b")
		b.destroy("new")
	}},
}

// Every kind of task that the daemon has is in the trial.
func TestTaskCasesAreComplete(t *testing.T) {
	for _, kind := range lab.Must(node.New(local.Options{State: t.TempDir(), Run: t.TempDir()})).TaskKinds() {
		if tasks.IsAttended(kind) || kind == client.TaskClusterStart {
			continue // these only show work, and have nothing to continue or to undo
		}
		if kind == client.TaskFenceTest {
			continue // it needs a fence device, so package twoservers interrupts it
		}
		if !slices.ContainsFunc(taskCases, func(c taskCase) bool { return c.kind == kind }) {
			t.Errorf("add a command that begins a task of the kind %s to taskCases", kind)
		}
	}
}
