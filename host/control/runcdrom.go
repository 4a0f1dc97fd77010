// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"net"
	"net/http"
	"strings"
)

// postCDROM serves the only commands that a VM of tandem run accepts.
func (s *Server) postCDROM(w http.ResponseWriter, req *http.Request) {
	if !strings.HasPrefix(req.PathValue("command"), "cdrom-") {
		http.NotFound(w, req)
		return
	}
	s.post(w, req)
}

// NewRunClient returns a Client of the tandem run with a process ID.
func NewRunClient(pid int) *Client {
	return &Client{commands: http.Client{Transport: &http.Transport{
		DialContext:       func(context.Context, string, string) (net.Conn, error) { return dialOwnRun(pid) },
		DisableKeepAlives: true,
	}}}
}
