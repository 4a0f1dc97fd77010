// SPDX-License-Identifier: Apache-2.0

// Package recordstest has records and hosts for the tests of the daemon's parts.
package recordstest

import (
	"crypto/sha256"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/release"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/core/ft"
)

// ThreeCopies has the VM's primary P on a, and the backups B on b and C on c, in epoch 3.
func ThreeCopies() *registry.Snapshot {
	s := &registry.Snapshot{VMs: []registry.VM{{Name: "vm", Power: true, FT: true}}, Alive: map[string]registry.Alive{},
		Claims: map[string]registry.Claim{"vm": {Epoch: 3, Owner: "P", Node: "a"}}, Copies: map[string]map[string]registry.Copy{"vm": {}}}
	for _, host := range []string{"a", "b", "c"} {
		s.Nodes = append(s.Nodes, client.Node{Name: host})
		s.Alive[host] = registry.Alive{Release: release.Current, CPUs: 1, Memory: 1 << 30, Free: 1 << 30, Versions: []uint32{1}}
		s.Copies["vm"][host] = registry.Copy{Token: strings.ToUpper(host), Role: ft.RoleBackup.String(), Epoch: 4, State: "Replaying", Alive: true}
	}
	s.Copies["vm"]["a"] = registry.Copy{Token: "P", Role: ft.RolePrimary.String(), Epoch: 3, State: "Protected", Alive: true}
	var st registry.State
	st.SetOrders([]registry.Backup{{Host: "b", Token: "B", Owner: "P", Epoch: 3, Ready: true},
		{Host: "c", Token: "C", Owner: "P", Epoch: 3, Ready: true, Additional: true, Reached: true}})
	s.States = map[string]registry.State{"vm": st}
	return s
}

const Disk = "replicated:0123456789ab"

// WithCopies is a cluster of hosts a, b and c in which a owns epoch 5 of the VM db. Each host with
// an entry has a copy of its disk, whose mark names those claims.
func WithCopies(marks map[string][]registry.Claim) (*registry.Snapshot, registry.VM) {
	v := registry.VM{Name: "db", FT: true, Spec: vmspec.Parse(client.Spec{Disks: []client.Disk{Disk}, Sizes: []uint64{1 << 30}})}
	s := &registry.Snapshot{VMs: []registry.VM{v}, Claims: map[string]registry.Claim{"db": {Epoch: 5, Owner: "P", Node: "a"}},
		Alive: map[string]registry.Alive{}, Storage: map[string]registry.Storage{}}
	for _, h := range []string{"a", "b", "c"} {
		s.Nodes, s.Alive[h] = append(s.Nodes, client.Node{Name: h}), registry.Alive{}
		if claims, has := marks[h]; has {
			files := registry.DiskFiles{Disks: map[string]registry.DiskFile{Disk: {Size: 1 << 30}}, Claims: claims, Incomplete: claims == nil}
			s.Storage[h] = registry.Storage{VMs: map[string]registry.DiskFiles{"db": files}}
		}
	}
	return s, v
}

func Claims(epoch uint64, owner string) []registry.Claim {
	return []registry.Claim{{Epoch: epoch, Owner: owner}}
}

func SumOf(content string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(content))) }

// Eventually waits until something holds.
func Eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(30 * time.Second); !ok(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("never: %s", what)
		}
	}
}

// Host returns the directories and the records of a host that is in a cluster, and has no connection to etcd.
func Host(t testing.TB, name string) (*local.Host, *records.Records) {
	t.Helper()
	lh, err := local.NewHost(local.Options{State: t.TempDir(), Run: t.TempDir(), Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	rc := records.NewRecords(lh)
	rc.SetSettings(&local.Settings{Name: name})
	return lh, rc
}

// ManyPairs has some protected VMs, whose primaries and backups are spread over the hosts a, b and c.
func ManyPairs(count int) *registry.Snapshot {
	s := &registry.Snapshot{Alive: map[string]registry.Alive{}, Claims: map[string]registry.Claim{}, States: map[string]registry.State{},
		Copies: map[string]map[string]registry.Copy{}}
	hosts := []string{"a", "b", "c"}
	for _, host := range hosts {
		s.Nodes = append(s.Nodes, client.Node{Name: host})
		s.Alive[host] = registry.Alive{Release: release.Current, CPUs: 1024, Memory: 1 << 40, Free: 1 << 40, Versions: []uint32{1}, Health: &registry.Report{}}
	}
	for i := range count {
		name, primary, backup := fmt.Sprintf("vm%04d", i), hosts[i%3], hosts[(i+1)%3]
		s.VMs = append(s.VMs, registry.VM{Name: name, Power: true, FT: true, Spec: vmspec.Parse(client.Spec{CPUs: 1, Memory: 64 << 20, Network: "tap:" + name + ",bridge=br0"})})
		s.Claims[name] = registry.Claim{Epoch: 3, Owner: "P", Node: primary}
		s.Copies[name] = map[string]registry.Copy{
			primary: {Token: "P", Role: ft.RolePrimary.String(), Epoch: 3, State: "Protected", Alive: true},
			backup:  {Token: "B", Role: ft.RoleBackup.String(), Epoch: 4, State: "Replaying", Alive: true},
		}
		st := registry.State{CPUs: 1, Memory: 64 << 20, Version: 1}
		st.SetOrders([]registry.Backup{{Host: backup, Token: "B", Owner: "P", Epoch: 3, Ready: true}})
		s.States[name] = st
	}
	return s
}
