// SPDX-License-Identifier: Apache-2.0

package servicecheck

import (
	"errors"
	"fmt"
	"time"

	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/agent"
)

// ErrNotStarted says nothing about the guest's service.
var ErrNotStarted = errors.New("the guest's shell can't start the command")

// RunCommand makes a check of the protocol vmspec.Command. exec is as agent.Client.Check.
func RunCommand(c vmspec.ServiceCheck, secret string, exec func(command, input string, limit time.Duration) (agent.Ending, error)) error {
	command, input := c.Command, ""
	if secret != "" { // the agent logs a command's arguments, and all users of the guest can see them
		command, input = "IFS= read -r SECRET || exit 126; export SECRET; "+command, secret+"\n"
	}
	switch end, err := exec(command, input, c.Timeout); {
	case err != nil:
		return err
	case end.TimedOut:
		return Failure(fmt.Sprintf("the command does not end within %v", c.Timeout))
	case end.Status == 126, end.Status == 127: // not executable, or not found
		return fmt.Errorf("%w, and exits with %d", ErrNotStarted, end.Status)
	case end.Status != 0:
		return Failure(fmt.Sprintf("the command exits with %d", end.Status))
	}
	return nil
}
