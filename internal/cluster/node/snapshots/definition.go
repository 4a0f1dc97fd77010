// SPDX-License-Identifier: Apache-2.0

package snapshots

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"

	"tandem/internal/base/atomicfile"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/snapshot"
)

// definitionsDir has the definition of the VM for each snapshot, as VM/SNAPSHOT.json. An export
// reads the files that a definition names, so it is not kept where replicas can write.
const definitionsDir = "@definitions"

// Definition is what a VM was made of when a snapshot was taken. It travels with the snapshot, so
// that the VM can be made again after it was deleted, or in another cluster.
type Definition struct {
	FT   bool        `json:"ft"`
	Spec vmspec.Spec `json:"spec"`
}

func (ct *Catalog) definitionPath(vm, name string) string {
	return filepath.Join(ct.local.State, local.SnapshotsDir, definitionsDir, vm, name+".json")
}

// recordDefinition saves the VM's present definition for a snapshot that has none yet.
func (ct *Catalog) recordDefinition(s *registry.Snapshot, id snapshotID) {
	if _, err := os.Stat(ct.definitionPath(id.vm, id.name)); err == nil {
		return
	}
	v, exists := s.VM(id.vm)
	if !exists || snapshot.Name(uint64(v.Made.UnixMilli())) > id.name { // a later VM of the same name
		return
	}
	b, err := json.Marshal(Definition{v.FT, v.WithUUID()})
	if err == nil {
		err = ct.saveDefinition(id, b)
	}
	if err != nil {
		ct.local.Log.Warn("the definition of a VM can't be saved with its snapshot", "vm", id.vm, "snapshot", id.name, "err", err)
	}
	if !slices.Contains(snapshot.Names(ct.local.SnapshotsOf(id.vm)), id.name) { // it was deleted since the caller saw it
		os.Remove(ct.definitionPath(id.vm, id.name))
	}
}

// DefinitionOf returns the definition that is stored with a snapshot, or nil if there is none.
func (ct *Catalog) DefinitionOf(vm, name string) *Definition {
	var d Definition
	if b, err := os.ReadFile(ct.definitionPath(vm, name)); err != nil || json.Unmarshal(b, &d) != nil {
		return nil
	}
	return &d
}

func (ct *Catalog) saveDefinition(id snapshotID, b []byte) error {
	path := ct.definitionPath(id.vm, id.name)
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return atomicfile.Write(path, 0o600, b)
}

// WithSnapshotVMs adds the VMs that this host's snapshots were taken of, as they were then, so that
// their boot files stay in the cache for an export.
func (ct *Catalog) WithSnapshotVMs(vms []registry.VM) []registry.VM {
	vms = slices.Clone(vms)
	all, _ := ct.Inventory()
	for vm, names := range all {
		for _, name := range names {
			if d := ct.DefinitionOf(vm, name); d != nil {
				vms = append(vms, registry.VM{Name: vm, Spec: d.Spec})
			}
		}
	}
	return vms
}
