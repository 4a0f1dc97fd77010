// SPDX-License-Identifier: Apache-2.0

package certs

import (
	"crypto/rand"
	"crypto/x509"
	"slices"
	"time"
)

// A cluster's CA issues two kinds of certificates. A host's has HostName. A VM's has no host name or address, and is
// valid only for a client.
const (
	// HostName is in every host's certificate that release 0.9 or later has issued.
	HostName = "host.tandem.internal"

	vmUnit     = "vm"
	strictUnit = "strict"
)

// NewStrictCA makes the CA of a cluster whose servers all run release 0.9 or later. No VM has ever had the key of one
// of its hosts, and all their certificates have HostName.
func NewStrictCA(name string) (*CA, error) { return newCA(name, strictUnit) }

// AllStrict reports whether NewStrictCA has made all CAs of a PEM file.
func AllStrict(caPEM []byte) bool {
	cas, err := Parse(caPEM)
	return err == nil && !slices.ContainsFunc(cas, func(ca *x509.Certificate) bool { return !slices.Contains(ca.Subject.OrganizationalUnit, strictUnit) })
}

// IssueForVM makes the key and the certificate with which a VM's process connects to etcd.
func (ca *CA) IssueForVM(vm string, from, until time.Time) (certPEM, keyPEM []byte, err error) {
	key, keyPEM, err := newKey()
	if err != nil {
		return nil, nil, err
	}
	t, err := template(vm)
	if err != nil {
		return nil, nil, err
	}
	t.Subject.OrganizationalUnit, t.NotBefore, t.NotAfter = []string{vmUnit}, from, until
	t.KeyUsage, t.ExtKeyUsage = x509.KeyUsageDigitalSignature, []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	der, err := x509.CreateCertificate(rand.Reader, t, ca.cert, key.Public(), ca.key)
	return encode(certBlock, der), keyPEM, err
}

// VMOf returns the name that IssueForVM was given. It returns false for all other certificates.
func VMOf(c *x509.Certificate) (vm string, ok bool) {
	return c.Subject.CommonName, slices.Contains(c.Subject.OrganizationalUnit, vmUnit)
}
