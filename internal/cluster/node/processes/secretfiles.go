// SPDX-License-Identifier: Apache-2.0

package processes

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"tandem/internal/base/certs"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/registry"
	"tandem/internal/host"
	"tandem/internal/host/control"
	"tandem/internal/host/site"
)

// saveSecrets writes a copy's current certificates to its directory. The copy reads them when it starts, and so does each of its
// recorders. The files belong to owner, or to the daemon if owner is nil.
func (p *process) saveSecrets(s registry.Secrets, owner *local.Account) error {
	const pair = "tls/" + certs.Replica
	return errors.Join(p.saveSecret("tls/ca.pem", s.CA, owner), p.saveSecret(pair+".pem", s.Cert, owner), p.saveSecret(pair+".key", s.Key, owner))
}

// saveSecret writes one file below a copy's directory. The directory of a running copy belongs to the copy's user, so the daemon
// writes only files that it has just created, and follows no link out of the directory.
func (p *process) saveSecret(name string, pem []byte, owner *local.Account) error {
	dir, err := os.OpenRoot(p.dir)
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := dir.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if parent := filepath.Dir(name); dir.Mkdir(parent, 0o700) == nil && owner != nil {
		if err := dir.Lchown(parent, int(owner.Uid), int(owner.Gid)); err != nil {
			return err
		}
	}
	f, err := dir.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if _, err = f.Write(pem); err == nil && owner != nil {
		err = f.Chown(int(owner.Uid), int(owner.Gid))
	}
	return errors.Join(err, f.Close())
}

// LendCertificates gives a VM's copy on this host, if there is one, the certificates for a store. They are read with the
// copy's rights, so it gets only what it could read if it started now.
func (tb *Table) LendCertificates(vm, dir string) error {
	const maxFile = 1 << 20
	tb.mu.Lock()
	p := tb.procs[vm]
	runs := p != nil && p.alive
	tb.mu.Unlock()
	if !runs {
		return nil
	}
	owner := tb.local.Account.OwnerOf(p.dir)
	for _, path := range certs.ClientFiles(dir) {
		var pem []byte
		err := owner.WithItsRights(func() error {
			target, err := filepath.EvalSymlinks(path)
			if err == nil {
				pem, err = host.ReadPlain(target, maxFile)
			}
			return err
		})
		if err != nil {
			return api.Refuse("the copy of %s can't read %s: %v; put the file on each server, and let the group of the VMs' user read it", vm, path, host.Why(err))
		}
		if err := p.saveSecret(filepath.Join(site.LentCertificates("tls", dir), filepath.Base(path)), pem, owner); err != nil {
			return err
		}
	}
	return nil
}

// RenewCertificates gives the copies on this host new certificates after a rotation of the cluster's CA.
func (tb *Table) RenewCertificates(ctx context.Context, c *etcd.Client, s *registry.Snapshot) error {
	tb.mu.Lock()
	var list []*process
	for _, p := range tb.procs {
		if p.alive && p.status.State != "" && p.Round < s.Trust.Round {
			list = append(list, p)
		}
	}
	tb.mu.Unlock()
	var errs []error
	for _, p := range list {
		secrets, err := tb.records.Secrets(ctx, c, p.VM, false)
		if err == nil && secrets.Round < s.Trust.Round {
			unready := func(b registry.Backup) bool { return b.Over == "" && !b.Ready }
			switch {
			case s.Claims[p.VM].Owner != p.Token: // the primary's host makes the new certificates
				continue
			case slices.ContainsFunc(s.States[p.VM].Orders(), unready): // a backup is being started with the current certificates
				continue
			}
			secrets, err = tb.records.Secrets(ctx, c, p.VM, true)
		}
		if err == nil {
			err = identify(p, secrets)
		}
		if err == nil {
			err = p.saveSecrets(secrets, tb.local.Account.OwnerOf(p.dir))
		}
		if err == nil {
			tb.mu.Lock()
			p.Round = secrets.Round
			tb.mu.Unlock()
			err = local.SaveJSON(p.note(processFile), p)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("the copy of %s has old certificates: %w", p.VM, err))
		}
	}
	return errors.Join(errs...)
}

func identify(p *process, s registry.Secrets) error {
	return p.client.Identify(control.Identity{CA: s.CA, Cert: s.Cert, Key: s.Key})
}
