// SPDX-License-Identifier: Apache-2.0

package records

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"time"

	"tandem/etcd"
	"tandem/host/certs"
	"tandem/registry"
)

func Digest(b []byte) string {
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:])
}

// Behind are the hosts that are heard and whose certificate is not yet as it shall be.
func (rc *Records) Behind(s *registry.Snapshot, not func(registry.Certificate) bool) (names []string) {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	for _, h := range s.Nodes {
		_, heard := s.Alive[h.Name]
		if (heard || h.Witness && rc.votes.Present[h.Name]) && not(h.Certificate) {
			names = append(names, h.Name)
		}
	}
	return names
}

// Calm reports that all members of etcd are heard and none is on its way out, so that one
// may start anew. That is not waited for forever.
func (rc *Records) Calm(s *registry.Snapshot) bool {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	calm := true
	for name, heard := range rc.votes.Up {
		_, stays := s.Node(name)
		calm = calm && heard && stays
	}
	return calm || time.Since(s.Trust.Since) > rc.local.Calm
}

// Secrets are the certificates of a VM's copies. Its primary's host makes new ones after
// every rotation: when nobody reads them who has a certificate of the CA before.
func (rc *Records) Secrets(ctx context.Context, c *etcd.Client, vm string, primary bool) (registry.Secrets, error) {
	s := rc.Newest()
	if !primary || !rc.Settled(s) {
		return c.Secrets(ctx, vm)
	}
	next, err := NewSecrets(vm, s.Trust.Round)
	if err != nil {
		return next, err
	}
	return c.RenewSecrets(ctx, vm, next)
}

// Settled reports that no host that is heard goes by a CA before the newest.
func (rc *Records) Settled(s *registry.Snapshot) bool {
	cas, err := certs.Parse(s.Trust.CA)
	want := Digest(s.Trust.CA)
	return err == nil && len(cas) == 1 && len(rc.Behind(s, func(c registry.Certificate) bool { return c.Trusts != want })) == 0
}

func NewSecrets(vm string, round int) (s registry.Secrets, err error) {
	ca, err := certs.NewCA("vm " + vm)
	if err != nil {
		return s, err
	}
	s.CA, s.Round = ca.CertPEM, round
	s.Cert, s.Key, err = ca.Issue(certs.Replica)
	return s, err
}
