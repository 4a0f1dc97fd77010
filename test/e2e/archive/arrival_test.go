// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package archive

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/test/lab"
)

// A restored VM runs before its disks have arrived from a slow archive, and archives itself meanwhile. It waits while the archive
// is away, and a restart of the daemon, a stop and a power cut lose nothing. It gets its backup when its data is whole.
func TestServesBeforeItsDisks(t *testing.T) {
	t.Parallel()
	c := lab.NewTwoServers(t, "none")
	vault := c.Path("vault")
	key := c.AddArchive(vault)
	c.Create("db", lab.Guest(t), "--disk", "replicated", "--disk", "replicated,size=100G")
	c.Login("a", "db")
	write := func(sector, count int) {
		c.Count("a", "db", fmt.Sprintf("dd if=/dev/urandom of=/tmp/part bs=512 count=%d 2>/dev/null; dd if=/tmp/part of=/dev/vdb bs=512 seek=%d oflag=direct conv=fsync 2>/dev/null; echo $?", count, sector))
	}
	sum := func(host, vm string, sector, count int) int {
		return c.Count(host, vm, fmt.Sprintf("dd if=/dev/vdb bs=%d skip=%d count=1 iflag=direct,skip_bytes 2>/dev/null | cksum | cut -d' ' -f1", count*512, sector*512))
	}
	const mib, data = 2048, 120 // in sectors, and MiB
	c.Count("a", "db", fmt.Sprintf("dd if=/dev/urandom of=/dev/vdb bs=1M count=%d oflag=direct 2>/dev/null; echo $?", data))
	sums := map[int]int{} // they are read before the base, because the replay fetches what the log has read
	for _, at := range []int{0, 60, 100, 110, 119} {
		sums[at] = sum("a", "db", at*mib, mib)
	}
	c.Count("a", "db", fmt.Sprintf("dd if=/dev/vdb of=/tmp/kept bs=512 skip=%d count=2 iflag=direct 2>/dev/null; echo $?", 100*mib+3))
	write(100*mib+3, 2)
	c.Protected("db")
	c.Ask("a", "set", "db", "--archive", "offsite")
	c.Archived("w", "db", time.Now())
	c.Count("a", "db", fmt.Sprintf("dd if=/tmp/kept of=/dev/vdb bs=512 seek=%d oflag=direct 2>/dev/null; echo $?", 100*mib+3)) // only the log has this
	isWhole := func(host, vm string) {
		t.Helper()
		for at, want := range sums {
			if got := sum(host, vm, at*mib, mib); got != want {
				c.Fatalf("%s has the checksum %d at %d MiB, instead of %d", vm, got, at, want)
			}
		}
	}
	c.Archived("w", "db", time.Now())

	burnDown(c)
	c.Ask("a", "archive", "restore", vault, "db", "--key-file", key, "--start", "--download-rate", "8M")
	slowly := func(rate string) { c.Ask("a", "archive", "add", "offsite", vault, "--download-rate", rate) }
	slowly("512K")
	arrival := func() client.DiskArrival {
		t.Helper()
		v := c.VM("a", "db")
		if v.Arrival == nil || v.Protected || v.Backup != nil || !v.Conditions.Has(condition.DisksArriving) {
			c.Fatalf("the VM should depend on the archive, and have no backup: %+v", v)
		}
		return *v.Arrival
	}
	if sum("a", "db", 100*mib, mib) != sums[100] {
		c.Fatalf("the log's write is not on top of the base")
	}
	t.Log(arrival())
	for _, command := range []string{"snapshot create db", "clone db other", "migrate db --to b", "disk detach db 1 --yes", "delete db --yes"} {
		c.Refused("a", command, "still arriving")
	}
	old := c.Timeline("a", "db").Branches[0].ID
	if _, said, _ := lab.Tandem(t, "archive", "prune", vault, "db", "--key-file", key, "--yes", "--keep", "7d", "--daily", "30d", "--drop-branch", old); !strings.Contains(said, "still fetching its disks") {
		c.Fatalf("the branch of the base could be dropped: %s", said)
	}
	c.Archived("w", "db", time.Now())
	arrival()

	c.Count("a", "db", "ls /tmp | grep -c read") // the guest now has those programs
	c.Must(os.Rename(vault, vault+".away"))
	write(119*mib+5, 1)
	c.AwaitWarning("a", condition.ArrivalStalled, true)
	c.Count("a", "db", "{ dd if=/dev/vdb of=/tmp/part bs=1M skip=110 count=1 iflag=direct; mv /tmp/part /tmp/read; } >/dev/null 2>&1 & echo 0")
	c.RestartDaemon("a")
	c.AwaitWarning("a", condition.ArrivalStalled, true)
	if c.Count("a", "db", "ls /tmp | grep -c read") != 0 {
		c.Fatalf("a read has ended although the archive is away")
	}
	c.Must(os.Rename(vault+".away", vault))
	if got := c.Count("a", "db", "until [ -e /tmp/read ]; do sleep 1; done; cksum </tmp/read | cut -d' ' -f1"); got != sums[110] {
		c.Fatalf("a read while the archive was away has the checksum %d", got)
	}
	before := sums[119]
	if sums[119] = sum("a", "db", 119*mib, mib); sums[119] == before {
		c.Fatalf("the write is missing")
	}

	c.Count("a", "db", "dd if=/dev/zero of=/dev/vdb bs=1M seek=90 count=1 oflag=direct conv=fsync 2>/dev/null; echo $?")
	sums[90] = sum("a", "db", 90*mib, mib)
	c.PowerOff("a")
	c.PowerOn("a")
	c.Until("the VM's start", 2*time.Minute, func() bool { return c.IsRunning("a", "db") })
	c.Must(os.Rename(vault, vault+".away"))
	c.Ask("a", "stop", "db", "--yes")
	c.Must(os.Rename(vault+".away", vault))
	arrival()
	slowly("0")
	c.Ask("a", "start", "db")
	c.Protected("db")
	c.Login("a", "db")
	if v := c.VM("a", "db"); v.Arrival != nil {
		t.Errorf("the protected VM still depends on the archive: %v", v.Arrival)
	}
	isWhole("a", "db")
	c.Until("the release of the base", time.Minute, func() bool { return len(lab.Must(filepath.Glob(vault+"/*/holds/*-released"))) == 1 })

	// The restored VM's own history has all of that too.
	moment := time.Now()
	c.Archived("w", "db", moment)
	c.Ask("a", "rewind", "db", "--to", lab.TimeArgument(moment), "--as", "past")
	isWhole("a", "past")
	c.SameDisks("db")
}
