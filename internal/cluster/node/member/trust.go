// SPDX-License-Identifier: Apache-2.0

package member

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/base/certs"
	"tandem/internal/base/release"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/keyring"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/registry"
)

// Hosts authenticate each other with certificates of the cluster's CA. A certificate is valid for some months
// (Options.CertificateLife), and is renewed when a third of that is left. A host is revoked by a new CA that
// issues no certificate to it:
//
//  1. The Trust record gets the new CA, signed by the old one.
//  2. Each host gets a certificate of the new CA. All hosts still trust the old one. Servers also get a new key for secrets.
//  3. Once all hosts that are up have theirs, the secrets are sealed with that key, and the Trust record keeps only the new CA.
//  4. The members of etcd restart one after another, and then trust only the new CA.
//  5. Each VM gets a new CA for its channel.
//
// A host that was down meanwhile gets a new certificate from any server that knows its machine key (recertify.go). If none
// does, a server with a quorum recognizes it by the certificate in its record (catchup.go).

// Rotation replaces the cluster's CA, and keeps this host's certificates in step with the CA.
type Rotation struct {
	local   *local.Host
	records *records.Records
	peers   *peers.Peers
	keys    *Keys
	table   *processes.Table
	keyring *keyring.Keyring

	reconnect chan struct{} // asks this host to disconnect from the cluster and connect again

	upgraded time.Time // since when all machines are up and upgraded
	scrubs   int       // how often this daemon has restarted its member to remove unencrypted secrets
}

// NewRotation connects a Rotation to the parts that it uses.
func NewRotation(lh *local.Host, rc *records.Records, ps *peers.Peers, keys *Keys, table *processes.Table, ring *keyring.Keyring) *Rotation {
	return &Rotation{local: lh, records: rc, peers: ps, keys: keys, table: table, keyring: ring, reconnect: make(chan struct{}, 1)}
}

// KeepCertificates renews and replaces this host's certificates as needed.
func (mb *Member) KeepCertificates(context.Context) error {
	s := mb.session.Load()
	if s == nil || s.ctx.Err() != nil {
		return nil
	}
	view := mb.records.Newest()
	isSettled := view.Revision == s.settledIn && time.Since(s.settledAt) < min(time.Minute, mb.local.CertificateLife/100)
	if isSettled && mb.records.Trouble() == nil {
		return nil
	}
	var err error
	if mb.records.Trouble() != nil { // perhaps because the others have a new CA since the network was cut
		_, err = mb.keys.catchUp(s.ctx, s.set)
	} else if mb.Client() != nil {
		if err = mb.rotation.nextStep(s.ctx, s.client, s.set, s.trusts); err == nil && mb.records.Settled(view) {
			s.settledIn, s.settledAt = view.Revision, time.Now()
		}
	}
	return err
}

// nextStep does the next step of a renewal or a rotation, if one is due.
func (ro *Rotation) nextStep(ctx context.Context, c *etcd.Client, set *local.Settings, trusts string) error {
	s := ro.records.Newest()
	t, want := s.Trust, records.Digest(s.Trust.CA)
	me, ok := s.Node(set.Name)
	switch {
	case !ok:
		return nil // this host has not finished joining, or was removed
	case len(t.CA) == 0:
		return ro.recordOldCA(ctx, c)
	}
	identity, err := ro.peers.Identity()
	switch {
	case err != nil:
	case !ro.keys.isCurrent(identity, t):
		if err = ro.keys.renew(ctx, set, t, peersOf(s, set.Name)); err == nil {
			identity, err = ro.peers.Identity()
		}
	case !bytes.Equal(identity.CA, t.CA):
		err = errors.Join(etcd.WriteFile(ro.local.PKI("ca.pem"), t.CA, 0o600), ro.keys.shareWithReplicas(set))
	}
	if err != nil {
		return err
	}
	if !set.Embedded { // the operator of an external etcd manages its certificates
		trusts = want
	}
	mustScrub := ro.mustScrub(t)
	if mustScrub { // this host then counts as outdated, so it gets a turn to restart its member
		trusts = ""
	}
	issuer, err := certs.Fingerprint(t.CA)
	if err != nil {
		return err
	}
	own := client.Certificate{Key: certs.KeyID(identity.Leaf), Issuer: issuer, Trusts: trusts, Until: identity.Leaf.NotAfter.Unix()}
	own.Renew = identity.Leaf.NotAfter.Add(-ro.local.CertificateLife / 3).Unix()
	sameProgram := me.Program == ro.local.Program && me.Release == client.Release(release.Current) && me.MachineKey == ro.keyring.Public()
	if me.Certificate != own || !sameProgram || !slices.Equal(me.Links, ro.local.LinkAddresses(set)) {
		if err := ro.local.RenewVMKeys(set); err != nil { // after an upgrade, or a crash during a renewal
			return err
		}
		return ro.recordOwnKey(ctx, c, set, own)
	}
	if cas, err := certs.Parse(t.CA); err != nil || len(cas) > 1 {
		if set.Witness || len(ro.records.UpHostsWhere(s, func(c client.Certificate) bool { return c.Issuer != issuer })) > 0 {
			return nil
		}
		return ro.dropOldCAs(ctx, c, t)
	}
	switch behind := ro.records.UpHostsWhere(s, func(c client.Certificate) bool { return c.Trusts != want }); {
	case len(behind) == 0:
		if !set.Witness && ro.mustReplaceCA(s) {
			return ro.replaceCA(ctx, c)
		}
		return errors.Join(ro.table.RenewCertificates(ctx, c, s), ro.finishUpgrade(ctx, c, s))
	case behind[0] == set.Name && ro.records.MayRestartMember(s):
		select {
		case ro.reconnect <- struct{}{}:
			if mustScrub {
				ro.scrubs++
			}
		default:
		}
	}
	return nil
}

