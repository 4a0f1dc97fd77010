// SPDX-License-Identifier: Apache-2.0

package processes

import (
	"errors"

	"tandem/client"
	"tandem/internal/cluster/node/local"
)

// equip gives a replica that is about to start its files and its key, and returns the user that it runs as.
func (tb *Table) equip(p *process, spec client.Spec) (*local.Account, error) {
	lh := tb.local
	user := lh.Account
	err := errors.Join(user.Give(p.dir), user.GiveFile(lh.ConsoleFile(p.VM)), lh.MakeSnapshotDir(p.VM), lh.MakeDiskDirFor(p.VM, spec))
	if err == nil && tb.hasEmbeddedEtcd() {
		err = lh.IssueVMKey(p.VM, user)
	}
	return user, err
}

func (tb *Table) hasEmbeddedEtcd() bool {
	set := tb.records.Settings()
	return set != nil && set.Embedded
}
