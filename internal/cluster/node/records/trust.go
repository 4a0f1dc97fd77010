// SPDX-License-Identifier: Apache-2.0

package records

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"time"

	"tandem/client"
	"tandem/internal/base/certs"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/registry"
)

// Digest returns the SHA-256 hash of b in hexadecimal.
func Digest(b []byte) string {
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:])
}

// UpHostsWhere lists the hosts that are up and whose certificate matches. A daemon that has just reconnected has not asked the
// witnesses yet, and counts them as up.
func (rc *Records) UpHostsWhere(s *registry.Snapshot, matches func(client.Certificate) bool) (names []string) {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	for _, h := range s.Nodes {
		_, heard := s.Alive[h.Name]
		witnessUp := h.Witness && (rc.votes.Present == nil || rc.votes.Present[h.Name])
		if (heard || witnessUp) && matches(h.Certificate) {
			names = append(names, h.Name)
		}
	}
	return names
}

// MayRestartMember reports whether one member of etcd may restart during a rotation, because all voters answer and none is being
// removed. Once the rotation has lasted for a while, it allows the restart in any case.
func (rc *Records) MayRestartMember(s *registry.Snapshot) bool {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	stable := true
	for name, heard := range rc.votes.Up {
		_, stays := s.Node(name)
		stable = stable && heard && stays
	}
	return stable || time.Since(s.Trust.Since) > rc.local.Calm
}

// Secrets returns the certificates of a VM's copies. The primary's host replaces them after each rotation, once no holder of
// an old certificate can read them.
func (rc *Records) Secrets(ctx context.Context, c *etcd.Client, vm string, primary bool) (registry.Secrets, error) {
	s := rc.Newest()
	stored, err := c.Secrets(ctx, vm)
	if err == nil && primary && rc.Settled(s) && stored.Round < s.Trust.Round {
		stored, err = renewSecrets(ctx, c, vm, s.Trust)
	}
	if err != nil {
		return stored, err
	}
	opened, err := registry.ChangeSecrets(stored, rc.OpenSecret)
	if err != nil && primary { // a VM without a backup is better than none
		rc.local.Log.Warn("the VM's certificates can't be read, so no backup can join it", "vm", vm, "err", err)
		return NewSecrets(vm, 0)
	}
	return opened, err
}

func renewSecrets(ctx context.Context, c *etcd.Client, vm string, t registry.Trust) (registry.Secrets, error) {
	next, err := NewSecrets(vm, t.Round)
	if err == nil {
		next, err = registry.ChangeSecrets(next, t.Seal)
	}
	if err != nil {
		return next, err
	}
	return c.RenewSecrets(ctx, vm, next)
}

// OpenSecret decrypts a secret of the records, which only a server can do.
func (rc *Records) OpenSecret(text string) (string, error) { return rc.local.OpenSecret(text) }

// Settled reports whether all hosts that are up trust only the newest CA.
func (rc *Records) Settled(s *registry.Snapshot) bool {
	cas, err := certs.Parse(s.Trust.CA)
	want := Digest(s.Trust.CA)
	return err == nil && len(cas) == 1 && len(rc.UpHostsWhere(s, func(c client.Certificate) bool { return c.Trusts != want })) == 0
}

// NewSecrets makes a CA and a certificate for the channel between a VM's copies. round is the number of the cluster's CA.
func NewSecrets(vm string, round int) (s registry.Secrets, err error) {
	ca, err := certs.NewCA("vm " + vm)
	if err != nil {
		return s, err
	}
	s.CA, s.Round = ca.CertPEM, round
	s.Cert, s.Key, err = ca.Issue(certs.Replica)
	return s, err
}
