// SPDX-License-Identifier: Apache-2.0

// Package addresses stores the agents that move routed addresses at a provider, and runs them. Package arrival decides when.
package addresses

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"tandem/client"
	"tandem/internal/base/async"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/ocf"
	"tandem/internal/cluster/registry"
)

// Agents serves the requests about address agents.
type Agents struct {
	Records    *records.Records
	Peers      *peers.Peers
	Controller *Controller
}

// List describes all routed addresses, and the agents that are left over from earlier addresses.
func (as *Agents) List(ctx context.Context) ([]client.AddressInfo, error) {
	_, s, err := as.Records.Load(ctx)
	if err != nil {
		return nil, err
	}
	list := []client.AddressInfo{}
	for _, v := range s.VMs {
		card, _ := v.Spec.Route()
		for _, address := range card.Public() {
			list = append(list, describe(s, v, address))
		}
		for _, a := range s.AgentsOf(v) {
			if !card.Has(a.Public.Address) {
				list = append(list, client.AddressInfo{VM: v.Name, AddressAgent: a.Public, Trouble: "the VM no longer has this address: remove the agent with tandem address delete"})
			}
		}
	}
	return list, nil
}

func describe(s *registry.Snapshot, v registry.VM, address netip.Addr) client.AddressInfo {
	agent := s.AgentOf(v, address)
	i := client.AddressInfo{VM: v.Name, AddressAgent: agent.Public}
	i.Address = address
	for _, h := range s.Nodes {
		r := s.AddressReport(h.Name, client.RoutedAddress{VM: v.Name, Address: address})
		if h.Name == s.Claims[v.Name].Node && s.Copies[v.Name][h.Name].Alive {
			i.Primary, i.Arrival = h.Name, r.Arrival
		}
		trouble := ""
		if r.Agent == agent.ID {
			trouble = r.Trouble
		}
		if trouble = cmp.Or(trouble, whyUnset(agent, h.Name)); trouble != "" && !h.Witness {
			i.Trouble = client.Joined(i.Trouble, "on "+h.Name+", "+trouble)
		}
	}
	return i
}

// whyUnset says which parameters a new server lacks, or returns "". No agent's own validation can be trusted to notice that.
func whyUnset(a registry.AddressAgent, server string) string {
	names := a.Lacks(server)
	if len(names) == 0 {
		return ""
	}
	return fmt.Sprintf("the agent was set before %s joined, so it has no %s for that server: repeat tandem address set, with %[1]s:%[3]s=VALUE if it needs one",
		server, strings.Join(names, " and "), names[0])
}

// Set stores the agent of an address.
func (as *Agents) Set(ctx context.Context, vm string, a client.AddressAgent) (struct{}, error) {
	return as.set(ctx, vm, a, nil)
}

// Restore adds an agent of a lost cluster. The parameters of its servers are dropped, because a new server with the same name is
// another machine. The agent is then not called until it gets new ones.
func (as *Agents) Restore(ctx context.Context, vm string, a client.AddressAgent) (struct{}, error) {
	var dropped []string
	for _, parameters := range a.ServerParameters {
		dropped = slices.AppendSeq(dropped, maps.Keys(parameters))
	}
	a.ServerParameters = nil
	return as.set(ctx, vm, a, slices.Compact(slices.Sorted(slices.Values(dropped))))
}

func (as *Agents) set(ctx context.Context, vm string, a client.AddressAgent, dropped []string) (none struct{}, _ error) {
	c, s, v, err := as.Records.LoadVM(ctx, vm)
	if err != nil {
		return none, err
	}
	if v.Deleted {
		return none, api.Refuse("%s is being deleted, and can no longer be changed", vm)
	}
	card, routed := v.Spec.Route()
	if !routed {
		return none, api.Refuse("%s has no routed card: give it one with tandem set %[1]s --network route:ADDRESS", vm)
	}
	if card.Private {
		return none, api.Refuse("%s has a private card, whose address needs no agent: give the agent to a VM with route:ADDRESS", vm)
	}
	if a.Address, err = choose(vm, card.Addresses, a.Address); err != nil {
		return none, err
	}
	for _, server := range slices.Sorted(maps.Keys(a.ServerParameters)) {
		if !slices.Contains(s.ServerNames(), server) {
			return none, api.Refuse("there are parameters for %.63q, which is not a server of this cluster: see tandem nodes", server)
		}
	}
	if err := as.keepFields(ctx, s.AgentOf(v, a.Address), &a); err != nil {
		return none, err
	}
	record := registry.AddressAgent{ID: rand.Text(), Public: ocf.Public(a), Dropped: dropped}
	if dropped == nil {
		record.Servers = s.ServerNames()
	}
	if err := ocf.Check(a, record.Servers...); err != nil {
		return none, api.Fail(http.StatusBadRequest, err)
	}
	if len(a.Secrets) > 0 {
		text, _ := json.Marshal(a.Secrets) // strings always have an encoding
		record.Sealed = string(text)
	}
	return none, as.save(ctx, c, s, v, append(otherAgents(s, v, a.Address), record), fmt.Sprintf("move %v with the agent %s", a.Address, a.Agent))
}

