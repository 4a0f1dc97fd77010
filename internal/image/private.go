// SPDX-License-Identifier: Apache-2.0

package image

import (
	"errors"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
)

// replicaGroup is that of the user which the packages create for replicas.
const replicaGroup = "tandem"

// MakePrivate closes those files of a new image to other users that may hold secrets: the disks, the cloud-init seed, and an
// imported initrd. A daemon copies them for its replicas. Only a VM without pins boots from the image itself, through replicaGroup.
func (m *Manifest) MakePrivate(dir string) error {
	modes := map[string]os.FileMode{SeedName: 0o640}
	if m.Kind == KindImport {
		modes["initrd"] = 0o640
	}
	for _, name := range DiskFiles() {
		modes[name] = 0o600
	}
	for name, mode := range modes {
		file := filepath.Join(dir, name)
		if mode != 0o600 && giveToReplicas(file) != nil {
			mode = 0o600
		}
		if err := os.Chmod(file, mode); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return nil
}

func giveToReplicas(file string) error {
	group, err := user.LookupGroup(replicaGroup)
	if err != nil {
		return err
	}
	id, err := strconv.Atoi(group.Gid)
	if err != nil {
		return err
	}
	return os.Chown(file, -1, id)
}
