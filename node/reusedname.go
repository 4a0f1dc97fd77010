// SPDX-License-Identifier: Apache-2.0

package node

import (
	"os"
	"slices"

	"tandem/registry"
)

// A new VM may have the name of a deleted one, and must not inherit its past. Files and samples
// are filed by name, so what is older than the VM is told apart here. A host may have been
// down when the VM was deleted, which is why this is not left to the deletion.

// predates reports whether a file was last written before a VM was created.
func predates(path string, v registry.VM) bool {
	st, err := os.Lstat(path)
	return err == nil && st.ModTime().Before(v.Made)
}

// retireConsole moves the console log of a deleted VM out of the way of a new one's.
func (n *Node) retireConsole(v registry.VM) {
	if path := n.consoleFile(v.Name); predates(path, v) {
		if err := os.Rename(path, path+".old"); err != nil {
			n.opt.Log.Warn("the console log still contains the output of a deleted VM with the same name", "vm", v.Name, "err", err)
		}
	}
}

// ownSamples drops the samples of deleted VMs, also where another VM has the name now.
func ownSamples(s *registry.Snapshot, list []Sample) []Sample {
	return slices.DeleteFunc(list, func(x Sample) bool {
		v, exists := s.VM(x.VM)
		return !exists || x.Time.Before(v.Made)
	})
}

// outlived reports whether a process is a copy of a deleted VM whose name another one has now.
func (p *process) outlived(s *registry.Snapshot) bool {
	if s == nil || p.Made.IsZero() { // an older daemon has started it
		return false
	}
	v, exists := s.VM(p.VM)
	return exists && v.Made.After(p.Made)
}
