// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package commands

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
	"tandem/internal/base/tier"
	"tandem/internal/host/volume"
	"tandem/test/lab"
)

// taskLab is two servers, a witness and a store. The protected VM db has a replicated and a shared disk, and an archive.
// Its memory and both disks hold the digit 2. They held 1 in its snapshot, and at a moment of its history.
type taskLab struct {
	*lab.Lab
	image, snapshot, moment string
	powerCut                bool // a server has lost power during this task, so a guest may have booted
}

const (
	taskStore = "nbd://10.99.0.1:10809/"
	// What a guest holds: in its memory, which a boot clears, and on its two disks.
	present, past, bootedPresent = 222, 111, 22
)

func newTaskLab(t *testing.T) *taskLab {
	t.Setenv("TANDEM", tier.Input(t, lab.HookedVariable)) // for its breakpoints
	b := &taskLab{image: lab.AgentGuest(t), Lab: lab.NewTwoServers(t, "none")}
	b.Must(os.Mkdir(b.Path("store"), 0o700))
	b.Start(lab.World, "store", "--listen", "10.99.0.1:10809", "--dir", b.Path("store"))
	b.AddArchive(b.Path("vault"))
	b.Create("db", b.image, "--disk", "replicated", "--disk", taskStore+"db,size=16M", "--archive", "offsite", "--archive-verify", "0")
	b.Must(b.Login("a", "db").Cmd.Process.Kill())
	b.Protected("db")
	b.hold(1)
	b.Archived("w", "db", time.Now())
	b.moment, b.snapshot = lab.TimeArgument(time.Now()), strings.Fields(b.Ask("a", "snapshot", "create", "db"))[0]
	b.hold(2)
	return b
}

func (b *taskLab) daemon() *client.Client { return client.NewClient(b.Path(lab.Witness, "run")) }

// hold puts a digit into the memory of db and onto its disks.
func (b *taskLab) hold(digit int) { b.number("db", holdCommand(digit)) }

func holdCommand(digit int) string {
	return fmt.Sprintf("echo %d | tee /dev/digit /digit /dev/vdb; sync", digit)
}

// holds checks what a running guest has, past its caches.
func (b *taskLab) holds(vm string, wanted int) {
	b.T.Helper()
	b.Until(vm+" runs", 3*time.Minute, func() bool {
		v := b.VM("w", vm)
		return v.Primary != nil && v.Primary.State == "running" && b.IsRunning(v.Primary.Node, vm)
	})
	if has := b.number(vm, "echo 3 >/proc/sys/vm/drop_caches; head -qc1 /dev/digit /digit /dev/vdb 2>/dev/null"); has != wanted && (!b.powerCut || has != wanted%100) {
		b.Fatalf("%s holds %d, want %d", vm, has, wanted)
	}
}

// number runs a command that prints one, as soon as the guest has a shell. A console admits only a few viewers at a time.
func (b *taskLab) number(vm, command string) int {
	con, mark := b.Console("w", vm), fmt.Sprint(time.Now().UnixNano())
	defer func() { _ = con.Cmd.Process.Kill() }()
	con.Ask("echo "+mark+"$((1+1))", mark+"2")
	con.TypeLine("echo " + mark + "$((1+2)) counted=0$(" + command + ").")
	return lab.Must(strconv.Atoi(lab.Counted.FindStringSubmatch(con.Expect(mark + "3"))[1]))
}

// killDaemon kills the daemon of a host, and starts another.
func (b *taskLab) killDaemon(host string) {
	for _, pid := range b.PIDs(host) {
		if line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)); bytes.HasPrefix(line, []byte(lab.Binary(b.T)+"\x00node\x00")) {
			b.Must(syscall.Kill(pid, syscall.SIGKILL))
		}
	}
	b.StartDaemon(host)
	b.awaitDaemon(host)
}

func (b *taskLab) awaitDaemon(host string) {
	b.Until("the daemon on "+host+" has the records", 2*time.Minute, func() bool { _, _, code := b.Try(host, "task", "list"); return code == 0 })
}

// destroy deletes a VM with all its disks.
func (b *taskLab) destroy(vm string) {
	disks := b.VM("w", vm).Spec.Disks
	b.Discard("w", vm)
	b.Until(vm+" is gone", time.Minute, func() bool { return b.VM("w", vm).Name == "" })
	for _, disk := range disks {
		if strings.HasPrefix(volume.Parse(disk).Address(), taskStore) {
			b.Run("ip", "netns", "exec", b.NS(lab.World), lab.Binary(b.T), "store", "delete", volume.Parse(disk).Address(), "--yes")
		}
	}
}

// dropSnapshots deletes the snapshots of a VM but the bed's own, and returns how many there were.
func (b *taskLab) dropSnapshots(vm string) (n int) {
	for _, s := range lab.Must(b.daemon().Snapshots(b.T.Context(), vm)) {
		if s.Name != b.snapshot && s.State == client.SnapshotWhole {
			b.Ask("w", "snapshot", "delete", vm, s.Name, "--yes")
			n++
		}
	}
	return n
}

// awaitClean waits until the cluster is as newTaskLab made it.
func (b *taskLab) awaitClean() {
	b.T.Helper()
	b.Protected("db")
	if !lab.Eventually(time.Minute, 200*time.Millisecond, func() bool { return len(b.leftovers()) == 0 }) {
		b.Fatalf("left behind: %q", b.leftovers())
	}
}

func (b *taskLab) leftovers() (list []string) {
	db := b.VM("w", "db")
	vms, err := b.daemon().VMs(b.T.Context())
	info, _ := b.daemon().Info(b.T.Context())
	if err != nil || len(vms) != 1 || len(info.Tasks) > 0 || !db.Protected || db.Filling != nil && !db.Filling.Intact {
		return []string{fmt.Sprintf("%d VMs (%v), the tasks %v, and db %s: %s", len(vms), err, info.Tasks, db.Status, db.Detail)}
	}
	for _, pattern := range []string{"?/state/*/.task-*", "?/state/disks/.filling-*", "?/state/disks/*/*.raw", "?/state/snapshots/[^@]*/*", "store/*.raw"} {
		list = append(list, lab.Must(filepath.Glob(b.Path(pattern)))...)
	}
	own := strings.TrimPrefix(volume.Parse(db.Spec.Disks[0]).Address(), "replicated:")
	return slices.DeleteFunc(list, func(path string) bool {
		return strings.Contains(path, own) || strings.Contains(path, "db/"+b.snapshot) || path == b.Path("store", "db.raw")
	})
}
