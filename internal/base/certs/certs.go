// SPDX-License-Identifier: Apache-2.0

// Package certs makes the certificates that the replicas of a VM know each other
// by: a CA for each VM, and a certificate for each replica. In a directory they are
// PEM files:
//
//	ca.pem  ca.key        the CA; its key is needed to issue only
//	NAME.pem  NAME.key    a certificate, and its key
//
// A host needs ca.pem and its own pair. Keys are readable by their owner only.
//
// The store and its clients keep theirs under the names that other NBD software
// looks for (standard.go).
//
// # Why is a host revoked by replacing the CA?
//
// Every host has the CA's key, so that any host can admit another. A thief could therefore issue certificates that are
// on no revocation list. A new CA invalidates them all, and is the same mechanism as routine rotation. Daemons refuse
// the host at once, because they check the keys in the hosts' records. etcd reads its CAs only at start, so the old CA
// cross-signs the new one, hosts switch in any order, and each member restarts once to forget the old CA.
//
// # Why is the key usage of certificates not marked critical?
//
// QEMU 10.0 refuses a certificate whose critical key usage lacks keyEncipherment, and an elliptic-curve key must not
// claim that usage.
package certs

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"tandem/internal/base/textfile"
)

const (
	validity = 10 * 365 * 24 * time.Hour
	// skew is how far the clocks of two hosts may be apart when a certificate is new.
	skew = 24 * time.Hour

	caName    = "ca"
	certExt   = ".pem"
	keyExt    = ".key"
	certBlock = "CERTIFICATE"
	keyBlock  = "PRIVATE KEY" // PKCS #8

	requestBlock = "CERTIFICATE REQUEST"
)

// CA issues the certificates of one VM, or of a cluster's hosts. ECDSA on P-256.
type CA struct {
	CertPEM []byte
	KeyPEM  []byte
	cert    *x509.Certificate
	key     *ecdsa.PrivateKey
}

// NewCA makes a CA; name is for people.
func NewCA(name string) (*CA, error) { return newCA(name) }

func newCA(name string, units ...string) (*CA, error) {
	key, keyPEM, err := newKey()
	if err != nil {
		return nil, err
	}
	t, err := template(name)
	if err != nil {
		return nil, err
	}
	t.IsCA, t.BasicConstraintsValid = true, true // and its successors may come between: see Vouch
	t.KeyUsage, t.Subject.OrganizationalUnit = x509.KeyUsageCertSign, units
	der, err := x509.CreateCertificate(rand.Reader, t, t, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("make the CA %q: %w", name, err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, err
	}
	return &CA{CertPEM: encode(certBlock, der), KeyPEM: keyPEM, cert: cert, key: key}, nil
}

// ErrLast is of a CA that no other can follow, since none may come between it and hosts.
var ErrLast = errors.New("the cluster's CA was created by an earlier release and can't be replaced while hosts run: create the cluster again")

// Vouch makes a certificate of another CA's that this one has signed. Who has it beside his
// own is known to those who have heard of this CA only.
func (ca *CA) Vouch(next *CA) ([]byte, error) {
	if ca.cert.MaxPathLenZero {
		return nil, ErrLast
	}
	t := *next.cert
	t.AuthorityKeyId = nil
	der, err := x509.CreateCertificate(rand.Reader, &t, ca.cert, next.key.Public(), ca.key)
	if err != nil {
		return nil, fmt.Errorf("cross-sign the CA %s: %w", next.cert.Subject, err)
	}
	return encode(certBlock, der), nil
}

// Issue makes a certificate for a replica, valid as long as the CA at most. A host
// that is dialed by address has its addresses in it.
func (ca *CA) Issue(name string, addrs ...net.IP) (certPEM, keyPEM []byte, err error) {
	return ca.issue(name, []string{name}, addrs)
}

// issue makes a certificate that is good for some host names and addresses.
func (ca *CA) issue(name string, hosts []string, addrs []net.IP) (certPEM, keyPEM []byte, err error) {
	key, keyPEM, err := newKey()
	if err != nil {
		return nil, nil, err
	}
	certPEM, err = ca.sign(name, key.Public(), validity, hosts, addrs)
	return certPEM, keyPEM, err
}

func (ca *CA) sign(name string, key any, life time.Duration, hosts []string, addrs []net.IP) ([]byte, error) {
	t, err := template(name)
	if err != nil {
		return nil, err
	}
	t.NotAfter = time.Now().Add(life)
	if time.Now().After(ca.cert.NotAfter) {
		return nil, fmt.Errorf("the CA %s has expired; make a new one and issue all of its certificates again",
			ca.cert.Subject)
	}
	if t.NotAfter.After(ca.cert.NotAfter) {
		t.NotAfter = ca.cert.NotAfter
	}
	t.DNSNames, t.IPAddresses = hosts, addrs
	t.ExtraExtensions = []pkix.Extension{signingOnly}
	t.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	der, err := x509.CreateCertificate(rand.Reader, t, ca.cert, key, ca.key)
	if err != nil {
		return nil, fmt.Errorf("issue a certificate for %q: %w", name, err)
	}
	return encode(certBlock, der), nil
}

// Sign issues a host's certificate for the key of a request, so that the key never leaves
// its host. Nothing else is taken from the request.
func (ca *CA) Sign(request []byte, life time.Duration, name string, addrs ...net.IP) ([]byte, error) {
	block, _ := pem.Decode(request)
	if block == nil || block.Type != requestBlock {
		return nil, errors.New("this is not a certificate request")
	}
	csr, err := x509.ParseCertificateRequest(block.Bytes)
	if err == nil {
		err = csr.CheckSignature()
	}
	if err != nil {
		return nil, fmt.Errorf("the certificate request is damaged: %w", err)
	}
	return ca.sign(name, csr.PublicKey, life, []string{name, HostName}, addrs)
}

// Request makes a key, and the request for its certificate.
func Request(name string) (request, keyPEM []byte, err error) {
	if _, keyPEM, err = newKey(); err == nil {
		request, err = RequestFor(name, keyPEM)
	}
	return request, keyPEM, err
}

// RequestFor makes the request for a certificate of a key that there is.
func RequestFor(name string, keyPEM []byte) ([]byte, error) {
	block, _ := pem.Decode(keyPEM)
	if block == nil || block.Type != keyBlock {
		return nil, errors.New("this is not a private key")
	}
	key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, err
	}
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: pkix.Name{CommonName: name}}, key)
	return encode(requestBlock, der), err
}