// keepFields gives an agent what the request wants to keep of the one that it replaces, if both are the same program.
func (as *Agents) keepFields(ctx context.Context, was registry.AddressAgent, a *client.AddressAgent) error {
	kept := api.KeptFields(ctx)
	if was.Public.Agent != a.Agent {
		return nil
	}
	if slices.Contains(kept, "timeout_seconds") {
		a.Timeout = was.Public.Timeout
	}
	if slices.Contains(kept, "secrets") {
		whole, err := was.Open(as.Records.OpenSecret)
		if err != nil {
			return api.Refuse("the stored secrets can't be read here (%w): give them again with --secrets-stdin", err)
		}
		a.Secrets = whole.Secrets
		maps.DeleteFunc(a.Secrets, func(name, _ string) bool { _, given := a.Parameters[name]; return given })
	}
	return nil
}

// Delete removes the agent of an address. The address stays where it is.
func (as *Agents) Delete(ctx context.Context, vm string, query url.Values) (none struct{}, _ error) {
	c, s, v, err := as.loadAgents(ctx, vm)
	if err != nil {
		return none, err
	}
	var address netip.Addr
	if err := address.UnmarshalText([]byte(query.Get("address"))); err != nil {
		return none, api.Refuse("%.50q is not an IP address: give one that tandem address list shows", query.Get("address"))
	}
	var candidates []netip.Addr
	for _, a := range s.AgentsOf(v) {
		candidates = append(candidates, a.Public.Address)
	}
	if address, err = choose(vm, candidates, address); err != nil {
		return none, err
	}
	return none, as.save(ctx, c, s, v, otherAgents(s, v, address), fmt.Sprintf("delete the agent of %v", address))
}

// loadAgents is LoadVM for a VM that must have an agent.
func (as *Agents) loadAgents(ctx context.Context, vm string) (*etcd.Client, *registry.Snapshot, registry.VM, error) {
	c, s, v, err := as.Records.LoadVM(ctx, vm)
	if err == nil && len(s.AgentsOf(v)) == 0 {
		err = client.Failure{Code: http.StatusNotFound, Reason: client.NoSuch("address agent"), Err: fmt.Errorf("%s has no address agent: tandem address set gives it one", vm)}
	}
	return c, s, v, err
}

// choose returns the address that a request means.
func choose(vm string, candidates []netip.Addr, given netip.Addr) (netip.Addr, error) {
	switch {
	case !given.IsValid() && len(candidates) == 1:
		return candidates[0], nil
	case !given.IsValid():
		return given, api.Refuse("%s has more than one address: choose from %v with --address", vm, candidates)
	case !slices.Contains(candidates, given):
		return given, api.Refuse("%.50s is the wrong address for %s: choose from %v", given, vm, candidates)
	}
	return given, nil
}

func otherAgents(s *registry.Snapshot, v registry.VM, address netip.Addr) []registry.AddressAgent {
	return slices.DeleteFunc(slices.Clone(s.AgentsOf(v)), func(a registry.AddressAgent) bool { return a.Public.Address == address })
}

func (as *Agents) save(ctx context.Context, c *etcd.Client, s *registry.Snapshot, v registry.VM, agents []registry.AddressAgent, request string) error {
	record := &registry.AddressAgents{Agents: agents}
	if len(agents) == 0 {
		record = nil
	}
	if err := c.SaveSide(ctx, s, v, record); err != nil {
		return err
	}
	as.Records.RecordRequest(ctx, c, v.Name, 0, "%s", request)
	return nil
}

// Test rehearses a VM's agents on all servers, including those that have no copy of it now.
func (as *Agents) Test(ctx context.Context, vm string) ([]client.AddressTest, error) {
	_, s, v, err := as.loadAgents(ctx, vm)
	if err != nil {
		return nil, err
	}
	found := async.Map(s.ServerNames(), func(name string) (tests []client.AddressTest) {
		var err error
		if h, _ := s.Node(name); name == as.Records.Self() {
			tests, err = as.TestHere(ctx, vm)
		} else {
			err = as.Peers.AskPeer(ctx, h, peers.PeerTime+rehearsalTime, "POST", "vms/"+url.PathEscape(vm)+"/address-test", nil, &tests)
		}
		if err != nil {
			tests = nil
			for _, a := range s.AgentsOf(v) {
				tests = append(tests, client.AddressTest{Address: a.Public.Address, Server: name, Trouble: "its daemon could not be asked: " + err.Error()})
			}
		}
		return tests
	})
	list := append([]client.AddressTest{}, slices.Concat(found...)...)
	slices.SortFunc(list, func(a, b client.AddressTest) int {
		return cmp.Or(a.Address.Compare(b.Address), cmp.Compare(a.Server, b.Server))
	})
	return list, nil
}

// TestHere rehearses a VM's agents on this server.
func (as *Agents) TestHere(ctx context.Context, vm string) ([]client.AddressTest, error) {
	_, s, v, err := as.loadAgents(ctx, vm)
	if err != nil {
		return nil, err
	}
	return async.Map(s.AgentsOf(v), func(a registry.AddressAgent) client.AddressTest {
		return client.AddressTest{Address: a.Public.Address, Server: as.Records.Self(), Trouble: as.Controller.rehearse(ctx, vm, a)}
	}), nil
}
