// SPDX-License-Identifier: Apache-2.0

package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"path/filepath"
)

// The roles of a certificate in a standard directory.
const (
	Server = "server"
	Client = "client"
)

const standardCA = "ca"

// standard names files as QEMU, libnbd and nbdkit do, so that one directory serves
// all of them: ca-cert.pem, server-cert.pem, server-key.pem, client-cert.pem, …
func standard(dir, role string) files {
	return files{filepath.Join(dir, role+"-cert.pem"), filepath.Join(dir, role+"-key.pem")}
}

// SaveStandard makes a directory with the CA, a server's certificate for some host
// names or addresses, and one for its clients. It replaces no file that is there.
func (ca *CA) SaveStandard(dir string, hosts []string) error {
	if err := save(standard(dir, standardCA), ca.CertPEM, ca.KeyPEM); err != nil {
		return err
	}
	for _, c := range []struct {
		role  string
		hosts []string
	}{{Server, hosts}, {Client, []string{Client}}} {
		var names []string
		var addrs []net.IP
		for _, h := range c.hosts {
			if ip := net.ParseIP(h); ip != nil {
				addrs = append(addrs, ip)
			} else {
				names = append(names, h)
			}
		}
		cert, key, err := ca.issue(c.role, names, addrs)
		if err != nil {
			return err
		}
		if err := save(standard(dir, c.role), cert, key); err != nil {
			return err
		}
	}
	return nil
}

// ServerTLS is how a server goes by a standard directory: clients must have a certificate of
// the same CA.
func ServerTLS(dir string) (*tls.Config, error) {
	cert, pool, err := loadStandard(dir, Server)
	if err != nil {
		return nil, err
	}
	return &tls.Config{Certificates: []tls.Certificate{cert}, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert, MinVersion: tls.VersionTLS12}, nil
}

// ClientTLS is how a client goes by a standard directory, which its address names; the server's
// certificate must be for host.
func ClientTLS(dir, host string) (*tls.Config, error) {
	if dir == "" {
		return nil, errors.New("the address lacks ?tls-certificates=DIR, a directory with ca-cert.pem, client-cert.pem and client-key.pem; 'tandem store certs' creates one")
	}
	cert, pool, err := loadStandard(dir, Client)
	if err != nil {
		return nil, err
	}
	return &tls.Config{Certificates: []tls.Certificate{cert}, RootCAs: pool, ServerName: host, MinVersion: tls.VersionTLS12}, nil
}

// ClientFiles returns the files of a standard directory that ClientTLS reads.
func ClientFiles(dir string) []string {
	own := standard(dir, Client)
	return []string{standard(dir, standardCA).cert, own.cert, own.key}
}

// loadStandard reads the certificate of a role, and the pool of its peers.
func loadStandard(dir, role string) (tls.Certificate, *x509.CertPool, error) {
	return load(standard(dir, standardCA).cert, standard(dir, role),
		remedies{"copy it from where 'tandem store certs' made it", "issue one with the same CA"})
}
