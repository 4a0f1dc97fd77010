// SPDX-License-Identifier: Apache-2.0

package control

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"tandem/client"
)

// ErrRefused is wrapped by the errors of commands that the replica has refused, or given
// up; the text says why.
var ErrRefused = errors.New("refused by the replica")

// CommandTime is how long an answer may take: a change of roles ends with the claim.
const CommandTime = 30 * time.Second

// PowerOff pulls the plug on the VM: both copies end.
func (c *Client) PowerOff() error { return c.ask(&c.http, CmdPowerOff, nil, nil) }

// Shutdown asks the guest to shut down, through its agent or its power button; it does not
// wait for that.
func (c *Client) Shutdown() error { return c.Command(CmdShutdown, nil) }

// Reset presses the VM's reset button.
func (c *Client) Reset() error { return c.Command(CmdReset, nil) }

// SetCPUShare bounds what the VM uses of one CPU, in thousandths.
func (c *Client) SetCPUShare(thousandths int) error {
	return c.Command(CmdCPUShare, url.Values{"thousandths": {strconv.Itoa(thousandths)}})
}

// ResizeDisk makes the disk in a slot larger, and returns when the guest has been told.
func (c *Client) ResizeDisk(slot int, bytes uint64) error {
	return c.Do(ResizeDisk{slot, bytes})
}

// InsertDisk puts a disk into the empty drive in a slot, and returns when the guest has
// been told.
func (c *Client) InsertDisk(slot int, disk string) error {
	return c.Do(AttachDisk{slot, disk})
}

// SettleDisk leaves a disk's old place behind.
func (c *Client) SettleDisk(slot int) error {
	return c.Command(CmdDiskSettle, url.Values{"slot": {strconv.Itoa(slot)}})
}

// EjectDisk takes the disk out of a slot's drive.
func (c *Client) EjectDisk(slot int) error {
	return c.Do(DetachDisk{slot})
}

// Switch makes the backup the primary, and returns when it is; the replica that was
// asked has then halted.
func (c *Client) Switch() error { return c.Command(CmdSwitch, nil) }

// Detach ends the backup, and returns when the primary goes on alone.
func (c *Client) Detach() error { return c.Command(CmdDetach, nil) }

// Resume has a VM go on that stopped as a disk failed: what failed is tried again.
func (c *Client) Resume() error { return c.Command(CmdResume, nil) }

// ReportDiskErrors has such a VM go on: the guest is told of the error.
func (c *Client) ReportDiskErrors() error { return c.Command(CmdReport, nil) }

// TestFailover kills the primary's process, if there is a backup that can go on.
func (c *Client) TestFailover() error {
	return c.Command(CmdTestFailover, url.Values{"confirm": {"yes"}})
}

// Command asks for a command by its name at the socket, with its arguments.
func (c *Client) Command(name Command, query url.Values) error {
	return c.ask(&c.commands, name, query, nil)
}

func (c *Client) ask(by *http.Client, name Command, query url.Values, body io.Reader) error {
	ctx, cancel := context.WithTimeout(context.Background(), CommandTime+time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, "POST", "http://replica/"+string(name)+"?"+query.Encode(), body)
	if err != nil {
		return err
	}
	resp, err := by.Do(req)
	if err != nil {
		return fmt.Errorf("ask the replica for %s: %w", name, err)
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusAccepted {
		return nil
	}
	b, _ := io.ReadAll(io.LimitReader(resp.Body, 64<<10))
	f := client.ProblemBody{Error: resp.Status}
	_ = json.NewDecoder(bytes.NewReader(b)).Decode(&f) // without JSON, the status is the error
	return fmt.Errorf("%s: %w: %w", name, ErrRefused, refusal{f})
}
