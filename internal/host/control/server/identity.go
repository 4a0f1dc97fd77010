// SPDX-License-Identifier: Apache-2.0

package server

import (
	"encoding/json"
	"errors"
	"net/http"

	"tandem/internal/host/control"
)

// OnIdentity says what to do with another Identity. A nil Server does nothing.
func (s *Server) OnIdentity(become func(control.Identity) error) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.become = become
}

func (s *Server) postIdentity(w http.ResponseWriter, req *http.Request) {
	s.mu.Lock()
	become := s.become
	s.mu.Unlock()
	var i control.Identity
	err := json.NewDecoder(http.MaxBytesReader(w, req.Body, 64<<10)).Decode(&i)
	if err == nil && become == nil {
		err = errors.New("this copy has no logging channel yet")
	}
	if err == nil {
		err = become(i)
	}
	if err != nil {
		answer(w, http.StatusConflict, err)
		return
	}
	w.WriteHeader(http.StatusAccepted)
}
