// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"net"
	"net/http"
)

// NewRunClient returns a Client of the tandem run with a process ID.
func NewRunClient(pid int) *Client {
	return &Client{commands: http.Client{Transport: &http.Transport{
		DialContext:       func(context.Context, string, string) (net.Conn, error) { return dialOwnRun(pid) },
		DisableKeepAlives: true,
	}}}
}
