// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"net/netip"
	"net/url"
)

// AddressAgent makes a provider send the address of a routed card to the server of the VM's primary.
type AddressAgent struct {
	Address netip.Addr `json:"address,omitzero"`     // a request may leave it out if the VM has only one routed address
	Agent   string     `json:"agent" api:"optional"` // such as ocf:heartbeat:awsvip, or the name of a program in /etc/tandem/address-agents

	Parameters       map[string]string            `json:"parameters,omitempty"`
	ServerParameters map[string]map[string]string `json:"server_parameters,omitempty"`               // by server, the parameters that differ there
	Secrets          map[string]string            `json:"secrets,omitempty"`                         // further parameters, which are encrypted; in an answer their values are empty
	Timeout          int64                        `json:"timeout_seconds,omitempty" api:"no-format"` // of one call, at most 600; by default the one that a standard agent advises, or else 120
}

// Arrival says where the network delivers a routed address.
type Arrival string

// The values of Arrival.
const (
	ArrivesHere      Arrival = "here"      // at the primary's server
	ArrivalMoving    Arrival = "moving"    // at another server, and the network still has time to follow the primary
	ArrivesElsewhere Arrival = "elsewhere" // at another server, for too long
	ArrivalAwaited   Arrival = "awaited"   // no packets come, and the network still has time to follow the primary
	ArrivalUnproven  Arrival = "unproven"  // no packets come
)

// AddressInfo describes an address of a routed card. Its Agent is empty if it has none.
type AddressInfo struct {
	VM string `json:"vm"`
	AddressAgent
	Primary string  `json:"primary,omitempty"` // the server
	Arrival Arrival `json:"arrival,omitempty"` // empty unless that server reports on it
	Trouble string  `json:"trouble,omitempty"` // with the agent
}

// AddressTest is the outcome of a rehearsal of an address agent on one server.
type AddressTest struct {
	Address netip.Addr `json:"address"`
	Server  string     `json:"server"`
	Trouble string     `json:"trouble,omitempty"` // empty if it has passed
}

// RoutedAddress names an address of a VM's routed card.
type RoutedAddress struct {
	VM      string     `json:"vm"`
	Address netip.Addr `json:"address"`
}

// Addresses lists the addresses of all routed cards, with their agents.
func (c *Client) Addresses(ctx context.Context) (list []AddressInfo, err error) {
	return list, c.call(ctx, "GET", "/addresses", nil, &list)
}

// SetAddressAgent adds or replaces the agent of one of a VM's addresses.
func (c *Client) SetAddressAgent(ctx context.Context, vm string, a AddressAgent) error {
	return c.call(ctx, "PUT", "/vms/"+url.PathEscape(vm)+"/address-agent", a, nil)
}

// DeleteAddressAgent removes the agent of an address, which may be empty if the VM has only one agent.
func (c *Client) DeleteAddressAgent(ctx context.Context, vm, address string) error {
	return c.call(ctx, "DELETE", "/vms/"+url.PathEscape(vm)+"/address-agent?address="+url.QueryEscape(address), nil, nil)
}

// TestAddressAgents rehearses a VM's agents on all servers. It moves no address.
func (c *Client) TestAddressAgents(ctx context.Context, vm string) (list []AddressTest, err error) {
	return list, c.call(ctx, "POST", "/vms/"+url.PathEscape(vm)+"/address-agent/test", nil, &list)
}
