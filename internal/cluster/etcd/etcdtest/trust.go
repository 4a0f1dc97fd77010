// SPDX-License-Identifier: Apache-2.0

package etcdtest

import (
	"crypto/x509"
	"os"

	"tandem/internal/base/certs"
)

// credentials are those of a member or a client. As in etcd, the CAs are read once, and the certificate for each connection.
type credentials struct {
	cas  string // PEM
	cert string // a path
}

func credentialsOf(caFile, certFile string) credentials {
	cas, _ := os.ReadFile(caFile) // without them, nobody is trusted
	return credentials{string(cas), certFile}
}

// CheckCertificates reads all certificates again. From its first call on, two ends talk only while each trusts the other.
func (s *Server) CheckCertificates() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.chains == nil {
		s.chains, s.verdicts = map[string]string{}, map[[2]string]bool{}
	}
	for path, was := range s.chains {
		if now, err := os.ReadFile(path); err == nil && string(now) != was {
			s.chains[path] = string(now)
			defer s.settle()
		}
	}
}

// handshake is called with s.mu held.
func (s *Server) handshake(a, b credentials) bool {
	return s.chains == nil || s.trusts(a, b) && s.trusts(b, a)
}

func (s *Server) trusts(one, other credentials) bool {
	if _, read := s.chains[other.cert]; !read {
		chain, _ := os.ReadFile(other.cert) // CheckCertificates tries again
		s.chains[other.cert] = string(chain)
	}
	key := [2]string{one.cas, s.chains[other.cert]}
	if _, known := s.verdicts[key]; !known {
		s.verdicts[key] = verify(key[0], key[1])
	}
	return s.verdicts[key]
}

func verify(cas, chain string) bool {
	list, err := certs.Parse([]byte(chain))
	if err != nil {
		return false
	}
	opt := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
	opt.Roots.AppendCertsFromPEM([]byte(cas))
	opt.Intermediates.AppendCertsFromPEM([]byte(chain))
	_, err = list[0].Verify(opt)
	return err == nil
}
