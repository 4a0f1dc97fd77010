// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"time"
)

const (
	// inputDir holds the input of a command. It is private, because the agent makes the files that it creates writable for everybody.
	inputDir = "/run/tandem-input"
	// inputPiece is how many bytes fit into one request, for which the port has 64 KiB.
	inputPiece = 45 << 10
)

// Pipe runs a command with the guest's /bin/sh and some standard input, and leaves the agent free for other work meanwhile.
// It removes the input of any earlier call, so calls must not overlap.
func (c *Client) Pipe(ctx context.Context, command string, input []byte) (Exit, error) {
	if len(command)+len(input) <= inputPiece/2 {
		return c.runToEnd(ctx, "rm -rf "+inputDir+"; "+command, input)
	}
	if exit, err := c.runToEnd(ctx, fmt.Sprintf("rm -rf %s && mkdir -m 700 %[1]s", inputDir), nil); err != nil || exit.Status != 0 {
		return exit, err
	}
	path := inputDir + "/" + rand.Text()
	if err := c.writeFile(ctx, path, input); err != nil {
		return Exit{}, err
	}
	return c.runToEnd(ctx, fmt.Sprintf("exec <%s; rm -rf %s; %s", path, inputDir, command), nil)
}

func (c *Client) writeFile(ctx context.Context, path string, data []byte) (err error) {
	var handle int64
	if err := c.ask("guest-file-open", map[string]any{"path": path, "mode": "w"}, &handle); err != nil {
		return err
	}
	for piece := range slices.Chunk(data, inputPiece) {
		if err = cmp.Or(ctx.Err(), c.ask("guest-file-write", map[string]any{"handle": handle, "buf-b64": piece}, nil)); err != nil {
			break
		}
	}
	if closed := c.ask("guest-file-close", map[string]any{"handle": handle}, nil); err == nil {
		return closed
	}
	return err
}

func (c *Client) runToEnd(ctx context.Context, command string, input []byte) (Exit, error) {
	var process struct {
		PID int64 `json:"pid"`
	}
	var end struct {
		Exited           bool
		ExitCode, Signal int
		Out              []byte `json:"out-data"`
	}
	arguments := map[string]any{"path": "/bin/sh", "arg": []string{"-c", "exec 2>&1; " + command}, "capture-output": true}
	if len(input) > 0 {
		arguments["input-data"] = input
	}
	err := c.ask("guest-exec", arguments, &process)
	for began := time.Now(); err == nil && !end.Exited; {
		time.Sleep(min(20*time.Millisecond+time.Since(began)/10, time.Second))
		if err = ctx.Err(); err == nil {
			err = c.ask("guest-exec-status", process, &end)
		}
	}
	if end.Signal != 0 {
		end.ExitCode = 128 + end.Signal
	}
	return Exit{end.ExitCode, end.Out}, err
}
