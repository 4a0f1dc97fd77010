// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"encoding/json"
	"net/netip"
	"slices"
	"time"

	"tandem/client"
)

// AddressAgents are the agents that move a VM's routed addresses at a provider.
type AddressAgents struct {
	Made   time.Time      `json:"made"` // VM.Made
	Agents []AddressAgent `json:"agents"`
}

// AddressAgent is the agent of one address.
type AddressAgent struct {
	ID     string              `json:"id"` // changes with its settings
	Public client.AddressAgent `json:"public"`
	Sealed string              `json:"sealed,omitempty"` // its secrets, as JSON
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

// AgentsOf returns a VM's address agents, including the agents of addresses that it no longer has. The list must not be modified.
func (s *Snapshot) AgentsOf(v client.VM) []AddressAgent {
	if r := s.AddressAgents[v.Name]; r.Made.Equal(v.Made) {
		return r.Agents
	}
	return nil
}

// AgentOf returns the agent of an address. Its ID is empty if there is none.
func (s *Snapshot) AgentOf(v client.VM, address netip.Addr) AddressAgent {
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
