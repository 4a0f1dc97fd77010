// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"time"

	"tandem/internal/host/agent"
)

// A pipe is a connection over which the guest agent runs one command with its input. Daemons pass it on like a console.

// maxPiped bounds the request and the answer.
const maxPiped = 32 << 20

type pipeRequest struct {
	Command string `json:"command"`
	Input   []byte `json:"input"`
}

// Piped is how that command has ended.
type Piped struct {
	agent.Exit
	Time  time.Time `json:"time"` // by the clock of the primary's host
	Error string    `json:"error,omitempty"`
}

func (s *Server) getPipe(w http.ResponseWriter, _ *http.Request) {
	conn, err := Hijack(w)
	if err != nil {
		return
	}
	defer conn.Close()
	var q pipeRequest
	if json.NewDecoder(io.LimitReader(conn, maxPiped)).Decode(&q) != nil {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	go func() { _, _ = io.Copy(io.Discard, conn); cancel() }() // it ends with the connection
	p, err := Piped{}, agent.ErrAbsent
	if a := s.agent.Load(); a != nil {
		p.Exit, err = a.Pipe(ctx, q.Command, q.Input)
	}
	if p.Time = time.Now(); err != nil {
		p.Error = err.Error()
	}
	_ = json.NewEncoder(conn).Encode(p) // the daemon notices a missing answer
}

// DialPipe opens a pipe through the control socket at path.
func DialPipe(ctx context.Context, path string) (net.Conn, error) {
	return dialStream(ctx, path, "/pipe")
}

// RunPiped runs a command over a pipe, and closes that.
func RunPiped(ctx context.Context, conn net.Conn, command string, input []byte) (p Piped, err error) {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if json.NewEncoder(conn).Encode(pipeRequest{command, input}) != nil || json.NewDecoder(io.LimitReader(conn, maxPiped)).Decode(&p) != nil {
		return p, errors.New("the connection to the primary was lost")
	}
	if p.Error != "" {
		return p, errors.New(p.Error)
	}
	return p, nil
}
