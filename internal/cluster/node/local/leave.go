// SPDX-License-Identifier: Apache-2.0

package local

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"tandem/internal/base/atomicfile"
)

// PeersFile holds the addresses of the other hosts. A daemon that starts while the first network is down needs
// them to reach etcd.
const PeersFile = "links.json"

// DependentsFile is in STATE. It stores cluster.Dependents, which matter most after this host has lost power.
const DependentsFile = "doubts.json"

// OwnLedgerFile holds the targets of notifications, and the notifications that this host has sent while it could not use etcd.
const OwnLedgerFile = "notifications.json"

// DumpFile holds a server's copy of the records, for when etcd can't give them.
const DumpFile = "records.json"

// ForkFile holds a fork.Saved.
const ForkFile = "fork.json"

const (
	LeavingFile = "leaving" // in STATE: the next run sets the membership aside
	leftDir     = "left"    // in STATE: the last membership
)

// FinishLeaving sets the membership aside if an operator has asked for that. A crash only delays it.
func (lh *Host) FinishLeaving() error {
	if _, err := os.Stat(filepath.Join(lh.State, LeavingFile)); err != nil {
		return nil
	}
	if err := lh.setMembershipAside(); err != nil {
		cause, _, _ := strings.Cut(err.Error(), "\n")
		return fmt.Errorf("this host can't finish leaving its cluster: %s; repair that, and the next start of the daemon finishes it", cause)
	}
	return nil
}

func (lh *Host) setMembershipAside() error {
	state := lh.State
	if err := os.MkdirAll(filepath.Join(state, leftDir), 0o700); err != nil {
		return err
	}
	for _, name := range []string{SettingsFile, PKIDir, EtcdDir, EtcdFile, GuardFile, DependentsFile, PeersFile, OwnLedgerFile, DumpFile, ForkFile} {
		from, to := filepath.Join(state, name), filepath.Join(state, leftDir, filepath.Base(name))
		if _, err := os.Lstat(from); errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err := errors.Join(os.RemoveAll(to), os.Rename(from, to), atomicfile.SyncDir(filepath.Dir(from))); err != nil {
			return err
		}
	}
	lh.Log.Info("this host has left its cluster", "kept", filepath.Join(state, leftDir))
	return errors.Join(os.Remove(filepath.Join(state, LeavingFile)), atomicfile.SyncDir(state))
}