// Fingerprint is the SHA-256 of a certificate, by which people and tokens name a CA: of the
// first one, if there are more.
func Fingerprint(certPEM []byte) (string, error) {
	block, _ := pem.Decode(certPEM)
	if block == nil || block.Type != certBlock {
		return "", errors.New("this is not a certificate")
	}
	return digest(block.Bytes), nil
}

// Encode is what Parse reads.
func Encode(list ...*x509.Certificate) (certPEM []byte) {
	for _, c := range list {
		certPEM = append(certPEM, encode(certBlock, c.Raw)...)
	}
	return certPEM
}

// KeyID is the SHA-256 of a certificate's public key.
func KeyID(c *x509.Certificate) string { return digest(c.RawSubjectPublicKeyInfo) }

func digest(b []byte) string {
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:])
}

// Parse reads all certificates of a PEM file.
func Parse(certPEM []byte) (list []*x509.Certificate, err error) {
	for block, rest := pem.Decode(certPEM); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != certBlock {
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, err
		}
		list = append(list, c)
	}
	if len(list) == 0 {
		return nil, errors.New("there is no certificate")
	}
	return list, nil
}

// Pool is what peers are checked against.
func (ca *CA) Pool() *x509.CertPool {
	pool := x509.NewCertPool()
	pool.AddCert(ca.cert)
	return pool
}

// Pair issues a certificate for use in this process.
func (ca *CA) Pair(name string) (tls.Certificate, error) {
	cert, key, err := ca.Issue(name)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}

// Save writes the CA to a directory, which it makes if need be. It replaces no CA
// that is there.
func (ca *CA) Save(dir string) error { return save(ours(dir, caName), ca.CertPEM, ca.KeyPEM) }

// SavePair issues a certificate into a directory. It replaces none that is there.
func (ca *CA) SavePair(dir, name string) error { return ca.SaveHost(dir, name) }

// SaveHost is SavePair for a host that is dialed by its addresses.
func (ca *CA) SaveHost(dir, name string, addrs ...net.IP) error {
	if name == caName || name == "" || name != filepath.Base(name) || strings.HasPrefix(name, ".") {
		return fmt.Errorf("a certificate can't be named %q: it must be a file name, other than %q", name, caName)
	}
	cert, key, err := ca.Issue(name, addrs...)
	if err != nil {
		return err
	}
	return save(ours(dir, name), cert, key)
}

// Whole is the CA in one PEM text, with its key: for ParseCA.
func (ca *CA) Whole() []byte { return append(ca.KeyPEM[:len(ca.KeyPEM):len(ca.KeyPEM)], ca.CertPEM...) }

// ParseCA reads what Whole has made.
func ParseCA(b []byte) (*CA, error) {
	pair, err := tls.X509KeyPair(b, b)
	if err != nil {
		return nil, fmt.Errorf("this is not a CA certificate with its key: %w", err)
	}
	key, ok := pair.PrivateKey.(*ecdsa.PrivateKey)
	if !ok || !pair.Leaf.IsCA {
		return nil, errors.New("this is not a tandem CA")
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return &CA{CertPEM: encode(certBlock, pair.Certificate[0]), KeyPEM: encode(keyBlock, der), cert: pair.Leaf, key: key}, err
}

// Load reads what a replica needs: its certificate and the pool of its peers. It
// makes sure that the one is of the other.
func Load(dir, name string) (tls.Certificate, *x509.CertPool, error) {
	return load(ours(dir, caName).cert, ours(dir, name), remedies{"copy it from where the VM was created", "issue one with the VM's CA"})
}

// Read is Load for what is no file.
func Read(caPEM, certPEM, keyPEM []byte) (tls.Certificate, *x509.CertPool, error) {
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(caPEM)
	pair, err := tls.X509KeyPair(certPEM, keyPEM)
	if err == nil {
		_, err = pair.Leaf.Verify(x509.VerifyOptions{Roots: pool, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}})
	}
	return pair, pool, err
}

