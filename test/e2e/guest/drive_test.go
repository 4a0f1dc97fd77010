// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package guest

import (
	"os"
	"strings"
	"testing"
	"time"

	"tandem/test/lab"
)

// givenBack prints how many pages of 4 KiB the guest has given back.
const givenBack = "awk '/balloon_inflate/ { print \"given=\" $2 }' /proc/vmstat"

// A disk is put into a protected Debian guest, which writes to it; the copy that goes on
// after a failover has it, reads what was written and writes on. Moved to another export
// it reads the same there, and is written there alone. Taken out, it is gone
// from the guest and its data are on the export. Put in while the VM is off, it is there
// when that starts. The guest is asked to give back half of its memory, and does; so it
// does when it is started again.
func TestDrive(t *testing.T) {
	t.Parallel()
	img := lab.Guest(t)
	l, _ := lab.NewCluster(t, img, "n1", "n2", "n3")
	data, other := l.Path("data.raw"), l.Path("other.raw")
	for _, file := range []string{data, other} {
		if err := os.WriteFile(file, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Truncate(file, 64<<20); err != nil {
			t.Fatal(err)
		}
	}
	const disk, elsewhere, full = "nbd://10.99.0.1:10810/data", "nbd://10.99.0.1:10810/other", "sectors=131072" // of 512 bytes
	l.Start(lab.World, "store", "--listen", "10.99.0.1:10810", "--export", "data="+data, "--export", "other="+other, "--state", l.Dir)
	l.Ask("n2", "create", "web", "--image", img, "--memory", "256M", "--engine", "jit", "--ft", "--start",
		"--disk", "nbd://10.99.0.1:10809/web", "--drives", "1", "--timeout", "1s")
	protected := func() {
		t.Helper()
		l.Until("protected", 2*time.Minute, func() bool { return l.VM("n2", "web").Protected })
	}
	protected()
	console := l.Console("n3", "web")
	size := func(want string) {
		t.Helper()
		console.Ask("echo sectors=$(cat /sys/block/vdb/size)", want)
	}
	size("sectors=0")
	for _, c := range []struct{ host, disk, want string }{
		{"n1", "nbd://10.99.0.1:10810/none", "tandem store"}, {"n2", "/data.raw", "nbd:// address"}, {"n3", "nbd://10.99.0.1:10809/web", "already"},
	} {
		if _, diag, code := l.Try(c.host, "disk", "attach", "web", c.disk); code != 1 || !strings.Contains(diag, c.want) {
			t.Errorf("attach %s: exit %d: %s", c.disk, code, diag)
		}
	}
	l.Ask("n3", "disk", "attach", "web", disk)
	size(full)
	if _, diag, code := l.Try("n1", "disk", "attach", "web", "nbd://10.99.0.1:10810/other"); code != 1 || !strings.Contains(diag, "no empty drive") {
		t.Errorf("a second disk for one drive: exit %d: %s", code, diag)
	}
	l.Ask("n2", "memory", "web", "128M")
	console.Ask(givenBack, "given=32768")
	console.Ask("printf before >/dev/vdb && sync && echo written=$?", "written=0")

	l.Ask("n1", "ft", "test-failover", "web", "--yes")
	protected()
	console = l.Console("n2", "web")
	size(full)
	console.Ask("echo 3 >/proc/sys/vm/drop_caches; echo read=$(head -c 6 /dev/vdb)", "read=before")
	console.Ask("printf after. >/dev/vdb && sync && echo written=$?", "written=0")

	if _, diag, code := l.Try("n1", "disk", "move", "web", "1", disk); code != 1 || !strings.Contains(diag, "already") {
		t.Errorf("moved to where it is: exit %d: %s", code, diag)
	}
	l.Ask("n1", "disk", "move", "web", "1", elsewhere)
	console.Ask("printf moved. >/dev/vdb && sync && echo written=$?", "written=0")
	l.Ask("n3", "ft", "test-failover", "web", "--yes")
	console = l.Console("n2", "web")
	console.Ask("echo 3 >/proc/sys/vm/drop_caches; echo read=$(head -c 6 /dev/vdb)", "read=moved.")
	l.Ask("n1", "disk", "detach", "web", "1")
	size("sectors=0")
	for file, want := range map[string]string{data: "after.", other: "moved."} {
		if b, err := os.ReadFile(file); err != nil || !strings.HasPrefix(string(b), want) {
			t.Errorf("%s holds %q, %v", file, b[:min(len(b), 6)], err)
		}
	}

	l.Ask("n1", "stop", "web", "--yes")
	l.Until("off", time.Minute, func() bool { return l.VM("n1", "web").Status == "not protected: not running" })
	l.Ask("n1", "disk", "attach", "web", disk, "--drive", "1")
	l.Ask("n1", "start", "web")
	protected()
	console = l.Console("n2", "web")
	size(full)
	console.Ask(givenBack, "given=32768")
}
