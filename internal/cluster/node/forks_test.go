// SPDX-License-Identifier: Apache-2.0

package node

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/node/local"
)

// These tests do on the real etcd what package emergency simulates.

// newDuo is two servers that both vote, and have the VM db.
func newDuo(t *testing.T) *trio {
	dir, err := os.MkdirTemp("", "tdm")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	c := &trio{t, dir, ports(t, 3), map[string]*client.Client{}, map[string]func(){}}
	c.start("a", "b")
	_, err = c.clients["a"].Init(t.Context(), client.InitRequest{Name: "a", Address: "127.0.0.1", Port: c.port})
	c.must(err)
	c.join("b")
	patiently(t, "db is created", func() bool {
		_ = c.clients["a"].Create(t.Context(), client.CreateRequest{Name: "db", FT: true, Spec: client.Spec{Kernel: "/Image", CPUs: 1, Memory: 1 << 28}})
		return c.knows("a", "db")
	})
	c.votes(2)
	return c
}

// votes waits until both servers hear some voters, and know db.
func (c *trio) votes(voters int) {
	c.Helper()
	patiently(c.T, "both servers are in one cluster", func() bool {
		return !slices.ContainsFunc([]string{"a", "b"}, func(host string) bool {
			i, err := c.clients[host].Info(c.Context())
			return err != nil || i.Voters != voters || i.Heard != voters || i.Trouble != "" || !c.knows(host, "db")
		})
	})
}

func (c *trio) continueAlone(host string, off ...string) {
	c.Helper()
	patiently(c.T, host+" continues alone", func() bool {
		got, err := c.clients[host].Dead(c.Context(), client.DeadRequest{Off: off, AcceptRisk: true})
		return err == nil && got.Unconfirmed == nil
	})
}

// The server that has founded a cluster of two gets the records back after it has lost its log.
func TestFounderLosesItsLog(t *testing.T) {
	t.Parallel()
	c := newDuo(t)
	c.stops["a"]()
	c.must(os.RemoveAll(filepath.Join(c.state("a"), local.EtcdDir)))
	c.start("a")
	c.votes(2)
}

// A server without a vote continues with the cluster's records. The only voter has rotated the CA meanwhile, and rejoins.
func TestSpareContinues(t *testing.T) {
	t.Parallel()
	c, ctx := newDuo(t), t.Context()
	patiently(t, "b is evacuated", func() bool {
		return c.clients["a"].ChangeNode(ctx, "b", client.NodeChange{Evacuation: new("force")}) == nil
	})
	c.votes(1)
	c.stops["b"]()
	patiently(t, "the CA is replaced", func() bool { return c.clients["a"].Rotate(ctx) == nil })
	patiently(t, "the rotation is over", func() bool {
		list, err := c.clients["a"].Certificates(ctx)
		return err == nil && !slices.ContainsFunc(list, func(i client.CertificateInfo) bool { return i.Under })
	})
	c.stops["a"]()
	c.start("b")
	c.continueAlone("b", "a")
	patiently(t, "the maintenance ends", func() bool { return c.clients["b"].ChangeNode(ctx, "b", client.NodeChange{Evacuation: new("")}) == nil })
	c.start("a")
	c.votes(2)
	_, err := os.Stat(filepath.Join(c.state("a"), "before-rejoin.json"))
	c.must(err)
}
