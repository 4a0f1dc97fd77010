// SPDX-License-Identifier: Apache-2.0

package health

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"tandem/internal/base/child"
)

const (
	// CommandEvery is the pause between two runs of a server's own check.
	CommandEvery = 2 * time.Second
	commandTime  = 10 * time.Second
	// commandFailures is how many runs in a row must fail, so that one slow answer moves no VM.
	commandFailures = 2
)

// commandCheck is an operator's check of what this server needs to reach the guests' clients, such as a BGP session.
type commandCheck struct {
	failures int                   // in a row; only RunCommand uses it
	found    atomic.Pointer[error] // nil until the first verdict
}

// RunCommand runs this server's own check once. Its failure counts as that of each bridge and uplink.
func (hm *Monitor) RunCommand(ctx context.Context) {
	c, err := &hm.command, runCommand(ctx, hm.local.CheckCommand)
	if c.failures++; err == nil {
		c.failures = 0
	}
	if ctx.Err() == nil && (err == nil || c.failures >= commandFailures) {
		c.found.Store(&err)
	}
}

func runCommand(ctx context.Context, command string) error {
	ctx, cancel := context.WithTimeout(ctx, commandTime)
	defer cancel()
	var output child.Tail
	cmd := child.Command(ctx, "/bin/sh", "-c", command)
	cmd.Dir, cmd.Stdout, cmd.Stderr = "/", &output, &output
	switch err := cmd.Run(); {
	case ctx.Err() != nil:
		return errors.New("the server's --check-command does not end within " + commandTime.String())
	case err != nil:
		lines := bytes.Split(bytes.TrimSpace(output), []byte("\n"))
		return fmt.Errorf("the server's --check-command fails: %s", cmp.Or(string(lines[len(lines)-1]), err.Error()))
	}
	return nil
}

// verdict returns the outcome of the check. It is not known until the command has passed, or has failed often enough.
func (c *commandCheck) verdict() (known bool, _ error) {
	if found := c.found.Load(); found != nil {
		return true, *found
	}
	return false, nil
}
