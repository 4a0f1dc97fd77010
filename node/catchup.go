// SPDX-License-Identifier: Apache-2.0

package node

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"os"
	"slices"
	"time"

	"tandem/etcd"
	"tandem/host/certs"
	"tandem/registry"
)

// catchUp gets this host what it has missed while it was silent. It is told if another host
// has answered, or there is none.
func (n *Node) catchUp(ctx context.Context, set *settings) (told bool, err error) {
	n.renewing.Lock()
	defer n.renewing.Unlock()
	is, err := n.identity()
	if err != nil {
		return false, err
	}
	t := registry.Trust{CA: is.ca, Vouched: certs.Encode(is.chain[1:]...)}
	peers := []string{}
	if set.Embedded { // else etcd is reached without our own certificates, and tells of them
		peers = set.peers()
	}
	now, err := askAny(ctx, n, peers, "GET", "trust", nil, func(t registry.Trust) bool { return follows(t, is.ca) })
	told = err == nil || len(peers) == 0
	if err == nil {
		t = now
	}
	if !n.good(is, t) {
		key, err := os.ReadFile(n.pki(hostPair + ".key")) // the one in our record, which can't be changed now
		if err != nil {
			return told, err
		}
		request, err := certs.RequestFor(set.Name, key)
		if err != nil {
			return told, err
		}
		return told, n.certify(ctx, set, t, peers, request, key)
	}
	if !bytes.Equal(is.ca, t.CA) {
		return told, errors.Join(etcd.WriteFile(n.pki("ca.pem"), t.CA, 0o600), n.share(set))
	}
	return told, nil
}

// follows reports that a Trust is not older than the CAs that we have. Another host may have
// been silent for longer than this one.
func follows(t registry.Trust, ours []byte) bool {
	cas, err := certs.Parse(t.CA)
	have, bad := certs.Parse(ours)
	if err != nil || bad != nil {
		return false
	}
	if cas[0].Equal(have[0]) {
		return len(cas) <= len(have)
	}
	chain, _ := certs.Parse(t.Vouched)
	return slices.ContainsFunc(chain, func(next *x509.Certificate) bool {
		return slices.ContainsFunc(have, func(ca *x509.Certificate) bool { return next.CheckSignatureFrom(ca) == nil })
	})
}

// meanwhile catches up until end is called. Hosts that start together answer only when they
// are in the cluster, and our member may wait for what we have missed. It may also wait because
// our certificate was issued while the clock was wrong.
func (n *Node) meanwhile(ctx context.Context, set *settings, told bool) (end func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	n.wg.Go(func() {
		defer close(done)
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(beatEvery):
			}
			if is, err := n.identity(); !told || err == nil && !n.good(is, registry.Trust{CA: is.ca}) {
				told, _ = n.catchUp(ctx, set)
			}
		}
	})
	return func() { cancel(); <-done }
}
