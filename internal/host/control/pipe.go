// SPDX-License-Identifier: Apache-2.0

package control

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"time"

	"tandem/internal/host/agent"
)

// A pipe is a connection over which the guest agent runs one command with its input. Daemons pass it on like a console.

// MaxPiped bounds the request and the answer.
const MaxPiped = 32 << 20

// PipeRequest is the first message on a pipe.
type PipeRequest struct {
	Command string `json:"command"`
	Input   []byte `json:"input"`
}

// Piped is how that command has ended.
type Piped struct {
	agent.Exit
	Time  time.Time `json:"time"` // by the clock of the primary's host
	Error string    `json:"error,omitempty"`
}

// DialPipe opens a pipe through the control socket at path.
func DialPipe(ctx context.Context, path string) (net.Conn, error) {
	return dialStream(ctx, path, "/pipe")
}

// RunPiped runs a command over a pipe, and closes that.
func RunPiped(ctx context.Context, conn net.Conn, command string, input []byte) (p Piped, err error) {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if json.NewEncoder(conn).Encode(PipeRequest{command, input}) != nil || json.NewDecoder(io.LimitReader(conn, MaxPiped)).Decode(&p) != nil {
		return p, errors.New("the connection to the primary was lost")
	}
	if p.Error != "" {
		return p, errors.New(p.Error)
	}
	return p, nil
}
