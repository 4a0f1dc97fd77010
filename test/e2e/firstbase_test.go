// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
)

// The first base after a start reads what was written since the base before, and not the disk's data: after a shutdown, and
// after a power cut on the server that had the backup. A sector that rots does not end the history. A VM from the last
// base has all that the guest wrote.
func TestFirstBaseAfterStart(t *testing.T) {
	tier.Trial(t)
	const data = 300 // MiB
	c := newTwoServers(t, "none")
	c.addArchive(c.path("vault"))
	c.create("db", guest(t), "--disk", "replicated", "--disk", "replicated,size=100G", "--timeout", "1s")
	c.login("a", "db")
	write := func(host string, mib int) {
		c.count(host, "db", fmt.Sprintf("echo %d | dd of=/dev/vdb bs=1M seek=%d conv=fsync 2>/dev/null; echo $?", mib, mib))
	}
	c.count("a", "db", fmt.Sprintf("dd if=/dev/zero of=/dev/vdb bs=1M count=%d conv=fsync 2>/dev/null; echo $?", data))
	write("a", 10)
	c.protected("db")
	c.ask("a", "set", "db", "--archive", "offsite")
	c.archived("w", "db", time.Now())
	readsLittle := func(host, after string, began time.Time) {
		t.Helper()
		c.login(host, "db")
		c.until("a base after "+after, 3*time.Minute, func() bool { a := c.vm(host, "db").Archive; return a != nil && a.Base.After(began) })
		var read int
		counts := must(os.ReadFile(fmt.Sprintf("/proc/%d/io", c.pid(c.vm(host, "db").Primary.Node, "db"))))
		must(fmt.Sscanf(string(counts), "rchar: %d", &read))
		if t.Logf("after %s the primary has read %d MiB to boot and for its base", after, read>>20); read>>20 >= data {
			t.Errorf("that is more than the %d MiB on the second disk", data)
		}
	}

	write("a", 20)
	time.Sleep(12 * time.Second) // in which both copies forget their changes, so that no resynchronization reads them
	c.ask("a", "shutdown", "db", "--timeout", "5m")
	began := time.Now()
	c.ask("a", "start", "db")
	readsLittle("a", "a shutdown", began)

	host := c.protected("db").Backup.Node
	c.nextBase("db")
	write("a", 30)
	c.powerOff(threeMachines...)
	began = time.Now()
	c.powerOn(host)
	c.powerOn(labWitness)
	readsLittle(host, "a power cut", began)

	files := c.disks(host)
	disk := must(os.OpenFile(files[slices.IndexFunc(files, func(f client.ReplicatedFile) bool { return f.Host == host && f.Slot != nil && *f.Slot == 1 })].Path, os.O_WRONLY, 0))
	must(disk.WriteAt([]byte("XX"), 10<<20))
	c.must(disk.Close())
	c.count(host, "db", "echo 1 | dd of=/dev/vdb bs=4k seek=2561 conv=sync,fsync 2>/dev/null; echo $?") // in the same block of the archive
	c.nextBase("db")
	c.until("an event", time.Minute, func() bool {
		return strings.Contains(c.ask(host, "events", "db"), "can't be read, the first at byte 10485760 of disk 1")
	})
	moment := time.Now()
	c.archived(host, "db", moment)
	c.ask(host, "rewind", "db", "--to", typed(moment), "--as", "past")
	for _, mib := range []int{10, 20, 30} {
		if got := c.count(host, "past", fmt.Sprintf("dd if=/dev/vdb bs=1M skip=%d count=1 iflag=direct 2>/dev/null | head -c 2", mib)); got != mib {
			t.Errorf("the archive has %d at %d MiB", got, mib)
		}
	}
}
