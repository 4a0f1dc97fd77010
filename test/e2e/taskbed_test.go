// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"tandem/client"
)

// taskBed is two servers, a witness and a store. The protected VM db has a replicated and a shared disk, and an archive.
// Its memory and both disks hold the digit 2. They held 1 in its snapshot, and at a moment of its history.
type taskBed struct {
	*lab
	image, snapshot, moment string
	powerCut                bool // a server has lost power during this task, so a guest may have booted
}

const (
	taskStore = "nbd://10.99.0.1:10809/"
	// What a guest holds: in its memory, which a boot clears, and on its two disks.
	present, past, bootedPresent = 222, 111, 22
)

func newTaskBed(t *testing.T) *taskBed {
	b := &taskBed{image: agentGuest(t), lab: newTwoServers(t, "none")}
	b.must(os.Mkdir(b.path("store"), 0o700))
	b.start(labWorld, "store", "--listen", "10.99.0.1:10809", "--dir", b.path("store"))
	b.addArchive(b.path("vault"))
	b.create("db", b.image, "--disk", "replicated", "--disk", taskStore+"db,size=16M", "--archive", "offsite", "--archive-verify", "0")
	b.must(b.login("a", "db").cmd.Process.Kill())
	b.protected("db")
	b.hold(1)
	b.archived("w", "db", time.Now())
	b.moment, b.snapshot = typed(time.Now()), strings.Fields(b.ask("a", "snapshot", "create", "db"))[0]
	b.hold(2)
	return b
}

func (b *taskBed) daemon() *client.Client { return client.NewClient(b.path(labWitness, "run")) }

// hold puts a digit into the memory of db and onto its disks.
func (b *taskBed) hold(digit int) {
	b.number("db", fmt.Sprintf("echo %d | tee /dev/digit /digit /dev/vdb; sync", digit))
}

// holds checks what a running guest has, past its caches.
func (b *taskBed) holds(vm string, wanted int) {
	b.t.Helper()
	b.until(vm+" runs", 3*time.Minute, func() bool {
		v := b.vm("w", vm)
		return v.Primary != nil && v.Primary.State == "running" && b.isRunning(v.Primary.Node, vm)
	})
	if has := b.number(vm, "echo 3 >/proc/sys/vm/drop_caches; head -qc1 /dev/digit /digit /dev/vdb 2>/dev/null"); has != wanted && (!b.powerCut || has != wanted%100) {
		b.fatalf("%s holds %d, want %d", vm, has, wanted)
	}
}

// number runs a command that prints one, as soon as the guest has a shell. A console admits only a few viewers at a time.
func (b *taskBed) number(vm, command string) int {
	con, mark := b.console("w", vm), fmt.Sprint(time.Now().UnixNano())
	defer func() { _ = con.cmd.Process.Kill() }()
	con.ask("echo "+mark+"$((1+1))", mark+"2")
	con.typeLine("echo " + mark + "$((1+2)) counted=0$(" + command + ").")
	return must(strconv.Atoi(counted.FindStringSubmatch(con.expect(mark + "3"))[1]))
}

// killDaemon kills the daemon of a host, and starts another.
func (b *taskBed) killDaemon(host string) {
	for _, pid := range b.pids(host) {
		if line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)); bytes.HasPrefix(line, []byte(binary(b.t)+"\x00node\x00")) {
			b.must(syscall.Kill(pid, syscall.SIGKILL))
		}
	}
	b.startDaemon(host)
	b.awaitDaemon(host)
}

func (b *taskBed) awaitDaemon(host string) {
	b.until("the daemon on "+host+" has the records", 2*time.Minute, func() bool { _, _, code := b.try(host, "task", "list"); return code == 0 })
}

// destroy deletes a VM with all its disks.
func (b *taskBed) destroy(vm string) {
	disks := b.vm("w", vm).Spec.Disks
	b.discard("w", vm)
	b.until(vm+" is gone", time.Minute, func() bool { return b.vm("w", vm).Name == "" })
	for _, disk := range disks {
		if strings.HasPrefix(disk.Address(), taskStore) {
			b.run("ip", "netns", "exec", b.ns(labWorld), binary(b.t), "store", "delete", disk.Address(), "--yes")
		}
	}
}

// dropSnapshots deletes the snapshots of a VM but the bed's own, and returns how many there were.
func (b *taskBed) dropSnapshots(vm string) (n int) {
	for _, s := range must(b.daemon().Snapshots(b.t.Context(), vm)) {
		if s.Name != b.snapshot && s.State == client.SnapshotWhole {
			b.ask("w", "snapshot", "delete", vm, s.Name)
			n++
		}
	}
	return n
}

// awaitClean waits until the cluster is as newTaskBed made it.
func (b *taskBed) awaitClean() {
	b.t.Helper()
	b.protected("db")
	for end := time.Now().Add(time.Minute); len(b.leftovers()) > 0; time.Sleep(200 * time.Millisecond) {
		if time.Now().After(end) {
			b.fatalf("left behind: %q", b.leftovers())
		}
	}
}

func (b *taskBed) leftovers() (list []string) {
	db := b.vm("w", "db")
	vms, err := b.daemon().VMs(b.t.Context())
	info, _ := b.daemon().Info(b.t.Context())
	if err != nil || len(vms) != 1 || len(info.Tasks) > 0 || !db.Protected || db.Filling != nil && !db.Filling.Intact {
		return []string{fmt.Sprintf("%d VMs (%v), the tasks %v, and db %s: %s", len(vms), err, info.Tasks, db.Status, db.Detail)}
	}
	for _, pattern := range []string{"?/state/*/.task-*", "?/state/disks/.filling-*", "?/state/disks/*/*.raw", "?/state/snapshots/[^@]*/*", "store/*.raw"} {
		list = append(list, must(filepath.Glob(b.path(pattern)))...)
	}
	own := strings.TrimPrefix(db.Spec.Disks[0].Address(), "replicated:")
	return slices.DeleteFunc(list, func(path string) bool {
		return strings.Contains(path, own) || strings.Contains(path, "db/"+b.snapshot) || path == b.path("store", "db.raw")
	})
}
