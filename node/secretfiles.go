// SPDX-License-Identifier: Apache-2.0

package node

import (
	"errors"
	"io/fs"
	"os"

	"tandem/host/certs"
	"tandem/registry"
)

// saveSecrets writes a copy's current certificates to its folder. The copy reads them when it starts, and
// so does each recorder of it. They belong to owner, or to the daemon if owner is nil.
//
// The folder of a running copy belongs to the copy's user, so the daemon writes only files that it has
// just created, and follows no link out of the folder.
func (p *process) saveSecrets(s registry.Secrets, owner *account) error {
	dir, err := os.OpenRoot(p.dir)
	if err != nil {
		return err
	}
	defer dir.Close()
	save := func(name string, pem []byte) error {
		if err := dir.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		f, err := dir.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return err
		}
		if _, err = f.Write(pem); err == nil && owner != nil {
			err = f.Chown(int(owner.uid), int(owner.gid))
		}
		return errors.Join(err, f.Close())
	}
	const pair = "tls/" + certs.Replica
	return errors.Join(save("tls/ca.pem", s.CA), save(pair+".pem", s.Cert), save(pair+".key", s.Key))
}
