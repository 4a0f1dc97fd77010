// SPDX-License-Identifier: Apache-2.0

package routed

import (
	"context"
	"os"
	"slices"
	"strings"
	"testing"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/registry"
)

func (w *world) records() (s *registry.Snapshot) {
	s = &registry.Snapshot{}
	w.must(w.machine("a").Read(func(ctx context.Context, c *etcd.Client) (err error) {
		s, err = c.Load(ctx)
		return err
	}))
	return s
}

// A machine that joins under the name of a removed server gets neither its parameters nor its mutes. It fails
// the agent's test until the agent is set again.
func TestReplacedServer(t *testing.T) {
	simulate(t, true, func(w *world) {
		setAgent := func() {
			w.ask("a", func(ctx context.Context, api *client.Client) error {
				return api.SetAddressAgent(ctx, vm, client.AddressAgent{Agent: "mock", Secrets: map[string]string{"password": secret},
					ServerParameters: map[string]map[string]string{"a": {"target": "one"}, "b": {"target": "two"}}})
			})
		}
		troubles := func() (trouble string) {
			w.ask("a", func(ctx context.Context, api *client.Client) error {
				tests, err := api.TestAddressAgents(ctx, vm)
				for _, test := range tests {
					trouble += test.Trouble
				}
				return err
			})
			return trouble
		}
		setAgent()
		w.ask("a", func(ctx context.Context, api *client.Client) error {
			_, err := api.Mute(ctx, client.ConditionID(condition.AddressImmovable, vm, address.String()+"@b"), client.MuteRequest{Reason: "known", Seconds: 3600})
			return err
		})
		old := w.machine("b")
		old.PowerOff()
		old.Name = "old"
		w.Sleep(30 * second)
		w.ask("a", func(ctx context.Context, api *client.Client) error {
			if err := api.ChangeNode(ctx, "b", client.NodeChange{Dead: new(true)}); err != nil {
				return err
			}
			return api.RemoveNode(ctx, "b")
		})
		s := w.records()
		if parameters := s.AddressAgents[vm].Agents[0].Public.ServerParameters; len(parameters) != 1 || len(s.Noted.Mutes) > 0 {
			w.Failf("the records have kept %v and %v", parameters, s.Noted.Mutes)
		}
		w.must(os.RemoveAll(w.machine("a").Path("..", "b")))
		w.Sleep(minute)
		w.must(w.Add("b", false))
		if trouble := troubles(); !strings.Contains(trouble, "b:target=VALUE") {
			w.Failf("the test of the new server has found %q", trouble)
		}
		setAgent()
		if trouble := troubles(); trouble != "" {
			w.Failf("%s", trouble)
		}
	})
}

// An agent follows its VM to a new address, and is deleted with the last address of its family.
func TestAgentFollowsNewAddress(t *testing.T) {
	simulate(t, true, func(w *world) {
		w.setAgent()
		w.ask("a", func(ctx context.Context, api *client.Client) error {
			return api.ChangeVM(ctx, vm, client.VMChange{Power: new(false), Force: true})
		})
		w.await("the VM is off", minute, func() bool { return len(w.Replicas()) == 0 })
		w.Sleep(5 * second)
		for _, c := range [][2]string{{"192.0.2.51,2001:db8::1", "192.0.2.51"}, {"192.0.2.51", "192.0.2.51"}, {"2001:db8::1", ""}} {
			w.ask("a", func(ctx context.Context, api *client.Client) error {
				return api.ChangeVM(ctx, vm, client.VMChange{Settings: client.Changes{"network": []byte(`"route:` + c[0] + `"`)}})
			})
			var got []string
			for _, a := range w.records().AddressAgents[vm].Agents {
				if a.Sealed != "" {
					got = append(got, a.Public.Address.String())
				}
			}
			if !slices.Equal(got, strings.Fields(c[1])) {
				w.Failf("with %s, the agents are those of %v", c[0], got)
			}
		}
	})
}
