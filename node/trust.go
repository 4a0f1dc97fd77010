// SPDX-License-Identifier: Apache-2.0

package node

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"time"

	"tandem/api"
	"tandem/etcd"
	"tandem/host/certs"
	"tandem/host/control"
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

const (
	caKeyFile   = "ca.key"
	nextKeyFile = "next.key"  // of a CA that nobody has heard of yet
	keptFile    = "next.json" // see keep
	// mostVouched is how many CAs a silent host may miss.
	mostVouched = 8
	// DefaultCertificateLife is how long a host's certificate is good.
	DefaultCertificateLife = 90 * 24 * time.Hour
)

func (n *Node) pki(name string) string { return filepath.Join(n.opt.State, pkiDir, name) }

// authority is the CA that issues, if this host has its key.
func (n *Node) authority(t registry.Trust) (*certs.CA, error) {
	want, err := certs.Fingerprint(t.CA)
	if err != nil {
		return nil, err
	}
	beside, _ := os.ReadFile(n.pki("ca.pem")) // where a key may stand without its certificate
	for _, name := range []string{caKeyFile, nextKeyFile} {
		b, err := os.ReadFile(n.pki(name))
		if err != nil {
			continue
		}
		if ca, err := certs.ParseCA(append(b, beside...)); err == nil {
			if is, _ := certs.Fingerprint(ca.CertPEM); is == want {
				return ca, nil
			}
		}
	}
	return nil, errors.New("this host does not have the CA's key: use another host, or try again in a moment; if the host that created the CA is lost, run tandem cluster certificates rotate")
}

// issue makes a certificate for a host, and adds what else that needs.
func (n *Node) issue(t registry.Trust, request []byte, name, address string, witness bool) (a admission, err error) {
	ca, err := n.authority(t)
	if err != nil {
		return a, err
	}
	a.CA = t.CA
	if !witness {
		a.CAKey = ca.Whole()
	}
	a.Cert, err = ca.Sign(request, n.opt.CertificateLife, name, net.ParseIP(address))
	a.Cert = append(a.Cert, t.Vouched...)
	return a, err
}

// renew gets this host another certificate and key.
func (n *Node) renew(ctx context.Context, set *settings, t registry.Trust, peers []string) error {
	n.renewing.Lock()
	defer n.renewing.Unlock()
	request, key, err := certs.Request(set.Name)
	if err != nil {
		return err
	}
	return n.certify(ctx, set, t, peers, request, key)
}

// certify gets this host a certificate of its key, by itself or from one of the peers.
func (n *Node) certify(ctx context.Context, set *settings, t registry.Trust, peers []string, request, key []byte) error {
	a, err := n.issue(t, request, set.Name, set.Address, set.Witness)
	if err != nil {
		a, err = askAny(ctx, n, peers, "POST", "certificate", renewal{request}, func(a admission) bool {
			of, _ := certs.Fingerprint(a.CA) // who was silent, too, has an old one
			want, _ := certs.Fingerprint(t.CA)
			return of == want
		})
	}
	if err == nil {
		err = n.keep(set, a, key)
	}
	if err == nil {
		err = n.share(set)
	}
	if err != nil {
		return fmt.Errorf("could not renew this host's certificate: %w", err)
	}
	n.opt.Log.Info("this host has a new certificate")
	return nil
}

// share gives replicas what they claim with.
func (n *Node) share(set *settings) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return set.share(n.opt.State)
}

// renewal is what a host asks another one for.
type renewal struct {
	Request []byte `json:"request"`
}

// postCertificate renews the certificate of a host that asks.
func (n *Node) postCertificate(r *http.Request) (any, error) {
	q, err := api.Read[renewal](r)
	if err != nil {
		return nil, err
	}
	h, err := n.admitted(r.TLS)
	if err != nil {
		return nil, err
	}
	return n.issue(n.newest().Trust, q.Request, h.Name, h.Address, h.Witness)
}

func (n *Node) getTrust(*http.Request) (any, error) { return n.newest().Trust, nil }

// newest is the newest look, perhaps an empty one.
func (n *Node) newest() *registry.Snapshot {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.snap == nil {
		return &registry.Snapshot{}
	}
	return n.snap
}

// admitted is the host that a connection comes from. Its key says so, whatever its
// certificate is.
func (n *Node) admitted(s *tls.ConnectionState) (registry.Node, error) {
	refused := api.Failf(http.StatusForbidden, "only hosts of the cluster may make this request")
	if s == nil || len(s.PeerCertificates) == 0 {
		return registry.Node{}, refused
	}
	leaf := s.PeerCertificates[0]
	h, ok := n.holder(leaf, n.newest())
	if !ok && n.signed(leaf) { // a moment ago, perhaps
		if _, look, err := n.look(context.Background()); err == nil {
			h, ok = n.holder(leaf, look)
		}
	}
	if !ok {
		return h, refused
	}
	return h, nil
}

