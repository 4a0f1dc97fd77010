// SPDX-License-Identifier: Apache-2.0

package local

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"tandem/internal/base/sandbox"
	"tandem/internal/host/site"
)

// AccountFor returns the account of a VM's replica: a user ID of its own, with the groups of the shared account. The ID
// is recorded only as the owner of the VM's directories.
func (lh *Host) AccountFor(vm string) *Account {
	if last := lh.Account.OwnerOf(lh.SnapshotsOf(vm)); last == nil || sandbox.IsPrivateID(last.Uid) {
		return last
	}
	return lh.PrivateAccount()
}

// PrivateAccount returns an account whose user ID no VM has. In a container without such IDs it returns the shared one.
func (lh *Host) PrivateAccount() *Account {
	vms, _ := os.ReadDir(filepath.Join(lh.State, SnapshotsDir))
	for {
		uid, ok := sandbox.PrivateID()
		if lh.Account == nil || !ok {
			return lh.Account
		}
		if !slices.ContainsFunc(vms, func(vm os.DirEntry) bool { return lh.Account.OwnerOf(lh.SnapshotsOf(vm.Name())).Uid == uid }) {
			return lh.Account.withID(uid)
		}
	}
}

// Take makes the account the owner of a VM's directory and of the files in it, except root's. It follows no link.
func (a *Account) Take(path string) error {
	if a == nil {
		return nil
	}
	dir, err := os.OpenRoot(path)
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := dir.Chown(".", int(a.Uid), int(a.Gid)); err != nil { // first, so that the former owner can add nothing
		return err
	}
	files, err := fs.ReadDir(dir.FS(), ".")
	for _, file := range files {
		if st, statErr := dir.Lstat(file.Name()); statErr == nil && ownerID(st) != 0 && ownerID(st) != a.Uid {
			err = errors.Join(err, dir.Lchown(file.Name(), int(a.Uid), int(a.Gid)))
		}
	}
	return err
}

// TakeDisks is Take for a VM's replicated disks. It also takes root's files, because an operator who copies the disks to a new
// drive leaves them owned by root. It refuses a file with a second hard link, because that could be any file of root's.
func (a *Account) TakeDisks(path string) error {
	if err := a.Take(path); err != nil || a == nil {
		return err
	}
	files, err := os.ReadDir(path)
	for _, file := range files {
		if file.Type().IsRegular() && site.IsDiskFile(file.Name()) {
			err = errors.Join(err, a.takeFromRoot(filepath.Join(path, file.Name())))
		}
	}
	return err
}

func (a *Account) takeFromRoot(path string) error {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil // it is gone, or has become a link
	}
	defer f.Close()
	switch st, err := f.Stat(); {
	case err != nil || !st.Mode().IsRegular() || ownerID(st) != 0:
		return err
	case st.Sys().(*syscall.Stat_t).Nlink > 1:
		return fmt.Errorf("%s belongs to root and has a second name, so the VM can't use it: if it is the VM's file, run chown %d %[1]s", path, a.Uid)
	}
	return f.Chown(int(a.Uid), int(a.Gid))
}

// CanUse reports whether the account has some access to a file, such as unix.R_OK.
func (a *Account) CanUse(path string, access uint32) bool {
	return a.WithItsRights(func() error { return unix.Faccessat(unix.AT_FDCWD, path, access, unix.AT_EACCESS) }) == nil
}

// OwnerOf returns the account that owns a VM's file or directory. It returns a if that is missing or belongs to root.
func (a *Account) OwnerOf(path string) *Account {
	st, err := os.Stat(path)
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
