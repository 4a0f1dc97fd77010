// SPDX-License-Identifier: Apache-2.0

package control

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"time"

	"tandem/client"
	"tandem/internal/host/agent"
)

// ExecRequest is the body of POST /exec.
type ExecRequest struct {
	Command string        `json:"command"`
	Input   string        `json:"input,omitempty"`
	Limit   time.Duration `json:"limit_ns"`
}

// Exec has the guest agent run a command with a time limit.
func (c *Client) Exec(ctx context.Context, command, input string, limit time.Duration) (end agent.Ending, err error) {
	const slack = 3 * time.Second
	ctx, cancel := context.WithTimeout(ctx, limit+slack)
	defer cancel()
	body, _ := json.Marshal(ExecRequest{command, input, limit}) // strings and a number always have an encoding
	req, err := http.NewRequestWithContext(ctx, "POST", "http://replica/exec", bytes.NewReader(body))
	if err != nil {
		return end, err
	}
	resp, err := c.commands.Do(req)
	if err != nil {
		return end, agent.ErrAbsent
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return end, client.Problem(resp)
	}
	return end, json.NewDecoder(io.LimitReader(resp.Body, 1<<10)).Decode(&end)
}