// holder is the host that a look knows by the key of a certificate. Daemons of versions that
// write none into the record are known by their address. There are none any more once the
// cluster has had a new CA.
func (n *Node) holder(leaf *x509.Certificate, look *registry.Snapshot) (registry.Node, bool) {
	key := certs.KeyID(leaf)
	for _, h := range look.Nodes {
		early := h.Certificate.Key == "" && look.Trust.Round == 0
		if h.Certificate.Key == key || early && n.signed(leaf) && leaf.VerifyHostname(h.Address) == nil {
			return h, true
		}
	}
	return registry.Node{}, false
}

// signed reports that a certificate is of the newest CA that we know.
func (n *Node) signed(leaf *x509.Certificate) bool {
	is, err := n.identity()
	if err != nil {
		return false
	}
	cas, err := certs.Parse(is.ca)
	return err == nil && leaf.CheckSignatureFrom(cas[0]) == nil
}

// identity is what this host shows and whom it trusts, by its files.
type identity struct {
	leaf  *x509.Certificate
	chain []*x509.Certificate
	ca    []byte
}

func (n *Node) identity() (i identity, err error) {
	b, err := os.ReadFile(n.pki(hostPair + ".pem"))
	if err == nil {
		i.chain, err = certs.Parse(b)
	}
	if err == nil {
		i.leaf = i.chain[0]
		i.ca, err = os.ReadFile(n.pki("ca.pem"))
	}
	return i, err
}

// good reports that the certificate is of the CA that issues, is valid now, and will be for a while.
// One that is not valid yet was issued while a clock was ahead.
func (n *Node) good(i identity, t registry.Trust) bool {
	cas, err := certs.Parse(t.CA)
	return err == nil && i.leaf.CheckSignatureFrom(cas[0]) == nil && !time.Now().Before(i.leaf.NotBefore) && time.Until(i.leaf.NotAfter) > n.opt.CertificateLife/3
}

func digest(b []byte) string {
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:])
}

