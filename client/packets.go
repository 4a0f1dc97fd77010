// SPDX-License-Identifier: Apache-2.0

package client

// Firewall is the state of the firewall of a VM that runs.
type Firewall struct {
	Connections int  `json:"connections"`       // that the guest has opened, and whose answers come in
	Pending     bool `json:"pending,omitempty"` // the primary does not have the newest rules yet

	Unknown []string `json:"unknown,omitempty"` // names after from= that stand for nobody, because no such VM has an address
}

// RoutedCard is the state of the routed card of a VM that runs.
type RoutedCard struct {
	MTU     int      `json:"mtu"`               // in force, in bytes; it is not raised above the one that the VM was started with, unless that was 1500; 0 while the primary's host does not report
	Pending []string `json:"pending,omitempty"` // the hosts whose copies do not have the card's newest settings yet
}

// Dropped counts the packets that a VM's primary has dropped for one reason, since that copy became the primary.
type Dropped struct {
	Reason      string `json:"reason" jsonschema:"enum=no-rule,enum=not-ip,enum=malformed,enum=foreign-source,enum=metadata,enum=unroutable,enum=closed-network,enum=cluster-machine,enum=too-big,enum=nat-full"`
	Explanation string `json:"explanation"`
	Packets     uint64 `json:"packets"`
	Last        string `json:"last,omitempty"` // the protocol and the addresses of the newest
}
