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

func Digest(b []byte) string {
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:])
}

// Behind lists the hosts that are up and do not have a current certificate yet. A daemon that has just reconnected has not
// asked the witnesses yet, and counts them as up.
func (rc *Records) Behind(s *registry.Snapshot, not func(client.Certificate) bool) (names []string) {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	for _, h := range s.Nodes {
		_, heard := s.Alive[h.Name]
		if (heard || h.Witness && (rc.votes.Present == nil || rc.votes.Present[h.Name])) && not(h.Certificate) {
			names = append(names, h.Name)
		}
	}
	return names
}

// Calm reports whether one member of etcd may restart, because all answer and none is being removed. It stops waiting for that
// after a while.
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
	return err == nil && len(cas) == 1 && len(rc.Behind(s, func(c client.Certificate) bool { return c.Trusts != want })) == 0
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
