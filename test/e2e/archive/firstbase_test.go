// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package archive

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/test/lab"
)

// The first base after a start reads what was written since the base before, and not the disk's data: after a shutdown, and
// after a power cut on the server that had the backup. A sector that rots does not end the history. A VM from the last
// base has all that the guest wrote.
func TestFirstBaseAfterStart(t *testing.T) {
	tier.Trial(t)
	const data = 300 // MiB
	c := lab.NewTwoServers(t, "none")
	c.AddArchive(c.Path("vault"))
	c.Create("db", lab.Guest(t), "--disk", "replicated", "--disk", "replicated,size=100G", "--timeout", "1s")
	c.Login("a", "db")
	write := func(host string, mib int) {
		c.Count(host, "db", fmt.Sprintf("echo %d | dd of=/dev/vdb bs=1M seek=%d conv=fsync 2>/dev/null; echo $?", mib, mib))
	}
	c.Count("a", "db", fmt.Sprintf("dd if=/dev/zero of=/dev/vdb bs=1M count=%d conv=fsync 2>/dev/null; echo $?", data))
	write("a", 10)
	c.Protected("db")
	c.Ask("a", "set", "db", "--archive", "offsite")
	c.Archived("w", "db", time.Now())
	readsLittle := func(host, after string, began time.Time) {
		t.Helper()
		c.Login(host, "db")
		c.Until("a base after "+after, 3*time.Minute, func() bool { a := c.VM(host, "db").Archive; return a != nil && a.Base.After(began) })
		var read int
		counts := lab.Must(os.ReadFile(fmt.Sprintf("/proc/%d/io", c.PID(c.VM(host, "db").Primary.Node, "db"))))
		lab.Must(fmt.Sscanf(string(counts), "rchar: %d", &read))
		if t.Logf("after %s the primary has read %d MiB to boot and for its base", after, read>>20); read>>20 >= data {
			t.Errorf("that is more than the %d MiB on the second disk", data)
		}
	}

	write("a", 20)
	time.Sleep(12 * time.Second) // in which both copies forget their changes, so that no resynchronization reads them
	c.Ask("a", "shutdown", "db", "--timeout", "5m")
	began := time.Now()
	c.Ask("a", "start", "db")
	readsLittle("a", "a shutdown", began)

	host := c.Protected("db").Backup.Node
	nextBase(c, "db")
	write("a", 30)
	c.PowerOff(lab.ThreeMachines...)
	began = time.Now()
	c.PowerOn(host)
	c.PowerOn(lab.Witness)
	readsLittle(host, "a power cut", began)

	files := c.Disks(host)
	disk := lab.Must(os.OpenFile(files[slices.IndexFunc(files, func(f client.ReplicatedFile) bool { return f.Host == host && f.Slot != nil && *f.Slot == 1 })].Path, os.O_WRONLY, 0))
	lab.Must(disk.WriteAt([]byte("XX"), 10<<20))
	c.Must(disk.Close())
	c.Count(host, "db", "echo 1 | dd of=/dev/vdb bs=4k seek=2561 conv=sync,fsync 2>/dev/null; echo $?") // in the same block of the archive
	nextBase(c, "db")
	c.Until("an event", time.Minute, func() bool {
		return strings.Contains(c.Ask(host, "events", "db"), "can't be read, the first at byte 10485760 of disk 1")
	})
	moment := time.Now()
	c.Archived(host, "db", moment)
	c.Ask(host, "rewind", "db", "--to", lab.TimeArgument(moment), "--as", "past")
	for _, mib := range []int{10, 20, 30} {
		if got := c.Count(host, "past", fmt.Sprintf("dd if=/dev/vdb bs=1M skip=%d count=1 iflag=direct 2>/dev/null | head -c 2", mib)); got != mib {
			t.Errorf("the archive has %d at %d MiB", got, mib)
		}
	}
}
