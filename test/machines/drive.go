// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"tandem/client"
	"tandem/internal/cluster/node/local"
)

// StatePath names a file in a machine's state directory, whether the machine is on or off.
func (m *Machine) StatePath(names ...string) string {
	if m.Off {
		return filepath.Join(m.Path()+".off", "state", filepath.Join(names...))
	}
	return m.Path("state", filepath.Join(names...))
}

// BackUpState saves the state directory of a machine that is off, apart from its disks, which are on a drive of their own.
// The function puts it back, also while the machine is off.
func (m *Machine) BackUpState() (restore func()) {
	c := m.cluster
	saved, err := os.MkdirTemp(c.dir, "backup")
	c.check(errors.Join(err, os.CopyFS(saved, os.DirFS(m.StatePath())), os.RemoveAll(filepath.Join(saved, local.DisksDir))))
	restoreLog := c.Etcd.BackUpMember(fmt.Sprintf("https://%s:%d", m.Address, client.DefaultPort))
	return func() {
		entries, err := os.ReadDir(m.StatePath())
		for _, e := range entries {
			if e.Name() != local.DisksDir {
				err = errors.Join(err, os.RemoveAll(m.StatePath(e.Name())))
			}
		}
		c.check(errors.Join(err, os.CopyFS(m.StatePath(), os.DirFS(saved))))
		restoreLog()
	}
}
