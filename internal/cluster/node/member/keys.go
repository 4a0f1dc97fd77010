// SPDX-License-Identifier: Apache-2.0

package member

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"time"

	"tandem/internal/base/certs"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/keyring"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/registry"
)

// Keys manages this host's certificate and keys.
type Keys struct {
	local   *local.Host
	records *records.Records
	peers   *peers.Peers
	keyring *keyring.Keyring

	renewing sync.Mutex // is held while this host's certificate and its key are replaced
	sharing  sync.Mutex // is held while the files for the replicas are written
}

// NewKeys connects a Keys to the parts that it uses.
func NewKeys(lh *local.Host, rc *records.Records, ps *peers.Peers, ring *keyring.Keyring) *Keys {
	return &Keys{local: lh, records: rc, peers: ps, keyring: ring}
}

// authority returns the CA that issues certificates, if this host has its key.
func (ks *Keys) authority(t registry.Trust) (*certs.CA, error) {
	want, err := certs.Fingerprint(t.CA)
	if err != nil {
		return nil, err
	}
	beside, _ := os.ReadFile(ks.local.PKI("ca.pem")) // a key file may lack its certificate, which is then in this file
	for _, name := range []string{local.CAKeyFile, local.NextKeyFile} {
		b, err := os.ReadFile(ks.local.PKI(name))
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

// issue makes a certificate for a host, and adds the CAs and keys that the host needs.
func (ks *Keys) issue(t registry.Trust, request []byte, name, address string, witness bool) (a admission, err error) {
	ca, err := ks.authority(t)
	if err != nil {
		return a, err
	}
	a.CA = t.CA
	if !witness {
		a.CAKey = ca.Whole()
		if a.SealKeys, err = ks.local.SealKeys(); err != nil {
			return a, err
		}
	}
	a.Cert, err = ca.Sign(request, ks.local.CertificateLife, name, net.ParseIP(address))
	a.Cert = append(a.Cert, t.Vouched...)
	return a, err
}

// renew gives this host a new key and certificate.
func (ks *Keys) renew(ctx context.Context, set *local.Settings, t registry.Trust, peers []string) error {
	ks.renewing.Lock()
	defer ks.renewing.Unlock()
	request, key, err := certs.Request(set.Name)
	if err != nil {
		return err
	}
	return ks.certify(ctx, set, t, peers, request, key)
}

// certify gets a certificate for this host's key, from its own CA or from another host.
func (ks *Keys) certify(ctx context.Context, set *local.Settings, t registry.Trust, others []string, request, key []byte) error {
	a, err := ks.issue(t, request, set.Name, set.Address, set.Witness)
	if err != nil {
		a, err = peers.AskAny(ctx, ks.peers, others, "POST", "certificate", Renewal{request}, func(a admission) bool {
			of, _ := certs.Fingerprint(a.CA) // a host that was offline too still has an old CA
			want, _ := certs.Fingerprint(t.CA)
			return of == want
		})
	}
	if err == nil {
		err = ks.save(set, a, key)
	}
	if err == nil {
		err = ks.shareWithReplicas(set)
	}
	if err != nil {
		return fmt.Errorf("could not renew this host's certificate: %w", err)
	}
	ks.local.Log.Info("this host has a new certificate")
	return nil
}

// shareWithReplicas writes the files with which replicas reach etcd.
func (ks *Keys) shareWithReplicas(set *local.Settings) error {
	ks.sharing.Lock()
	defer ks.sharing.Unlock()
	return errors.Join(ks.local.RenewVMKeys(set), set.Share(ks.local.State))
}

// Renewal is a host's request for a new certificate.
type Renewal struct {
	Request []byte `json:"request"`
}

// RenewFor renews the certificate of the host at the other end of a connection.
func (ks *Keys) RenewFor(conn *tls.ConnectionState, q Renewal) (admission, error) {
	h, err := ks.peers.Admitted(conn)
	if err != nil {
		return admission{}, err
	}
	return ks.issue(ks.records.Newest().Trust, q.Request, h.Name, h.Address, h.Witness)
}

// Trust returns the CAs that this host trusts.
func (ks *Keys) Trust(context.Context) (registry.Trust, error) {
	return ks.records.Newest().Trust, nil
}

// isCurrent reports whether the certificate is from the issuing CA, is valid now, and has more than a third of its life left. A
// certificate that is not valid yet was issued while a clock was ahead.
func (ks *Keys) isCurrent(i peers.Identity, t registry.Trust) bool {
	cas, err := certs.Parse(t.CA)
	if err != nil || i.Leaf.CheckSignatureFrom(cas[0]) != nil {
		return false
	}
	return time.Until(i.Leaf.NotAfter) > ks.local.CertificateLife/3 && !time.Now().Before(i.Leaf.NotBefore)
}

// pendingKeys is written before the separate files, so that a crash cannot leave a certificate without its key.
type pendingKeys struct {
	Admission admission `json:"admission"`
	Key       []byte    `json:"key"`
}

// finishSaving completes a save that a crash has interrupted.
func (ks *Keys) finishSaving(s *local.Settings) error {
	ks.renewing.Lock()
	defer ks.renewing.Unlock()
	var k *pendingKeys
	if err := local.LoadJSON(ks.local.PKI(local.KeptFile), &k); err != nil {
		return fmt.Errorf("the host's new certificate: %w", err)
	} else if k == nil {
		return nil
	}
	return ks.save(s, k.Admission, k.Key)
}

// save writes the key and the certificates of an admission to disk.
func (ks *Keys) save(s *local.Settings, a admission, key []byte) error {
	if err := errors.Join(os.MkdirAll(ks.local.PKI(""), 0o700), local.SaveJSON(ks.local.PKI(local.KeptFile), pendingKeys{a, key})); err != nil {
		return err
	}
	if err := ks.local.AddSealKeys(a.SealKeys); err != nil {
		return err
	}
	// A TLS handshake fails between the write of a key and the write of its certificate. The caller of the handshake tries again.
	files := []struct {
		name string
		data []byte
		use  *string
	}{
		{local.CAKeyFile, a.CAKey, nil}, {"ca.pem", a.CA, nil}, {local.HostPair + ".key", key, nil}, {local.HostPair + ".pem", a.Cert, nil},
		{"etcd-ca.pem", a.EtcdCA, &s.CA}, {"etcd.pem", a.EtcdCert, &s.Cert}, {"etcd.key", a.EtcdKey, &s.Key},
	}
	for _, f := range files {
		if len(f.data) == 0 {
			continue
		}
		path := ks.local.PKI(f.name)
		if err := etcd.WriteFile(path, f.data, 0o600); err != nil {
			return err
		}
		if f.use != nil {
			*f.use = path
		}
	}
	return os.Remove(ks.local.PKI(local.KeptFile))
}

// peersOf returns the addresses at which the other hosts serve daemons.
func peersOf(s *registry.Snapshot, me string) (list []string) {
	for _, h := range s.Nodes {
		if h.Join != "" && h.Name != me {
			list = append(list, h.Join)
		}
	}
	return list
}
