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
	"os"
	"strconv"
	"syscall"
	"time"

	"tandem/client"
	"tandem/internal/core/replica"
	"tandem/internal/machine/event"
)

// ErrRefused is wrapped by the errors of commands that the replica has refused, or given
// up; the text says why.
var ErrRefused = errors.New("refused by the replica")

// commandTime is how long an answer may take: a change of roles ends with the claim.
const commandTime = 30 * time.Second

// order is what a replica is asked for.
type order func(r *replica.Replica) error

// orders are what a replica can be asked for, by the path of the request, with what its
// query says.
var orders = map[Command]func(q url.Values) (order, error){
	CmdPowerOff: plain((*replica.Replica).PowerOff),
	CmdShutdown: plain((*replica.Replica).Shutdown),
	CmdReset:    plain((*replica.Replica).Reset),
	CmdSwitch:   naming("to", (*replica.Replica).SwitchTo),
	CmdYield:    naming("why", (*replica.Replica).Yield),
	CmdDetach:   naming("backup", (*replica.Replica).DetachBackup),
	CmdResume:   plain((*replica.Replica).Resume),
	CmdReport:   plain((*replica.Replica).ReportDiskErrors),

	CmdOnCrashReset:  onCrash(true),
	CmdOnCrashReport: onCrash(false),
	CmdTestFailover: func(q url.Values) (order, error) {
		if q.Get("confirm") != "yes" {
			return nil, errors.New("test-failover kills this process: add confirm=yes to confirm")
		}
		return (*replica.Replica).TestFailover, nil
	},
	CmdCPUShare: func(q url.Values) (order, error) {
		n, err := number(q, "thousandths", 31)
		return func(r *replica.Replica) error { return r.SetCPUShare(int(n)) }, err
	},
	CmdMemory: func(q url.Values) (order, error) {
		n, err := number(q, "bytes", 64)
		return func(r *replica.Replica) error { return r.SetMemory(n) }, err
	},
	CmdDiskResize: func(q url.Values) (order, error) {
		slot, err := slotOf(q)
		n, err2 := number(q, "bytes", 64)
		return func(r *replica.Replica) error { return r.ResizeDisk(slot, n) }, errors.Join(err, err2)
	},
	CmdDiskAttach: func(q url.Values) (order, error) {
		slot, err := slotOf(q)
		return func(r *replica.Replica) error { return r.InsertDisk(slot, q.Get("disk")) }, err
	},
	CmdDriveCheck: func(q url.Values) (order, error) {
		slot, err := slotOf(q)
		return func(r *replica.Replica) error { return r.CheckDrive(slot, q.Get("disk")) }, err
	},
	CmdDiskMove: func(q url.Values) (order, error) {
		slot, err := slotOf(q)
		return func(r *replica.Replica) error { return r.MoveDisk(slot, q.Get("disk")) }, err
	},
	CmdDiskSettle: func(q url.Values) (order, error) {
		slot, err := slotOf(q)
		return func(r *replica.Replica) error { return r.SettleDisk(slot) }, err
	},
	CmdCDROMInsert: func(q url.Values) (order, error) {
		drive, err := optional(q, "drive")
		return func(r *replica.Replica) error { return r.InsertDisc(drive, q.Get("disk")) }, err
	},
	CmdCDROMEject: func(q url.Values) (order, error) {
		drive, err := optional(q, "drive")
		return func(r *replica.Replica) error { return r.EjectDisc(drive) }, err
	},
	CmdLinkUp:         link(true),
	CmdLinkDown:       link(false),
	CmdAsk:            askOrder,
	"timers":          timersOrder,
	CmdDiskStay:       plain((*replica.Replica).CancelMove),
	CmdDiskOffer:      offerOrder,
	CmdDiskVerify:     verifyOrder,
	CmdDiskVerifyStop: plain((*replica.Replica).StopVerifying),
	CmdSnapshot: func(q url.Values) (order, error) {
		n, err := number(q, "number", 61)
		return func(r *replica.Replica) error { return r.TakeSnapshot(n) }, err
	},
	CmdDiskDetach: func(q url.Values) (order, error) {
		slot, err := slotOf(q)
		return func(r *replica.Replica) error { return r.EjectDisk(slot) }, err
	},
}

func plain(o order) func(url.Values) (order, error) {
	return func(url.Values) (order, error) { return o, nil }
}

