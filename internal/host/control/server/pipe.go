// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"time"

	"tandem/internal/host/agent"
	"tandem/internal/host/control"
)

func (s *Server) getPipe(w http.ResponseWriter, _ *http.Request) {
	conn, err := control.Hijack(w)
	if err != nil {
		return
	}
	defer conn.Close()
	var q control.PipeRequest
	if json.NewDecoder(io.LimitReader(conn, control.MaxPiped)).Decode(&q) != nil {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	go func() { _, _ = io.Copy(io.Discard, conn); cancel() }() // it ends with the connection
	p, err := control.Piped{}, agent.ErrAbsent
	if a := s.agent.Load(); a != nil {
		p.Exit, err = a.Pipe(ctx, q.Command, q.Input)
	}
	if p.Time = time.Now(); err != nil {
		p.Error = err.Error()
	}
	_ = json.NewEncoder(conn).Encode(p) // the daemon notices a missing answer
}
