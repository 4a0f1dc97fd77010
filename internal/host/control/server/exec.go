// SPDX-License-Identifier: Apache-2.0

package server

import (
	"encoding/json"
	"net/http"
	"time"

	"tandem/internal/host/agent"
	"tandem/internal/host/control"
)

// postExec has the guest agent run a command. It answers with an agent.Ending, or with 409 and {"error": why}.
func (s *Server) postExec(w http.ResponseWriter, req *http.Request) {
	var q control.ExecRequest
	if err := json.NewDecoder(http.MaxBytesReader(w, req.Body, 64<<10)).Decode(&q); err != nil {
		answer(w, http.StatusBadRequest, err)
		return
	}
	a := s.agent.Load()
	if a == nil {
		answer(w, http.StatusConflict, agent.ErrAbsent)
		return
	}
	end, err := a.Check(q.Command, q.Input, min(q.Limit, time.Minute))
	if err != nil {
		answer(w, http.StatusConflict, err)
		return
	}
	_ = json.NewEncoder(w).Encode(end) // the daemon notices a missing answer
}