// recordOldCA records the CA of a cluster that was created before registry.Trust existed.
func (ro *Rotation) recordOldCA(ctx context.Context, c *etcd.Client) error {
	ca, err := os.ReadFile(ro.local.PKI("ca.pem"))
	if err != nil {
		return err
	}
	s, err := c.Load(ctx)
	if err != nil || len(s.Trust.CA) > 0 {
		return err
	}
	return c.SaveTrust(ctx, s, registry.Trust{CA: ca, Since: time.Now().UTC()})
}

// recordOwnKey writes this host's key and CAs into its record.
func (ro *Rotation) recordOwnKey(ctx context.Context, c *etcd.Client, set *local.Settings, cert client.Certificate) error {
	s, err := c.Load(ctx)
	if err != nil {
		return err
	}
	h, ok := s.Node(set.Name)
	if !ok {
		return nil
	}
	h.Certificate, h.Program, h.Links = cert, ro.local.Program, ro.local.LinkAddresses(set)
	h.Release, h.MachineKey = client.Release(release.Current), ro.keyring.Public()
	return c.SaveNode(ctx, s, h)
}

// dropOldCAs makes the newest CA the only one.
func (ro *Rotation) dropOldCAs(ctx context.Context, c *etcd.Client, t registry.Trust) error {
	s, err := c.Load(ctx)
	if err != nil || s.Trust.Round != t.Round || !bytes.Equal(s.Trust.CA, t.CA) {
		return err
	}
	cas, err := certs.Parse(t.CA)
	if err != nil {
		return err
	}
	if err := ro.reseal(ctx, c, s); err != nil {
		return err
	}
	s.Trust.CA = certs.Encode(cas[0])
	return c.SaveTrust(ctx, s, s.Trust)
}

// Rotate makes a new CA, which issues certificates to all hosts except the excluded ones.
func (ro *Rotation) Rotate(ctx context.Context, c *etcd.Client, s *registry.Snapshot, excluded ...string) error {
	was := s.Trust
	old, err := ro.keys.authority(was)
	for err != nil { // the newest CA's key may be lost with the host that made it, but the previous CA is still trusted
		cas, _ := certs.Parse(was.CA)
		if len(cas) < 2 {
			return err
		}
		chain, _ := certs.Parse(was.Vouched)
		was.CA, was.Vouched = certs.Encode(cas[1:]...), certs.Encode(chain[min(len(chain), 1):]...)
		old, err = ro.keys.authority(was)
	}
	next, sealKey, err := ro.keys.newStrictCA(fmt.Sprintf("tandem cluster %s, CA %d", ro.records.Settings().Cluster, was.Round+1))
	if err != nil {
		return err
	}
	t := registry.Trust{Round: was.Round + 1, Since: time.Now().UTC(), SealKey: was.SealKey, NextSealKey: sealKey}
	vouched, err := old.Vouch(next)
	if err != nil {
		return err
	}
	before, _ := certs.Parse(was.Vouched) // none at first
	t.CA, t.Vouched = append(next.CertPEM, was.CA...), append(vouched, certs.Encode(before[:min(len(before), local.MostVouched-1)]...)...)
	if err := etcd.WriteFile(ro.local.PKI(local.NextKeyFile), next.Whole(), 0o600); err != nil {
		return err
	}
	if err := c.DropTokens(ctx); err != nil { // they name the old CA
		return err
	}
	text := fmt.Sprintf("the cluster gets a new CA, its number %d", t.Round)
	if len(excluded) > 0 {
		text += ", which shuts out " + strings.Join(excluded, " and ")
	}
	if err := c.SaveTrust(ctx, s, t, excluded...); err != nil {
		return err
	}
	ro.records.Event(ctx, c, "", records.KindRotation, 0, "%s", text)
	return nil
}
