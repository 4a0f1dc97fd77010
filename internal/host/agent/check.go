// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"strconv"
	"time"
)

// Ending is how a command with a time limit has ended.
type Ending struct {
	Status   int  `json:"status"` // as a shell reports it
	TimedOut bool `json:"timed_out,omitempty"`
}

// limited runs the command $0, and kills it after $1 seconds if the guest has the program for that.
const limited = `command -v timeout >/dev/null && exec timeout -s KILL "$1" /bin/sh -c "$0"; exec /bin/sh -c "$0"`

// Check runs a command with the guest's /bin/sh and some input, and drops its output. Unlike Exec, it leaves the agent free for other work meanwhile.
func (c *Client) Check(command, input string, limit time.Duration) (Ending, error) {
	const askEvery = 100 * time.Millisecond
	var process struct {
		PID int64 `json:"pid"`
	}
	seconds := int(limit/time.Second) + 1
	began := time.Now()
	arguments := map[string]any{"path": "/bin/sh", "arg": []string{"-c", limited, command, strconv.Itoa(seconds)}}
	if input != "" {
		arguments["input-data"] = []byte(input)
	}
	if err := c.ask("guest-exec", arguments, &process); err != nil {
		return Ending{}, err
	}
	// The agent forgets a process only when it has reported its end, so this waits a little beyond the limit.
	for late := false; time.Since(began) < time.Duration(seconds+1)*time.Second; {
		time.Sleep(askEvery)
		var end struct {
			Exited           bool
			ExitCode, Signal int
		}
		asked := time.Now()
		if err := c.ask("guest-exec-status", process, &end); err != nil {
			return Ending{}, err
		}
		if end.Signal != 0 {
			end.ExitCode = 128 + end.Signal
		}
		if end.Exited {
			return Ending{Status: end.ExitCode, TimedOut: late}, nil
		}
		late = asked.Sub(began) > limit
	}
	return Ending{TimedOut: true}, nil
}

// ask makes one request as a job of its own.
func (c *Client) ask(name string, arguments, result any) error {
	return c.submit(func(ctx context.Context, verdict chan<- error) error {
		err := c.call(ctx, answerTime, name, arguments, result)
		if broken(err) {
			verdict <- ErrAbsent
			return err
		}
		verdict <- err
		return nil
	})
}
