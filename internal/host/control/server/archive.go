// SPDX-License-Identifier: Apache-2.0

package server

import (
	"errors"
	"net"
	"net/http"

	"tandem/internal/host/control"
)

// OnArchive says who serves the connection over which the VM is archived.
func (s *Server) OnArchive(serve func(net.Conn)) { s.archive.Store(&serve) }

func (s *Server) getArchive(w http.ResponseWriter, _ *http.Request) {
	serve := s.archive.Load()
	if serve == nil {
		answer(w, http.StatusConflict, errors.New("this copy can't be archived"))
		return
	}
	if conn, err := control.Hijack(w); err == nil {
		(*serve)(conn)
	}
}
