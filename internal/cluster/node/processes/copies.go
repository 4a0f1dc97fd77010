// SPDX-License-Identifier: Apache-2.0

package processes

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"

	"tandem/internal/cluster/fork"
	"tandem/internal/cluster/node/local"
)

// Copies describes the replicas on this host for package fork.
func (tb *Table) Copies() (list []fork.Copy) {
	for _, p := range tb.Replicas() {
		list = append(list, fork.Copy{VM: p.VM, Token: p.Token, Role: p.Status.Role, State: p.Status.State, LeftBehind: tb.IsLeftBehind(p.VM)})
	}
	slices.SortFunc(list, func(a, b fork.Copy) int { return cmp.Compare(a.VM, b.VM) })
	return list
}

// leftBehindFile is removed together with the other notes of the VM's process.
func (tb *Table) leftBehindFile(vm string) string {
	return filepath.Join(tb.local.Run, local.NotesDir, vm, "left-behind")
}

// NoteLeftBehind notes that a VM's backup on this host must not take over, because its primary has most likely used the tie-breaker.
func (tb *Table) NoteLeftBehind(vm string) error {
	return os.WriteFile(tb.leftBehindFile(vm), nil, 0o600)
}

// IsLeftBehind reports whether that was noted.
func (tb *Table) IsLeftBehind(vm string) bool {
	_, err := os.Stat(tb.leftBehindFile(vm))
	return err == nil
}