// number reads a number of so many bits.
func number(q url.Values, name string, bits int) (uint64, error) {
	n, err := strconv.ParseUint(q.Get(name), 10, bits)
	if err != nil {
		return 0, fmt.Errorf("this command needs %s=N, from 0 to %d", name, uint64(1)<<bits-1)
	}
	return n, nil
}

// optional reads the number of a drive or a card, which is 0 unless it is given.
func optional(q url.Values, name string) (int, error) {
	if !q.Has(name) {
		return 0, nil
	}
	n, err := number(q, name, 8)
	return int(n), err
}

func link(up bool) func(url.Values) (order, error) {
	return func(q url.Values) (order, error) {
		card, err := optional(q, "card")
		return func(r *replica.Replica) error { return r.SetLink(card, up) }, err
	}
}

func slotOf(q url.Values) (event.DeviceID, error) {
	n, err := strconv.ParseUint(q.Get("slot"), 10, 8)
	if err != nil || n >= event.MaxSlots {
		return 0, fmt.Errorf("this command needs slot=N, from 0 to %d", event.MaxSlots-1)
	}
	return event.DeviceID(n), nil
}

// command is one that waits for its answer.
type command struct {
	do    order
	reply chan error // takes one answer without a reader
}

var errGone = fmt.Errorf("%w: this copy has ended", ErrRefused)

// post hands a command to the replica's loop and answers with its outcome: 202, or 409
// with {"error": why}.
func (s *Server) post(w http.ResponseWriter, req *http.Request) {
	name := Command(req.PathValue("command"))
	read, ok := orders[name]
	if !ok {
		answer(w, http.StatusNotFound, fmt.Errorf("there is no command %s", name))
		return
	}
	do, err := read(req.URL.Query())
	if err != nil {
		answer(w, http.StatusBadRequest, err)
		return
	}
	c := &command{do: do, reply: make(chan error, 1)}
	if err := s.awaitWithAgent(req.Context(), name, c); err != nil {
		answer(w, http.StatusConflict, err)
		return
	}
	w.WriteHeader(http.StatusAccepted)
	if name == CmdTestFailover {
		http.NewResponseController(w).Flush()
		s.kill()
	}
}

// await queues a command and waits for its outcome.
func (s *Server) await(ctx context.Context, c *command) error {
	s.mu.Lock()
	if s.ended {
		s.mu.Unlock()
		return errGone
	}
	s.queue = append(s.queue, c)
	s.mu.Unlock()
	s.wake()
	select {
	case err := <-c.reply:
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(commandTime):
		return errSlow
	}
}

func answer(w http.ResponseWriter, code int, err error) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(client.ProblemBody{Error: err.Error(), Code: codeOf(err)})
}

// carryOut begins what was asked for. What takes a while is answered by Settle.
func (s *Server) carryOut(r *replica.Replica, queue []*command) {
	for _, c := range queue {
		before := r.Operation().Under
		err := c.do(r)
		s.mu.Lock()
		s.status = take(r) // whoever asks for it after the answer sees what was begun
		s.mu.Unlock()
		switch {
		case err == nil && r.Operation().Under && !before:
			s.under = c
		default:
			c.reply <- err
		}
	}
}

// Settle answers what has come to its end; the replica's loop calls it after each turn.
// A nil Server does nothing.
func (s *Server) Settle(r *replica.Replica) {
	if s == nil {
		return
	}
	if s.viewers.setShut(r.HasLeft()); s.under == nil || r.Operation().Under {
		return
	}
	s.mu.Lock()
	s.status = take(r) // whoever asks for it after the answer sees the outcome
	s.mu.Unlock()
	s.under.reply <- r.Operation().Err
	s.under = nil
}

// end refuses what was never served, and what comes from now on.
func (s *Server) end() {
	s.mu.Lock()
	queue := s.queue
	s.queue, s.ended = nil, true
	s.mu.Unlock()
	if s.under != nil {
		queue, s.under = append(queue, s.under), nil
	}
	for _, c := range queue {
		c.reply <- errGone
	}
}

// killSelf is what test-failover does to its process: no word to anybody, as kill -9.
func killSelf() { syscall.Kill(os.Getpid(), syscall.SIGKILL) }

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
	ctx, cancel := context.WithTimeout(context.Background(), commandTime+time.Second)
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
	json.NewDecoder(bytes.NewReader(b)).Decode(&f)
	return fmt.Errorf("%s: %w: %w", name, ErrRefused, refusal{f})
}