// remedies say what to do about a CA's and a pair's files.
type remedies struct{ ca, pair string }

func load(caFile string, f files, r remedies) (tls.Certificate, *x509.CertPool, error) {
	fail := func(err error) (tls.Certificate, *x509.CertPool, error) { return tls.Certificate{}, nil, err }
	caPEM, err := read(caFile, r.ca)
	if err != nil {
		return fail(err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(caPEM) {
		return fail(fmt.Errorf("%s holds no certificate; %s", caFile, r.ca))
	}
	p, err := loadPair(f, r.pair)
	if err != nil {
		return fail(err)
	}
	if _, err := p.leaf.Verify(x509.VerifyOptions{Roots: pool, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}); err != nil {
		return fail(fmt.Errorf("%s is not issued by the CA in %s; issue it again with that CA (%w)", f.cert, caFile, err))
	}
	return p.tls, pool, nil
}

// pair is a certificate with its key, as read.
type pair struct {
	cert, key []byte
	tls       tls.Certificate
	leaf      *x509.Certificate
}

func loadPair(f files, remedy string) (p pair, err error) {
	if p.cert, err = read(f.cert, remedy); err != nil {
		return p, err
	}
	if p.key, err = read(f.key, remedy); err != nil {
		return p, err
	}
	if p.tls, err = tls.X509KeyPair(p.cert, p.key); err != nil {
		return p, fmt.Errorf("%s and %s don't belong together, or are damaged; %s (%w)", f.cert, f.key, remedy, err)
	}
	if p.leaf, err = x509.ParseCertificate(p.tls.Certificate[0]); err != nil {
		return p, fmt.Errorf("%s is damaged; %s (%w)", f.cert, remedy, err)
	}
	switch now := time.Now(); {
	case now.After(p.leaf.NotAfter):
		return p, fmt.Errorf("%s expired on %s; %s, on each of the VM's hosts",
			f.cert, p.leaf.NotAfter.Format(time.DateOnly), remedy)
	case now.Before(p.leaf.NotBefore):
		return p, fmt.Errorf("%s is not valid before %s; set this host's clock, which says %s",
			f.cert, p.leaf.NotBefore.Format(time.DateTime), now.UTC().Format(time.DateTime))
	}
	return p, nil
}

// maxFile bounds a file of certificates or keys. A bundle of all public CAs has about 200 KiB.
const maxFile = 4 << 20

// ReadFile reads a file of certificates or keys that a user has named.
func ReadFile(path string) ([]byte, error) { return textfile.Read(path, maxFile) }

// LoadKeyPair is tls.LoadX509KeyPair for files that a user has named.
func LoadKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := ReadFile(certFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := ReadFile(keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}

func read(path, remedy string) ([]byte, error) {
	b, err := ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("%s is missing; %s", path, remedy)
	case errors.Is(err, fs.ErrPermission):
		return nil, fmt.Errorf("%s can't be read by this user; run tandem as the file's owner (%w)", path, err)
	}
	return textfile.UTF8(b), err
}

// save writes a pair, the key first: a certificate without a key misleads.
func save(at files, cert, key []byte) error {
	if err := os.MkdirAll(filepath.Dir(at.cert), 0o700); err != nil {
		return fmt.Errorf("create the certificate directory: %w", err)
	}
	for _, f := range []struct {
		path string
		mode fs.FileMode
		data []byte
	}{
		{at.key, 0o600, key},
		{at.cert, 0o644, cert},
	} {
		if err := create(f.path, f.mode, f.data); err != nil {
			return err
		}
	}
	return nil
}

func create(path string, mode fs.FileMode, data []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s already exists and was not overwritten: remove it first to replace it", path)
	}
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	err = errors.Join(err, f.Sync(), f.Close())
	if err != nil {
		os.Remove(path)
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
}

// files are the paths of a certificate and its key.
type files struct{ cert, key string }

func ours(dir, name string) files {
	return files{filepath.Join(dir, name+certExt), filepath.Join(dir, name+keyExt)}
}

func newKey() (*ecdsa.PrivateKey, []byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, nil, err
	}
	return key, encode(keyBlock, der), nil
}

func template(name string) (*x509.Certificate, error) {
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return nil, err
	}
	now := time.Now()
	return &x509.Certificate{
		SerialNumber: serial.Add(serial, big.NewInt(1)), // not 0 (RFC 5280 §4.1.2.2)
		Subject:      pkix.Name{CommonName: name, Organization: []string{"tandem"}},
		NotBefore:    now.Add(-skew),
		NotAfter:     now.Add(validity),
	}, nil
}

func encode(block string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: block, Bytes: der})
}