// tend keeps all certificates here as they must be, until ctx ends. The member of etcd
// goes by the CAs with the digest trusts.
func (n *Node) tend(ctx context.Context, c *etcd.Client, set *settings, trusts string) {
	t := time.NewTicker(beatEvery)
	defer t.Stop()
	for said := ""; ; {
		n.mu.Lock()
		lost := n.trouble != nil
		n.mu.Unlock()
		var err error
		if lost { // perhaps because the others have a new CA since the network was cut
			_, err = n.catchUp(ctx, set)
		} else {
			err = n.tendOnce(ctx, c, set, trusts)
		}
		text := ""
		if err != nil && !errors.Is(err, etcd.ErrChanged) {
			text = err.Error()
		}
		if text != said && text != "" && ctx.Err() == nil {
			n.opt.Log.Warn("certificates", "err", text)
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
func (n *Node) tendOnce(ctx context.Context, c *etcd.Client, set *settings, trusts string) error {
	s := n.newest()
	t, want := s.Trust, digest(s.Trust.CA)
	me, ok := s.Node(set.Name)
	switch {
	case !ok:
		return nil // not yet, or not any more
	case len(t.CA) == 0:
		return n.inherit(ctx, c)
	}
	is, err := n.identity()
	switch {
	case err != nil:
	case !n.good(is, t):
		if err = n.renew(ctx, set, t, peersOf(s, set.Name)); err == nil {
			is, err = n.identity()
		}
	case !bytes.Equal(is.ca, t.CA):
		err = errors.Join(etcd.WriteFile(n.pki("ca.pem"), t.CA, 0o600), n.share(set))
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
	show := registry.Certificate{Key: certs.KeyID(is.leaf), Issuer: issuer, Trusts: trusts, Until: is.leaf.NotAfter.Unix()}
	if me.Certificate != show || me.Program != n.opt.Program || !slices.Equal(me.Links, n.linkAddresses(set)) {
		return n.show(ctx, c, set, show)
	}
	if cas, err := certs.Parse(t.CA); err != nil || len(cas) > 1 {
		if len(n.behind(s, func(c registry.Certificate) bool { return c.Issuer != issuer })) > 0 {
			return nil
		}
		return n.retire(ctx, c, t)
	}
	switch behind := n.behind(s, func(c registry.Certificate) bool { return c.Trusts != want }); {
	case len(behind) == 0:
		return n.tendCopies(ctx, c, s)
	case behind[0] == set.Name && n.calm(s):
		select {
		case n.anew <- struct{}{}:
		default:
		}
	}
	return nil
}

// inherit writes down the CA of a cluster that was made before there was a Trust.
func (n *Node) inherit(ctx context.Context, c *etcd.Client) error {
	ca, err := os.ReadFile(n.pki("ca.pem"))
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
func (n *Node) show(ctx context.Context, c *etcd.Client, set *settings, cert registry.Certificate) error {
	s, err := c.Load(ctx)
	if err != nil {
		return err
	}
	h, ok := s.Node(set.Name)
	if !ok {
		return nil
	}
	h.Certificate, h.Program, h.Links = cert, n.opt.Program, n.linkAddresses(set)
	return c.SaveNode(ctx, s, h)
}

// behind are the hosts that are heard and whose certificate is not yet as it shall be.
func (n *Node) behind(s *registry.Snapshot, not func(registry.Certificate) bool) (names []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, h := range s.Nodes {
		_, heard := s.Alive[h.Name]
		if (heard || h.Witness && n.votes.present[h.Name]) && not(h.Certificate) {
			names = append(names, h.Name)
		}
	}
	return names
}

// calm reports that all members of etcd are heard and none is on its way out, so that one
// may start anew. That is not waited for forever.
func (n *Node) calm(s *registry.Snapshot) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	calm := true
	for name, heard := range n.votes.up {
		_, stays := s.Node(name)
		calm = calm && heard && stays
	}
	return calm || time.Since(s.Trust.Since) > n.opt.Calm
}

// retire lets the newest CA be the only one.
func (n *Node) retire(ctx context.Context, c *etcd.Client, t registry.Trust) error {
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

// rotate makes a new CA, and lets the hosts find it, but for those that are out.
func (n *Node) rotate(ctx context.Context, c *etcd.Client, s *registry.Snapshot, out ...string) error {
	was := s.Trust
	old, err := n.authority(was)
	for err != nil { // the newest CA may be lost with the host that made it: the one before is trusted still
		cas, _ := certs.Parse(was.CA)
		if len(cas) < 2 {
			return err
		}
		chain, _ := certs.Parse(was.Vouched)
		was.CA, was.Vouched = certs.Encode(cas[1:]...), certs.Encode(chain[min(len(chain), 1):]...)
		old, err = n.authority(was)
	}
	t := registry.Trust{Round: was.Round + 1, Since: time.Now().UTC()}
	next, err := certs.NewCA(fmt.Sprintf("tandem cluster %s, CA %d", n.set.Cluster, t.Round))
	if err != nil {
		return err
	}
	vouched, err := old.Vouch(next)
	if err != nil {
		return err
	}
	before, _ := certs.Parse(was.Vouched) // none at first
	t.CA, t.Vouched = append(next.CertPEM, was.CA...), append(vouched, certs.Encode(before[:min(len(before), mostVouched-1)]...)...)
	if err := etcd.WriteFile(n.pki(nextKeyFile), next.Whole(), 0o600); err != nil {
		return err
	}
	if err := c.DropTokens(ctx); err != nil { // they name the old CA
		return err
	}
	n.opt.Log.Info("the cluster gets a new CA", "round", t.Round)
	return c.SaveTrust(ctx, s, t, out...)
}

// tendCopies gives the copies here certificates that were made since the hosts' own.
func (n *Node) tendCopies(ctx context.Context, c *etcd.Client, s *registry.Snapshot) error {
	n.mu.Lock()
	var list []*process
	for _, p := range n.procs {
		if p.alive && p.status.State != "" && p.Round < s.Trust.Round {
			list = append(list, p)
		}
	}
	n.mu.Unlock()
	var errs []error
	for _, p := range list {
		secrets, err := c.Secrets(ctx, p.VM)
		if err == nil && secrets.Round < s.Trust.Round {
			unready := func(b registry.Backup) bool { return b.Over == "" && !b.Ready }
			switch {
			case s.Claims[p.VM].Owner != p.Token: // its primary's host makes them
				continue
			case slices.ContainsFunc(s.States[p.VM].Orders(), unready): // a backup is on its way, by those that there are
				continue
			}
			// A program of before can't take others: then the VM keeps those that it has.
			if err = identify(p, secrets); err == nil {
				secrets, err = n.secrets(ctx, c, p.VM, true)
			}
		}
		if err == nil {
			err = identify(p, secrets)
		}
		if err == nil {
			err = p.saveSecrets(secrets, n.account)
		}
		if err == nil {
			n.mu.Lock()
			p.Round = secrets.Round
			n.mu.Unlock()
			err = saveJSON(p.note(processFile), p)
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

// secrets are the certificates of a VM's copies. Its primary's host makes new ones after
// every rotation: when nobody reads them who has a certificate of the CA before.
func (n *Node) secrets(ctx context.Context, c *etcd.Client, vm string, primary bool) (registry.Secrets, error) {
	s := n.newest()
	if !primary || !n.settled(s) {
		return c.Secrets(ctx, vm)
	}
	next, err := newSecrets(vm, s.Trust.Round)
	if err != nil {
		return next, err
	}
	return c.RenewSecrets(ctx, vm, next)
}

// settled reports that no host that is heard goes by a CA before the newest.
func (n *Node) settled(s *registry.Snapshot) bool {
	cas, err := certs.Parse(s.Trust.CA)
	want := digest(s.Trust.CA)
	return err == nil && len(cas) == 1 && len(n.behind(s, func(c registry.Certificate) bool { return c.Trusts != want })) == 0
}

func newSecrets(vm string, round int) (s registry.Secrets, err error) {
	ca, err := certs.NewCA("vm " + vm)
	if err != nil {
		return s, err
	}
	s.CA, s.Round = ca.CertPEM, round
	s.Cert, s.Key, err = ca.Issue(certs.Replica)
	return s, err
}
