// SPDX-License-Identifier: Apache-2.0

// Package isolated runs guests that reach only each other (network.go), and lets one client examine them.
//
// A connection begins with a line of JSON, once the other side is ready or has failed. The rest is SSH, only because that carries many
// streams at once. It authenticates nobody: whoever has the connection has been let in. That of a search has:
//
//	a channel "moment"   is the connection to a copy; its data is a time
//	a channel "member"   replaces that where several VMs are opened together; its data is a VM's name
//	a request "quick"    takes two times in JSON, and answers with one between them at which a copy starts quickly
//	a request "end"      ends the search
//	a request "ping"     goes to the client, which must give any answer
//
// The connection to a copy has:
//
//	a channel "port"     is a TCP connection to the guest; its data is a Target in JSON
//	a channel "console"  is the guest's console
//	a request "exec"     runs a command through the guest agent; the answer is an agent.Exit in JSON
//	a request "check"    does so with some input and a time limit; the answer is an agent.Ending in JSON
//	a request "running"  succeeds unless the guest has powered off
//	a request "end"      ends the copy
//
// # Why is a copy for bisect not a VM of the cluster?
//
// A VM would need whole disks, and a network that must never touch the real one. The replay's process already has the
// machine, and fetches blocks as they are used. Its network is made of sockets between those processes, and leads nowhere else.
package isolated

import (
	"io"
	"net/netip"
	"time"
)

const (
	momentChannel  = "moment"
	memberChannel  = "member"
	checkRequest   = "check"
	quickRequest   = "quick"
	portChannel    = "port"
	consoleChannel = "console"
	execRequest    = "exec"
	runningRequest = "running"
	pingRequest    = "ping"
	endRequest     = "end"
)

// greeting is the first line.
type greeting struct {
	Error    string     `json:"error,omitempty"`
	Address  netip.Addr `json:"address,omitzero"`   // of the guest, if that is known
	Warnings []string   `json:"warnings,omitempty"` // about the moment
}

// check has the arguments of agent.Client.Check.
type check struct {
	Command string        `json:"command"`
	Input   string        `json:"input,omitempty"`
	Limit   time.Duration `json:"limit_ns"`
}

// Target is a port of the guest, and the address from which connections seem to come. Both are IPv4.
type Target struct {
	To   netip.AddrPort `json:"to"`
	From netip.Addr     `json:"from,omitzero"` // default: one next to the guest's
}

// stream is a connection whose directions end separately.
type stream interface {
	io.ReadWriteCloser
	CloseWrite() error
}

// join passes data on until the server has no more, also after the client has ended its direction.
func join(client, server stream) {
	defer client.Close()
	defer server.Close()
	go func() {
		_, _ = io.Copy(server, client) // each end notices a broken connection itself
		_ = server.CloseWrite()
	}()
	_, _ = io.Copy(client, server)
}
