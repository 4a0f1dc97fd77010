// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"syscall"
	"time"

	"tandem/client"
	"tandem/internal/core/replica"
	"tandem/internal/host/control"
	"tandem/internal/machine/event"
)

// order is what a replica is asked for.
type order func(r *replica.Replica) error

// orders are what a replica can be asked for, by the path of the request, with what its
// query says.
var orders = map[control.Command]func(q url.Values) (order, error){
	control.CmdPowerOff: plain((*replica.Replica).PowerOff),
	control.CmdShutdown: plain((*replica.Replica).Shutdown),
	control.CmdReset:    plain((*replica.Replica).Reset),
	control.CmdSwitch:   naming("to", (*replica.Replica).SwitchTo),
	control.CmdYield:    naming("why", (*replica.Replica).Yield),
	control.CmdDetach:   naming("backup", (*replica.Replica).DetachBackup),
	control.CmdResume:   plain((*replica.Replica).Resume),
	control.CmdReport:   plain((*replica.Replica).ReportDiskErrors),

	control.CmdOnCrashReset:  onCrash(true),
	control.CmdOnCrashReport: onCrash(false),
	control.CmdTestFailover: func(q url.Values) (order, error) {
		if q.Get("confirm") != "yes" {
			return nil, errors.New("test-failover kills this process: add confirm=yes to confirm")
		}
		return (*replica.Replica).TestFailover, nil
	},
	control.CmdCPUShare: func(q url.Values) (order, error) {
		n, err := number(q, "thousandths", 31)
		return func(r *replica.Replica) error { return r.SetCPUShare(int(n)) }, err
	},
	control.CmdMemory: func(q url.Values) (order, error) {
		n, err := number(q, "bytes", 64)
		return func(r *replica.Replica) error { return r.SetMemory(n) }, err
	},
	control.CmdDiskResize: func(q url.Values) (order, error) {
		slot, err := slotOf(q)
		n, err2 := number(q, "bytes", 64)
		return func(r *replica.Replica) error { return r.ResizeDisk(slot, n) }, errors.Join(err, err2)
	},
	control.CmdDiskAttach: func(q url.Values) (order, error) {
		slot, err := slotOf(q)
		return func(r *replica.Replica) error { return r.InsertDisk(slot, q.Get("disk")) }, err
	},
	control.CmdDriveCheck: func(q url.Values) (order, error) {
		slot, err := slotOf(q)
		return func(r *replica.Replica) error { return r.CheckDrive(slot, q.Get("disk")) }, err
	},
	control.CmdDiskMove: func(q url.Values) (order, error) {
		slot, err := slotOf(q)
		return func(r *replica.Replica) error { return r.MoveDisk(slot, q.Get("disk")) }, err
	},
	control.CmdDiskSettle: func(q url.Values) (order, error) {
		slot, err := slotOf(q)
		return func(r *replica.Replica) error { return r.SettleDisk(slot) }, err
	},
	control.CmdCDROMInsert: func(q url.Values) (order, error) {
		drive, err := optional(q, "drive")
		return func(r *replica.Replica) error { return r.InsertDisc(drive, q.Get("disk")) }, err
	},
	control.CmdCDROMEject: func(q url.Values) (order, error) {
		drive, err := optional(q, "drive")
		return func(r *replica.Replica) error { return r.EjectDisc(drive) }, err
	},
	control.CmdLinkUp:         link(true),
	control.CmdLinkDown:       link(false),
	control.CmdAllow:          allowOrder,
	control.CmdAsk:            askOrder,
	"timers":                  timersOrder,
	control.CmdDiskStay:       plain((*replica.Replica).CancelMove),
	control.CmdDiskOffer:      offerOrder,
	control.CmdDiskVerify:     verifyOrder,
	control.CmdDiskVerifyStop: plain((*replica.Replica).StopVerifying),
	control.CmdSnapshot: func(q url.Values) (order, error) {
		n, err := number(q, "number", 61)
		return func(r *replica.Replica) error { return r.TakeSnapshot(n) }, err
	},
	control.CmdDiskDetach: func(q url.Values) (order, error) {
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

// post hands a command to the replica's loop and answers with its outcome: 202, or 409
// with {"error": why}.
func (s *Server) post(w http.ResponseWriter, req *http.Request) {
	name := control.Command(req.PathValue("command"))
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
	if name == control.CmdTestFailover {
		http.NewResponseController(w).Flush()
		s.kill()
	}
}

// await queues a command and waits for its outcome.
func (s *Server) await(ctx context.Context, c *command) error {
	s.mu.Lock()
	if s.ended {
		s.mu.Unlock()
		return control.ErrGone
	}
	s.queue = append(s.queue, c)
	s.mu.Unlock()
	s.wake()
	select {
	case err := <-c.reply:
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(control.CommandTime):
		return control.ErrSlow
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
		c.reply <- control.ErrGone
	}
}

// killSelf is what test-failover does to its process: no word to anybody, as kill -9.
func killSelf() { syscall.Kill(os.Getpid(), syscall.SIGKILL) }
