// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"time"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
)

// How the hosts check their targets.
const (
	CheckEvery = time.Second
	CheckTime  = 2 * time.Second
	// FailuresToReport is how many checks in a row must fail. A single failure may be a lost packet.
	FailuresToReport = 2
)

// Target is a store, switch, bridge, uplink or drive to check.
type Target struct {
	Kind, Name string
	Address    string   // as in the VM's settings, with the parameters for TLS
	Exports    []string // the exports of a store that VMs use
}

// TargetsOf lists what the VMs use, by subject.
func TargetsOf(vms []registry.VM) map[string]Target {
	all := map[string]Target{}
	add := func(kind, name, address string, exports ...string) {
		key := client.Subject(kind, name)
		all[key] = Target{kind, name, address, append(all[key].Exports, exports...)}
	}
	for _, v := range vms {
		for _, disk := range v.Spec.Disks {
			if store, export, ok := specs.StoreOf(disk); ok {
				add(client.KindStore, store, disk.Address(), export)
			}
			if disk.IsReplicated() {
				add(client.KindDrive, "", "")
			}
		}
		for _, p := range v.Spec.Paths() {
			add(p.Kind, p.Name, p.Address)
		}
	}
	return all
}

// Subjects returns the subjects of the checks that a target produces.
func (t Target) Subjects() []string {
	list := []string{client.Subject(t.Kind, t.Name)}
	for _, export := range t.Exports {
		list = append(list, client.Subject(client.KindExport, t.Name+"/"+export))
	}
	return list
}
