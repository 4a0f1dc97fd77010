// SPDX-License-Identifier: Apache-2.0

package processes

import (
	"errors"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/confine"
	"tandem/internal/services/netswitch"
)

// equip gives a replica that is about to start its files and its key, and returns the user that the replica runs as.
func (tb *Table) equip(p *process, spec vmspec.Spec) (*local.Account, error) {
	lh := tb.local
	user := tb.accountFor(p.VM, spec)
	err := errors.Join(user.Give(p.dir), user.GiveFile(lh.ConsoleFile(p.VM)), lh.MakeSnapshotDir(p.VM), lh.MakeDiskDirFor(p.VM, spec))
	if err == nil && user != nil {
		err = errors.Join(user.Take(lh.SnapshotsOf(p.VM)), tb.giveDisks(user, p.VM, spec))
	}
	if err == nil && tb.hasEmbeddedEtcd() {
		err = lh.IssueVMKey(p.VM, user)
	}
	return user, err
}

func (tb *Table) hasEmbeddedEtcd() bool {
	set := tb.records.Settings()
	return set != nil && set.Embedded
}

func (tb *Table) giveDisks(user *local.Account, vm string, spec vmspec.Spec) error {
	err := tb.local.OnDrive(func() error { return user.TakeDisks(string(tb.local.DiskDir(vm))) })
	if errors.Is(err, local.ErrDriveHangs) && len(spec.ReplicatedDisks()) == 0 {
		return nil
	}
	return err
}

// accountFor returns a VM's own account, unless the VM needs a file that the operator has given only to the shared one.
func (tb *Table) accountFor(vm string, spec vmspec.Spec) *local.Account {
	shared, own := tb.local.Account, tb.local.AccountFor(vm)
	if own == shared {
		return shared
	}
	for path, access := range operatorsFiles(tb.localSpec(spec)) {
		if !own.CanUse(path, access) && shared.CanUse(path, access) {
			tb.local.Log.Warn("the VM does not get its own user ID, because only the shared user can use a file: give that user's group access to it", "vm", vm, "file", path)
			return shared
		}
	}
	return own
}

// operatorsFiles returns the files of this host that a spec names, each with the access that a replica needs.
func operatorsFiles(s vmspec.Spec) map[string]uint32 {
	files := map[string]uint32{s.Kernel: unix.R_OK, s.Initrd: unix.R_OK, s.Firmware: unix.R_OK}
	var disks confine.Needs
	for _, d := range s.Disks {
		d.Volume().Need(&disks)
	}
	for _, device := range disks.Devices {
		files[device] = unix.R_OK | unix.W_OK
	}
	for _, socket := range disks.Sockets {
		files[socket] = unix.W_OK
	}
	dirs := append(disks.Read, s.Image)
	for _, card := range s.Cards {
		if at, ok := card.Switch(); ok {
			certificates, network, address := netswitch.Opens(at)
			dirs = append(dirs, certificates)
			if network == "unix" {
				files[address] = unix.W_OK
			}
		}
	}
	for _, dir := range dirs {
		entries, _ := os.ReadDir(dir) // the replica reports a missing one
		for _, e := range entries {
			files[filepath.Join(dir, e.Name())] = unix.R_OK
		}
	}
	delete(files, "")
	return files
}
