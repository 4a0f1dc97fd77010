// SPDX-License-Identifier: Apache-2.0

package member

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/base/certs"
	"tandem/internal/base/seal"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/registry"
)

// Each CA comes with a key for the secrets in the records, which servers get together with their certificates.
//
// A cluster of release 0.8 or earlier has no such key, and its VMs' processes have held their hosts' keys. One rotation after the
// upgrade adds the key for secrets, and revokes those host keys.

// newStrictCA makes a CA and a key for secrets, and stores the key for secrets.
func (ks *Keys) newStrictCA(name string) (*certs.CA, seal.PublicKey, error) {
	keys := seal.Keys{}
	public, err := keys.Generate()
	if err == nil {
		err = errors.Join(os.MkdirAll(ks.local.PKI(""), 0o700), ks.local.AddSealKeys(keys))
	}
	if err != nil {
		return nil, "", err
	}
	ca, err := certs.NewStrictCA(name)
	return ca, public, err
}

// reseal makes the next key for secrets the current one, and encrypts all secrets with it.
func (ro *Rotation) reseal(ctx context.Context, c *etcd.Client, s *registry.Snapshot) error {
	t := &s.Trust
	if !t.SealsSecrets() {
		return nil
	}
	if t.NextSealKey != "" {
		t.SealKey, t.NextSealKey = t.NextSealKey, ""
		if err := c.SaveTrust(ctx, s, *t); err != nil {
			return err
		}
	}
	if err := c.Reseal(ctx, s, ro.local.OpenSecret); err != nil {
		return err
	}
	if wasPlain := !certs.AllStrict(t.CA); wasPlain && ro.records.Settings().Embedded { // other programs may need the history of an external etcd
		return c.ForgetHistory(ctx)
	}
	return nil
}

// upgradeGrace keeps the restarts of etcd out of the upgrade itself.
const upgradeGrace = 10 * time.Minute

// finishUpgrade starts the first rotation after an upgrade.
func (ro *Rotation) finishUpgrade(ctx context.Context, c *etcd.Client, s *registry.Snapshot) error {
	up := ro.records.UpHostsWhere(s, func(client.Certificate) bool { return true })
	if !s.IsRotationDue() || len(up) < len(s.Nodes) || ro.records.Settings().Witness {
		ro.upgraded = time.Time{}
		return nil
	}
	if ro.upgraded.IsZero() && ro.records.Self() == slices.Min(slices.Collect(maps.Keys(s.Servers()))) {
		ro.records.Event(ctx, c, "", records.KindRotation, 0, "all machines are upgraded, so the cluster replaces its CA in ten minutes")
	}
	ro.upgraded = cmp.Or(ro.upgraded, time.Now())
	if time.Since(ro.upgraded) < upgradeGrace {
		return nil
	}
	ro.upgraded = time.Time{}
	return ro.Rotate(ctx, c, s.Clone())
}

// maxScrubs limits the restarts of a member that can't rewrite its files. The member tries again at its next regular start.
const maxScrubs = 3

// mustScrub reports whether this host's member has to restart, to remove plain secrets from its files.
func (ro *Rotation) mustScrub(t registry.Trust) bool {
	return ro.scrubs < maxScrubs && etcd.HasPlainSecrets(filepath.Join(ro.local.State, local.EtcdDir)) && certs.AllStrict(t.CA)
}
