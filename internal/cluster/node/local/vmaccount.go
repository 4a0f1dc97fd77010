// SPDX-License-Identifier: Apache-2.0

package local

import (
	"os"
	"syscall"
)

// OwnerOf returns the account that owns one of a VM's directories. It returns a if the directory is missing or belongs to root.
func (a *Account) OwnerOf(dir string) *Account {
	st, err := os.Stat(dir)
	if a == nil || err != nil || ownerID(st) == 0 {
		return a
	}
	return a.withID(ownerID(st))
}

// DiskOwner returns the account that owns a VM's replicated disks.
func (lh *Host) DiskOwner(vm string) *Account { return lh.Account.OwnerOf(string(lh.DiskDir(vm))) }

func ownerID(st os.FileInfo) uint32 { return st.Sys().(*syscall.Stat_t).Uid }

// withID returns an account with the same groups and another user ID.
func (a *Account) withID(uid uint32) *Account {
	other := *a
	other.Uid = uid
	return &other
}
