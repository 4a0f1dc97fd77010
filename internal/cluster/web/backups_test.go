// SPDX-License-Identifier: Apache-2.0

package web

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/client"
)

// withTwoBackups gives the VM web a second backup, and a past in which it lost a backup, its primary, and
// then both backups at once.
func (f *fake) withTwoBackups() {
	f.mu.Lock()
	defer f.mu.Unlock()
	spec := maps.Clone(f.vms[0]["spec"].(object))
	spec["backups"] = 2
	maps.Copy(f.vms[0], object{"spec": spec, "backups_ready": 2, "backups_wanted": 2, "epoch": 4, "more_backups": []object{{"node": "host1", "state": "protected"}}})
	f.events["web"] = nil
	const min, ms = time.Minute, time.Millisecond
	follower := func(before time.Duration, node string, epoch uint64, peer, to string, pause int64) {
		f.events["web"] = append(f.events["web"], client.Event{Time: f.began.Add(-before), Node: node, Kind: "follower", Epoch: epoch, Peer: peer, To: to, Cause: "backup-lost", PauseMillis: pause})
	}
	f.change(60*min, "host1", 1, "Syncing", "Protected", "", 0)
	follower(50*min, "host1", 1, "host3", "Claiming", 0)
	follower(50*min-20*ms, "host1", 2, "host3", "Halted", 20)
	follower(40*min, "host1", 2, "", "Halted", 0) // a recorder
	f.change(30*min, "host2", 2, "Replaying", "Claiming", "primary-lost", 0)
	f.change(30*min-40*ms, "host2", 3, "Claiming", "Draining", "primary-lost", 0)
	f.change(30*min-60*ms, "host2", 3, "Fencing", "Live", "primary-lost", 60)
	f.change(30*min-60*ms, "host2", 3, "Solo", "Protected", "", 0)
	follower(20*min, "host2", 3, "host3", "Claiming", 0)
	follower(20*min-ms, "host2", 3, "host1", "Claiming", 0)
	f.change(20*min-ms, "host2", 3, "Protected", "Claiming", "backup-lost", 0)
	follower(20*min-30*ms, "host2", 4, "host3", "Halted", 0)
	f.change(20*min-30*ms, "host2", 4, "Claiming", "Solo", "backup-lost", 330)
	f.change(15*min, "host2", 4, "Syncing", "Protected", "", 0)
}

// backups shows a VM with two backups and its losses, moves one of the backups, and sets their number.
func backups(t *testing.T, b *browser) {
	f := newFake(t)
	f.withTwoBackups()
	b.logInAsAdmin(f)
	b.Shows("[data-vm=web] .pair", "primary host2.*backup host3.*backup host1")
	b.Shot("backups-overview")
	b.Click("#vm-web")
	b.Shows(".duo", "primaryhost2.*backuphost3protected.*backuphost1protected")
	b.Shows("main", "2 of 2 ready")
	b.Shows(".incidents", "Backup lost: the primary on host2 continued without a backup.*Failover: the copy on host2 went live in epoch 3, with a pause of 60.*"+
		"Backup lost: the primary on host1 lost the backup on host3, and continued with another, with a pause of 20")
	b.Until("document.querySelectorAll('.timeline .incident').length == 3")
	b.Shot("backups-vm")

	b.Click("#do-move")
	b.Choose("#ask-role", "backup")
	b.Choose("#ask-from", "host1")
	b.Choose("#ask-to", "host3")
	b.Shot("backups-move")
	b.Click("#ask-yes")
	b.Shows("dialog", "Interrupt the protection")
	b.Click("#ask-yes")
	b.Shows("#toasts", "is moving to host3")
	b.Click("#do-backups")
	b.Until("document.querySelector('#ask-backups')?.value == '2'")
	b.Choose("#ask-backups", "1")
	b.Click("#ask-yes")
	b.Until("!document.querySelector('dialog')")

	b.Key("g")
	b.Click("#create")
	b.Choose("#new-source", "iso")
	for _, field := range [][2]string{{"name", "two"}, {"cdrom", "/srv/iso/debian.iso"}, {"size", "4"}, {"backups", "2"}} {
		b.Choose("dialog [name="+field[0]+"]:enabled", field[1])
	}
	b.Shot("backups-create")
	b.Click("#ask-yes")
	b.Until("!document.querySelector('dialog')")
	want := []string{`POST /v1/vms/web/move {"role":"backup","from":"host1","to":"host3"}`, `PATCH /v1/vms/web {"settings":{"backups":1}}`}
	if did := f.did(); len(did) != 3 || !slices.Equal(did[:2], want) || !strings.Contains(did[2], `"backups":2`) {
		t.Errorf("asked for %q", did)
	}
}
