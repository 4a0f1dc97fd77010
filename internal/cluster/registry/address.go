// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"encoding/json"
	"maps"
	"net/netip"
	"slices"

	"tandem/client"
)

// AddressAgents are the agents that move a VM's routed addresses at a provider.
type AddressAgents struct {
	Agents []AddressAgent `json:"agents"`
}

// AddressAgent is the agent of one address.
type AddressAgent struct {
	ID     string              `json:"id"` // changes with its settings
	Public client.AddressAgent `json:"public"`
	Sealed string              `json:"sealed,omitempty"` // its secrets, as JSON

	Servers []string `json:"servers,omitempty"` // for which the agent was set, and which are still members; release 0.10 did not note them
	Dropped []string `json:"dropped,omitempty"` // the names of the parameters that removed servers had
}

// Without returns the agent after the removal of a server. members are the servers that stay.
func (a AddressAgent) Without(server string, members []string) AddressAgent {
	if a.Servers == nil {
		a.Servers = members
	}
	a.Servers = slices.DeleteFunc(slices.Clone(a.Servers), func(name string) bool { return name == server })
	a.Dropped = slices.Compact(slices.Sorted(slices.Values(slices.AppendSeq(slices.Clone(a.Dropped), maps.Keys(a.Public.ServerParameters[server])))))
	a.Public.ServerParameters = maps.Clone(a.Public.ServerParameters)
	delete(a.Public.ServerParameters, server)
	return a
}

// Lacks lists the parameters that a server may need but has no value for. These were given for single servers, before this one joined.
func (a AddressAgent) Lacks(server string) []string {
	if a.Servers == nil && a.Dropped == nil || slices.Contains(a.Servers, server) {
		return nil
	}
	names := slices.Clone(a.Dropped)
	for _, parameters := range a.Public.ServerParameters {
		names = slices.AppendSeq(names, maps.Keys(parameters))
	}
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return a.Public.Parameters[name] != "" })
}

// MapSecrets implements SecretHolder.
func (r AddressAgents) MapSecrets(f func(string) string) SecretHolder {
	r.Agents = slices.Clone(r.Agents)
	for at := range r.Agents {
		r.Agents[at].Sealed = f(r.Agents[at].Sealed)
	}
	return r
}

// Open returns the agent with its secrets.
func (a AddressAgent) Open(unseal func(string) (string, error)) (client.AddressAgent, error) {
	whole := a.Public
	whole.Secrets = nil
	if a.Sealed == "" {
		return whole, nil
	}
	text, err := unseal(a.Sealed)
	if err == nil {
		err = json.Unmarshal([]byte(text), &whole.Secrets)
	}
	return whole, err
}

// AgentsOf returns a VM's address agents. Release 0.10 may have left some for addresses that the VM no longer has. The list
// must not be modified.
func (s *Snapshot) AgentsOf(v VM) []AddressAgent {
	return s.AddressAgents[v.Name].Agents
}

// AgentOf returns the agent of an address. Its ID is empty if there is none.
func (s *Snapshot) AgentOf(v VM, address netip.Addr) AddressAgent {
	for _, a := range s.AgentsOf(v) {
		if a.Public.Address == address {
			return a
		}
	}
	return AddressAgent{}
}

// AddressReport is what a server with a copy of a VM knows of one of its routed addresses.
type AddressReport struct {
	client.RoutedAddress
	Token string `json:"token"` // of that copy

	// Only the primary's server has these.
	Arrival client.Arrival `json:"arrival,omitempty"`
	Settled bool           `json:"settled,omitempty"` // the last packet has come directly, and no call of an earlier primary is expected

	// The outcome of the last call there, or of the last rehearsal on a backup's server.
	Agent   string `json:"agent,omitempty"` // AddressAgent.ID
	Trouble string `json:"trouble,omitempty"`
}

// AddressReport returns what a server reports of an address. It is empty unless it is about that server's present copy.
func (s *Snapshot) AddressReport(host string, of client.RoutedAddress) AddressReport {
	for _, r := range s.Alive[host].Addresses {
		if r.RoutedAddress == of && r.Token == s.Copies[of.VM][host].Token {
			return r
		}
	}
	return AddressReport{}
}
