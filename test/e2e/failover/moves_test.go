// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package failover

import (
	"slices"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/test/lab"
)

// No planned change of host loses or doubles a frame: on two cards, untagged, with the guest's tag and with the card's.
func TestMovesLoseNoFrame(t *testing.T) {
	tier.Long(t)
	hosts := []string{"a", "b", "c"}
	l := lab.New(t, hosts...)
	l.Equip(lab.LANNetwork)
	for _, h := range hosts {
		l.MountDrive(h+"-disks", l.Path(h, "state", "disks"))
	}
	l.Found(lab.Network, hosts...)
	l.Ask("a", append([]string{"create", "db", "--kernel", lab.EchoGuest(t), "--memory", "64M", "--disk", "replicated,size=16M",
		"--timeout", "3s", "--ft", "--start"}, lab.EchoCards("db")...)...)
	frames := l.NewEchoClient()
	move := func(what string, backups int, begin func(client.VMInfo)) {
		var v client.VMInfo
		l.Until("the VM has its backups", 3*time.Minute, func() bool {
			v = l.VM("a", "db")
			return v.Primary != nil && v.BackupsReady == backups && v.Protected == (backups > 0)
		})
		frames.LosesNothing(what, func() {
			begin(v)
			l.Until("the VM has moved", 3*time.Minute, func() bool { p := l.VM("a", "db").Primary; return p != nil && p.Node != v.Primary.Node })
		})
	}
	toBackup := func(v client.VMInfo) { l.Ask("a", "migrate", "db", "--to", v.Backup.Node) }

	move("A move to the backup", 1, toBackup)
	move("A move to a third host", 1, func(v client.VMInfo) {
		third := slices.IndexFunc(hosts, func(h string) bool { return h != v.Primary.Node && h != v.Backup.Node })
		l.Ask("a", "migrate", "db", "--to", hosts[third])
	})
	move("An evacuation", 1, func(v client.VMInfo) {
		l.Ask("a", "cluster", "evacuate", v.Primary.Node, "--wait", "3m")
		l.Ask("a", "cluster", "restore", v.Primary.Node)
	})
	move("A move from a host whose drive hangs", 1, func(v client.VMInfo) {
		drive := l.Path(v.Primary.Node, "state", "disks")
		l.Run("fsfreeze", "--freeze", drive)
		defer l.Run("fsfreeze", "--unfreeze", drive)
		l.Until("the backup takes over", 3*time.Minute, func() bool { return l.IsRunning(v.Backup.Node, "db") })
	})
	l.Ask("a", "set", "db", "--backups", "2")
	move("A move with two backups", 2, toBackup)
	l.Ask("a", "ft", "disable", "db")
	move("A move without fault tolerance", 0, func(v client.VMInfo) { l.Ask("a", "migrate", "db", "--to", lab.Elsewhere(v.Primary.Node, hosts)) })
}
