// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package admin

import (
	"fmt"
	"strings"
	"testing"

	"tandem/internal/base/tier"
	"tandem/test/lab"
)

// applianceVMX describes a VMware machine with its disk on a controller, such as scsi0.
const applianceVMX = `.encoding = "UTF-8"
virtualHW.version = "19"
guestOS = "debian13-64"
memSize = "512"
uuid.bios = "52 1c 9e 4f 0d 7b 6e 4a-9c 31 d2 a8 5e 07 b6 f4"
%[1]s.present = "TRUE"
%[1]s:0.present = "TRUE"
%[1]s:0.fileName = "db.vmdk"
ethernet0.present = "TRUE"
ethernet0.virtualDev = "vmxnet3"
ethernet0.address = "00:50:56:6b:3c:58"
`

// A Debian without any virtio driver comes from VMware without --fix, and serves over an e1000e card. Its primary's host dies
// while it writes to a SATA or an NVMe disk. The client keeps its connection, and every acknowledged write is on the disk.
func TestBringAppliance(t *testing.T) {
	tier.Trial(t)
	tree := tier.Input(t, "TANDEM_APPLIANCE")
	for _, kind := range []struct{ bus, driver, controller, root string }{{"SATA", "ahci", "scsi0", "/dev/sda"}, {"NVMe", "nvme", "nvme0", "/dev/nvme0n1"}} {
		t.Run(kind.bus, func(t *testing.T) {
			l := lab.New(t, "a", "b", "c")
			lab.Run(t, "sh", "testdata/appliance-disk.sh", tree, l.Dir, kind.driver, kind.root)
			lab.WriteIn(t, l.Dir, "db.vmx", fmt.Appendf(nil, applianceVMX, kind.controller))
			l.Start(lab.World, "switch", "--listen", "10.99.0.1:7077", "--forward", "127.0.0.1:6379:10.77.0.2:6379")
			printed := followBring(l, "db.xml db --fix", "db.vmx db", "tap:db0,bridge=br0", "switch:10.99.0.1:7077",
				"--network tap:db1,bridge=br0,vlan=20", "", "--ft ", "--ft --timeout 5s ")
			if t.Log(printed); strings.Contains(printed, "may not run") || strings.Contains(printed, "not checked") ||
				!strings.Contains(printed, "gets "+kind.bus+" disks") || !strings.Contains(printed, "gets e1000e network cards") {
				t.Fatal("the import has not chosen the devices, or has left something open")
			}
			writeThroughFailover(l)
		})
	}
}

// writeThroughFailover counts in the database of the VM db, which flushes each write, and meanwhile crashes the primary's host.
func writeThroughFailover(l *lab.Lab) {
	l.T.Helper()
	const writes = 200
	db := l.Database()
	primary, crashed := l.ProtectedOn("a", "db"), make(chan struct{})
	backup := l.VM("a", "db").Backup.Node
	expect := func(command, want string) {
		l.T.Helper()
		if got, err := db.Ask(command); got != want || err != nil {
			l.Fatalf("%s: got %q, %v, want %q", command, got, err, want)
		}
	}
	count := 0
	write := func() { count++; expect("INCR orders", fmt.Sprint(":", count)) }
	for range writes {
		write()
	}
	go func() { l.Crash(primary); close(crashed) }()
	for left := writes; left > 0; {
		write()
		select {
		case <-crashed:
			left--
		default:
		}
	}
	expect("DEBUG SLEEP 3", "+OK") // The guest drops its page cache every second, so the log is then read from the disk.
	expect("DEBUG LOADAOF", "+OK")
	write()
	if events := l.Ask(backup, "events", "db"); strings.Contains(events, "MSR") {
		l.T.Errorf("an MSR is reported that Linux only looks for:\n%s", events)
	}
}
