// SPDX-License-Identifier: Apache-2.0

package member

import (
	"bytes"
	"context"
	"crypto/x509"
	"errors"
	"os"
	"slices"

	"tandem/internal/base/async"
	"tandem/internal/base/certs"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/keyring"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/registry"
)

// catchUp gets this host what it has missed while it was silent. It is told if another host
// has answered, or there is none. It asks only the hosts that no peer query reaches, and needs one of them to have a quorum.
func (ks *Keys) catchUp(ctx context.Context, set *local.Settings) (told bool, err error) {
	ks.renewing.Lock()
	defer ks.renewing.Unlock()
	is, err := ks.peers.Identity()
	if err != nil {
		return false, err
	}
	t := registry.Trust{CA: is.CA, Vouched: certs.Encode(is.Chain[1:]...)}
	others := []string{}
	if set.Embedded { // else etcd is reached without our own certificates, and tells of them
		others = slices.DeleteFunc(set.Peers(), func(addr string) bool {
			return !set.NoMember && slices.ContainsFunc(ks.keyring.State().Machines, func(m keyring.Machine) bool { return m.Join == addr && m.Key != "" })
		})
	}
	now, err := peers.AskAny(ctx, ks.peers, others, "GET", "trust", nil, func(t registry.Trust) bool { return follows(t, is.CA) })
	told = err == nil || len(others) == 0
	if err == nil {
		t = now
	}
	if !ks.isCurrent(is, t) {
		key, err := os.ReadFile(ks.local.PKI(local.HostPair + ".key")) // the one in our record, which can't be changed now
		if err != nil {
			return told, err
		}
		request, err := certs.RequestFor(set.Name, key)
		if err != nil {
			return told, err
		}
		return told, ks.certify(ctx, set, t, others, request, key)
	}
	if !bytes.Equal(is.CA, t.CA) {
		return told, errors.Join(etcd.WriteFile(ks.local.PKI("ca.pem"), t.CA, 0o600), ks.shareWithReplicas(set))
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
func (ks *Keys) meanwhile(ctx context.Context, set *local.Settings, told bool) (end func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	ks.local.Go(func() {
		defer close(done)
		for {
			if !async.Sleep(ctx, local.BeatEvery) {
				return
			}
			if is, err := ks.peers.Identity(); !told || err == nil && !ks.isCurrent(is, registry.Trust{CA: is.CA}) {
				told, _ = ks.catchUp(ctx, set)
			}
		}
	})
	return func() { cancel(); <-done }
}
