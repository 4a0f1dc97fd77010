// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package guest

import (
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/internal/image"
	"tandem/test/lab"
)

// Debian's qemu-guest-agent describes its guest, freezes it for a snapshot, sets its clock after a resume and shuts it
// down. A guest that is frozen when its primary dies, or in its snapshot, is thawed.
func TestGuestAgent(t *testing.T) {
	t.Parallel()
	lab.Binary(t)
	dir, err := lab.CachedImage(image.AMD64, "agent-amd64", "qemu-guest-agent", "--size", "256M")
	if err != nil {
		t.Fatal(err)
	}
	img := lab.CopyImage(t, dir)
	l, _ := lab.NewCluster(t, img, "n1", "n2", "n3")
	l.Ask("n1", "create", "web", "--image", img, "--memory", "256M", "--ft", "--start", "--timeout", "2s",
		"--disk", "nbd://10.99.0.1:10809/web", "--network", "switch:10.99.0.1:7077")
	answers := func(host string) (primary, backup string) {
		l.Until("the VM is protected, and its agent answers", lab.Patience, func() bool {
			v := l.VM(host, "web")
			if v.Protected && v.Agent != nil {
				primary, backup = v.Primary.Node, v.Backup.Node
			}
			return primary != "" && slices.Contains(v.Agent.Addresses, "10.77.0.2/24")
		})
		return primary, backup
	}
	says := func(host, text string, times int) {
		l.Until("the event "+text, time.Minute, func() bool { return strings.Count(l.Ask(host, "events", "web"), text) >= times })
	}
	_, backup := answers("n1")
	info := l.Ask(backup, "info", "web")
	for _, want := range []string{"Debian GNU/Linux 13", "x86_64", "10.77.0.2/24", "/ (ext4): "} {
		if !strings.Contains(info, want) {
			t.Errorf("tandem info lacks %q:\n%s", want, info)
		}
	}

	con := l.Console(backup, "web")
	con.Ask("echo unflushed >/root/file; date -s 2020-01-01; echo written=$?", "written=0")
	l.Ask(backup, "snapshot", "create", "web")
	says(backup, "has frozen 1 file systems", 1)
	con.Ask("echo later >/root/file; echo written=$?", "written=0")
	disks, _ := filepath.Glob(l.Path(backup, "state", "snapshots", "web", "*.disk0"))
	if len(disks) != 1 {
		l.Fatalf("the snapshot has the disks %v", disks)
	}
	if out, _ := exec.CommandContext(t.Context(), "debugfs", "-R", "cat /root/file", disks[0]).Output(); string(out) != "unflushed\n" {
		t.Errorf("the snapshot's disk has %q in the file", out)
	}

	l.Ask(backup, "snapshot", "restore", "web", strings.TrimSuffix(filepath.Base(disks[0]), ".disk0"), "--resume", "--yes")
	says(backup, "were still frozen", 1)
	primary, backup := answers(backup)
	con = l.Console(backup, "web")
	con.Ask("echo $(cat /root/file) $(date +%Y); echo resumed >/root/file", "unflushed "+time.Now().UTC().Format("2006"))

	// The hook holds the agent in the middle of a freeze until the primary is dead.
	con.TypeLine(`printf '#!/bin/sh\n[ $1 = thaw ] || { echo hoo""ked >/dev/console; sleep 8; }\n' >/etc/qemu/fsfreeze-hook; ` +
		`chmod +x /etc/qemu/fsfreeze-hook; echo installed=$?`)
	con.Expect("installed=0")
	answers(backup)
	lab.Start(t, "snapshot", "create", "web", "--run", l.Path(backup, "run"))
	con.Expect("hooked")
	l.Crash(primary)
	says(backup, "were still frozen", 2)
	con = l.Console(backup, "web")
	con.Ask("echo thawed >/root/file; echo written=$?", "written=0")

	l.Until("the agent answers the new primary", time.Minute, func() bool { return l.VM(backup, "web").Agent != nil })
	if out := l.Ask(backup, "shutdown", "web"); !strings.Contains(out, "web has powered off") {
		t.Errorf("shutdown says %q", out)
	}
	says(backup, "the guest agent was asked to shut", 1)
	if out := l.Ask(backup, "events", "web"); strings.Contains(out, "power button") {
		t.Errorf("the button was pressed too:\n%s", out)
	}
}
