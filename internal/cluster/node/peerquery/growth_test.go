// SPDX-License-Identifier: Apache-2.0

package peerquery

import (
	"crypto/rand"
	"fmt"
	"net/http/httptest"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/fork/splitbrain"
	"tandem/internal/cluster/node/keyring"
	"tandem/internal/cluster/node/recordstest"
)

// A peer state lists every VM that the cluster has ever had. Two servers still hear each other after very many VMs were deleted.
func TestManyDeletedVMs(t *testing.T) {
	for _, count := range []int{100, 20_000, 80_000} {
		peerState := splitbrain.PeerState{Name: "a", History: splitbrain.History{Cluster: "ours"}}
		for i := range count {
			peerState.VMs = append(peerState.VMs, splitbrain.VM{Name: fmt.Sprintf("pipeline-%06d", i), Owner: rand.Text()})
		}
		newCaller := func(name string) *Caller {
			lh, rc := recordstest.Host(t, name)
			return New(lh, rc, keyring.New(lh), func() splitbrain.PeerState { return peerState })
		}
		a, b := newCaller("a"), newCaller("b")
		err := a.keyring.Change(func(s *keyring.State) {
			s.Machines = []keyring.Machine{{Machine: client.Machine{Name: "b", Key: b.keyring.Public()}, Cluster: "ours"}}
		})
		if err != nil {
			t.Fatal(err)
		}
		server := httptest.NewUnstartedServer(api.Answer(a.Answer))
		if server.TLS, err = a.keyring.TLS(); err != nil {
			t.Fatal(err)
		}
		server.StartTLS()
		t.Cleanup(server.Close)

		to := client.Machine{Name: "a", Key: a.keyring.Public(), Join: server.Listener.Addr().String()}
		if r, answered := b.ask(t.Context(), peerState, Server{Machine: keyring.Machine{Machine: to}}); !answered || len(r.VMs) != count {
			t.Errorf("after %d VMs: answered is %v, with %d VMs", count, answered, len(r.VMs))
		}
		if _, err := b.ReleaseOf(t.Context(), to); err != nil {
			t.Errorf("after %d VMs: %v", count, err)
		}
	}
}
