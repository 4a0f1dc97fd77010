// SPDX-License-Identifier: Apache-2.0

package server

import (
	"errors"
	"net/http"

	"tandem/internal/host/control"
)

// getConsole makes a request's connection one with the console.
func (s *Server) getConsole(w http.ResponseWriter, req *http.Request) {
	if !s.viewers.admit(w) {
		return
	}
	role := s.current().Role
	if s.join == nil || role != "primary" {
		answer(w, http.StatusConflict, errors.New("this copy has no console: ask the VM's primary"))
		return
	}
	run, err := s.join(req.URL.Query().Get("recent") != "no")
	if err != nil {
		answer(w, http.StatusConflict, err)
		return
	}
	conn, err := control.Hijack(w)
	if err != nil {
		return
	}
	s.viewers.track(run)(conn)
}
