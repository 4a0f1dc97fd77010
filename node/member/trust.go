// SPDX-License-Identifier: Apache-2.0

package member

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"tandem/etcd"
	"tandem/host/certs"
	"tandem/node/local"
	"tandem/node/peers"
	"tandem/node/processes"
	"tandem/node/records"
	"tandem/registry"
)

// Hosts know each other by certificates of the cluster's CA. One is good for some months
// (Options.CertificateLife), and its host gets another when a third of that is left. To
// revoke is to have a new CA that makes none for who is out:
//
//	rotate             Trust: the new CA, which the old one has signed, and the old one
//	each host          a certificate of the new CA; nobody is refused, as all trust the old one
//	all heard have one Trust: the new CA alone
//	one after another  the member of etcd starts anew, and goes by the new CA alone
//	each VM            a new CA for its channel
//
// A host that was silent meanwhile is known by its key, which is in its record, and asks
// for what it has missed: before it starts its member, or when etcd refuses it. One without
// a record is refused.

// Rotation replaces the cluster's CA, and keeps this host's certificates up with it.
type Rotation struct {
	local   *local.Host
	records *records.Records
	peers   *peers.Peers
	keys    *Keys
	table   *processes.Table

	anew chan struct{} // this host shall leave the cluster for a moment and enter it again
}

// NewRotation connects a Rotation to the parts that it uses.
func NewRotation(lh *local.Host, rc *records.Records, ps *peers.Peers, keys *Keys, table *processes.Table) *Rotation {
	return &Rotation{local: lh, records: rc, peers: ps, keys: keys, table: table, anew: make(chan struct{}, 1)}
}

// tend keeps all certificates here as they must be, until ctx ends. The member of etcd
// goes by the CAs with the digest trusts.
func (ro *Rotation) tend(ctx context.Context, c *etcd.Client, set *local.Settings, trusts string) {
	t := time.NewTicker(local.BeatEvery)
	defer t.Stop()
	for said := ""; ; {
		lost := ro.records.Trouble() != nil
		var err error
		if lost { // perhaps because the others have a new CA since the network was cut
			_, err = ro.keys.catchUp(ctx, set)
		} else {
			err = ro.tendOnce(ctx, c, set, trusts)
		}
		text := ""
		if err != nil && !errors.Is(err, etcd.ErrChanged) {
			text = err.Error()
		}
		if text != said && text != "" && ctx.Err() == nil {
			ro.local.Log.Warn("certificates", "err", text)
		}
		said = text
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
	}
}

// tendOnce does the next thing that there is to do.
func (ro *Rotation) tendOnce(ctx context.Context, c *etcd.Client, set *local.Settings, trusts string) error {
	s := ro.records.Newest()
	t, want := s.Trust, records.Digest(s.Trust.CA)
	me, ok := s.Node(set.Name)
	switch {
	case !ok:
		return nil // not yet, or not any more
	case len(t.CA) == 0:
		return ro.inherit(ctx, c)
	}
	is, err := ro.peers.Identity()
	switch {
	case err != nil:
	case !ro.keys.good(is, t):
		if err = ro.keys.renew(ctx, set, t, peersOf(s, set.Name)); err == nil {
			is, err = ro.peers.Identity()
		}
	case !bytes.Equal(is.CA, t.CA):
		err = errors.Join(etcd.WriteFile(ro.local.PKI("ca.pem"), t.CA, 0o600), ro.keys.share(set))
	}
	if err != nil {
		return err
	}
	if !set.Embedded { // its operator looks after its certificates
		trusts = want
	}
	issuer, err := certs.Fingerprint(t.CA)
	if err != nil {
		return err
	}
	show := registry.Certificate{Key: certs.KeyID(is.Leaf), Issuer: issuer, Trusts: trusts, Until: is.Leaf.NotAfter.Unix()}
	if me.Certificate != show || me.Program != ro.local.Program || !slices.Equal(me.Links, ro.local.LinkAddresses(set)) {
		return ro.show(ctx, c, set, show)
	}
	if cas, err := certs.Parse(t.CA); err != nil || len(cas) > 1 {
		if len(ro.records.Behind(s, func(c registry.Certificate) bool { return c.Issuer != issuer })) > 0 {
			return nil
		}
		return ro.retire(ctx, c, t)
	}
	switch behind := ro.records.Behind(s, func(c registry.Certificate) bool { return c.Trusts != want }); {
	case len(behind) == 0:
		return ro.table.TendCopies(ctx, c, s)
	case behind[0] == set.Name && ro.records.Calm(s):
		select {
		case ro.anew <- struct{}{}:
		default:
		}
	}
	return nil
}

// inherit writes down the CA of a cluster that was made before there was a Trust.
func (ro *Rotation) inherit(ctx context.Context, c *etcd.Client) error {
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

// show writes into this host's record what it shows to others.
func (ro *Rotation) show(ctx context.Context, c *etcd.Client, set *local.Settings, cert registry.Certificate) error {
	s, err := c.Load(ctx)
	if err != nil {
		return err
	}
	h, ok := s.Node(set.Name)
	if !ok {
		return nil
	}
	h.Certificate, h.Program, h.Links = cert, ro.local.Program, ro.local.LinkAddresses(set)
	return c.SaveNode(ctx, s, h)
}

// retire lets the newest CA be the only one.
func (ro *Rotation) retire(ctx context.Context, c *etcd.Client, t registry.Trust) error {
	s, err := c.Load(ctx)
	if err != nil || s.Trust.Round != t.Round || !bytes.Equal(s.Trust.CA, t.CA) {
		return err
	}
	cas, err := certs.Parse(t.CA)
	if err != nil {
		return err
	}
	t.CA = certs.Encode(cas[0])
	return c.SaveTrust(ctx, s, t)
}

// Rotate makes a new CA, and lets the hosts find it, but for those that are out.
func (ro *Rotation) Rotate(ctx context.Context, c *etcd.Client, s *registry.Snapshot, out ...string) error {
	was := s.Trust
	old, err := ro.keys.authority(was)
	for err != nil { // the newest CA may be lost with the host that made it: the one before is trusted still
		cas, _ := certs.Parse(was.CA)
		if len(cas) < 2 {
			return err
		}
		chain, _ := certs.Parse(was.Vouched)
		was.CA, was.Vouched = certs.Encode(cas[1:]...), certs.Encode(chain[min(len(chain), 1):]...)
		old, err = ro.keys.authority(was)
	}
	t := registry.Trust{Round: was.Round + 1, Since: time.Now().UTC()}
	next, err := certs.NewCA(fmt.Sprintf("tandem cluster %s, CA %d", ro.records.Settings().Cluster, t.Round))
	if err != nil {
		return err
	}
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
	ro.local.Log.Info("the cluster gets a new CA", "round", t.Round)
	return c.SaveTrust(ctx, s, t, out...)
}
