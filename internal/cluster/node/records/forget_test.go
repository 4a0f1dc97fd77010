// SPDX-License-Identifier: Apache-2.0

package records_test

import (
	"errors"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/etcd/etcdtest"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/cluster/registry"
)

// What release 0.10 has left under a removed server's name is deleted, and what belongs to a member stays.
func TestForgetServer(t *testing.T) {
	ctx, c := t.Context(), etcdtest.New(t).Client(t, "a", "")
	load := func(errs ...error) *registry.Snapshot {
		t.Helper()
		s, err := c.Load(ctx)
		if err := errors.Join(append(errs, err)...); err != nil {
			t.Fatal(err)
		}
		return s
	}
	kept := registry.Proof{Passed: []registry.HostTest{{Host: "a"}}, Served: map[string]time.Time{"a": {}}}
	proof := registry.Proof{Passed: []registry.HostTest{{Host: "a"}, {Host: "b"}}, Served: map[string]time.Time{"a": {}, "b": {}},
		Server: "b", Serving: true, Suspects: []string{"b"}, Barred: map[string]registry.Bar{"b": {}}}
	agent := client.AddressAgent{Agent: "mine", ServerParameters: map[string]map[string]string{"a": {"zone": "one"}, "b": {"target": "two"}}}
	s := load(c.Found(ctx))
	load(c.SaveNode(ctx, s, client.Node{Name: "a"}), c.CreateVM(ctx, s, registry.VM{Name: "db"}, registry.Secrets{}), c.SaveSide(ctx, s, registry.VM{Name: "db"}, &proof),
		c.Save(ctx, s, "b", &registry.FenceDevice{}),
		c.SaveSide(ctx, s, registry.VM{Name: "db"}, &registry.AddressAgents{Agents: []registry.AddressAgent{{ID: "1", Public: agent}}}))

	_, rc := recordstest.Host(t, "a")
	rc.Connect(c)
	s = load(rc.ForgetServer(ctx, "a"), rc.ForgetServer(ctx, "b"))
	if !s.Proofs["db"].Equal(kept) || len(s.FenceDevices) > 0 {
		t.Errorf("left are %+v and %v", s.Proofs["db"], s.FenceDevices)
	}
	if a := s.AddressAgents["db"].Agents[0]; len(a.Public.ServerParameters) != 1 || len(a.Lacks("a")) != 0 || len(a.Lacks("b")) != 2 {
		t.Errorf("the agent is %+v", a)
	}
}
