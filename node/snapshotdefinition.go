// SPDX-License-Identifier: Apache-2.0

package node

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"

	"tandem/host/atomicfile"
	"tandem/host/snapshot"
	"tandem/registry"
)

// definitionsDir has the definition of the VM for each snapshot, as VM/SNAPSHOT.json. An export
// reads the files that a definition names, so it is not kept where replicas can write.
const definitionsDir = "@definitions"

// definition is what a VM was made of when a snapshot was taken. It travels with the snapshot, so
// that the VM can be made again after it was deleted, or in another cluster.
type definition struct {
	FT   bool          `json:"ft"`
	Spec registry.Spec `json:"spec"`
}

func (n *Node) definitionPath(vm, name string) string {
	return filepath.Join(n.opt.State, snapshotsDir, definitionsDir, vm, name+".json")
}

// recordDefinition saves the VM's present definition for a snapshot that has none yet.
func (n *Node) recordDefinition(s *registry.Snapshot, id snapshotID) {
	if _, err := os.Stat(n.definitionPath(id.vm, id.name)); err == nil {
		return
	}
	v, exists := s.VM(id.vm)
	if !exists || snapshot.Name(uint64(v.Made.UnixMilli())) > id.name { // a later VM of the same name
		return
	}
	b, err := json.Marshal(definition{v.FT, withUUID(v)})
	if err == nil {
		err = n.saveDefinition(id, b)
	}
	if err != nil {
		n.opt.Log.Warn("the definition of a VM can't be saved with its snapshot", "vm", id.vm, "snapshot", id.name, "err", err)
	}
}

// definitionOf returns the definition that is stored with a snapshot, or nil if there is none.
func (n *Node) definitionOf(vm, name string) *definition {
	var d definition
	if b, err := os.ReadFile(n.definitionPath(vm, name)); err != nil || json.Unmarshal(b, &d) != nil {
		return nil
	}
	return &d
}

func (n *Node) saveDefinition(id snapshotID, b []byte) error {
	path := n.definitionPath(id.vm, id.name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return atomicfile.Write(path, 0o600, b)
}

// withSnapshotVMs adds the VMs that this host's snapshots were taken of, as they were then, so that
// their boot files stay in the cache for an export.
func (n *Node) withSnapshotVMs(vms []registry.VM) []registry.VM {
	vms = slices.Clone(vms)
	all, _ := n.inventory()
	for vm, names := range all {
		for _, name := range names {
			if d := n.definitionOf(vm, name); d != nil {
				vms = append(vms, registry.VM{Name: vm, Spec: d.Spec})
			}
		}
	}
	return vms
}
