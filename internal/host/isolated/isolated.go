// SPDX-License-Identifier: Apache-2.0

// Package isolated runs a guest that is cut off from every network, and lets one client examine it.
//
// The connection begins with a line of JSON, once the guest runs or can't. The rest is SSH, only because that carries many
// streams at once. It authenticates nobody: whoever has the connection has been let in.
//
//	a channel "port"     is a TCP connection to the guest; its data is a Target in JSON
//	a request "exec"     runs a command through the guest agent; the answer is an agent.Exit in JSON
//	a request "running"  succeeds unless the guest has powered off
//	a request "end"      ends the copy
package isolated

import (
	"encoding/json"
	"io"
	"net/netip"
)

const (
	portChannel    = "port"
	execRequest    = "exec"
	runningRequest = "running"
	endRequest     = "end"
)

// greeting is the first line.
type greeting struct {
	Error   string     `json:"error,omitempty"`
	Address netip.Addr `json:"address,omitzero"` // of the guest's first card, if that is known
}

// Target is a port of the guest, and the address from which connections seem to come. Both are IPv4.
type Target struct {
	To   netip.AddrPort `json:"to"`
	From netip.Addr     `json:"from,omitzero"` // default: one next to the guest's
}

// Refuse tells a client why there is no copy.
func Refuse(client io.Writer, why error) {
	_ = json.NewEncoder(client).Encode(greeting{Error: why.Error()}) // it may have left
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
