// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"slices"
	"time"
)

// Exit is how a command in the guest has ended.
type Exit struct {
	Status int    `json:"status"` // as a shell reports it
	Output []byte `json:"output"` // its end, as the guest has chosen it
}

// Exec runs a command with the guest's /bin/sh. The agent does nothing else until that ends, or the Client is closed.
func (c *Client) Exec(command string) (exit Exit, err error) {
	err = c.submit(func(ctx context.Context, verdict chan<- error) (err error) {
		if exit, err = c.exec(ctx, command); broken(err) {
			verdict <- ErrAbsent
			return err
		}
		verdict <- err
		return nil
	})
	return exit, err
}

func (c *Client) exec(ctx context.Context, command string) (Exit, error) {
	const askEvery, maxOutput = 50 * time.Millisecond, 4 << 10
	var process struct {
		PID int64 `json:"pid"`
	}
	var end struct {
		Exited           bool
		ExitCode, Signal int
		Out              []byte `json:"out-data"`
		Err              []byte `json:"err-data"`
	}
	err := c.call(ctx, answerTime, "guest-exec", map[string]any{"path": "/bin/sh", "arg": []string{"-c", command}, "capture-output": true}, &process)
	for err == nil && !end.Exited {
		time.Sleep(askEvery)
		err = c.call(ctx, answerTime, "guest-exec-status", process, &end)
	}
	if end.Signal != 0 {
		end.ExitCode = 128 + end.Signal
	}
	output := slices.Concat(end.Out, end.Err)
	return Exit{end.ExitCode, output[max(len(output)-maxOutput, 0):]}, err
}
