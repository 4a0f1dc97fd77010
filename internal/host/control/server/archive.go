// SPDX-License-Identifier: Apache-2.0

package server

import (
	"errors"
	"net"
	"net/http"
	"sync/atomic"

	"tandem/internal/host/control"
)

// OnArchive says who serves the connection over which the VM is archived.
func (s *Server) OnArchive(serve func(net.Conn)) { s.archive.Store(&serve) }

// OnOrigin says who takes the connections over which arriving disks are fetched.
func (s *Server) OnOrigin(serve func(net.Conn)) { s.origin.Store(&serve) }

// stream returns a handler that passes its connection on, or refuses if nobody takes it.
func stream(taker *atomic.Pointer[func(net.Conn)], refusal string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		serve := taker.Load()
		if serve == nil {
			answer(w, http.StatusConflict, errors.New(refusal))
			return
		}
		if conn, err := control.Hijack(w); err == nil {
			(*serve)(conn)
		}
	}
}
