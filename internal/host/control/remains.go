// SPDX-License-Identifier: Apache-2.0

package control

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"time"

	"golang.org/x/sys/unix"

	"tandem/internal/core/replica"
	"tandem/internal/machine/event"
)

// Remains are the descriptors of a copy that are of use after its end.
type Remains struct {
	Memory int            // see ram.RAM.File
	Taps   []RemainingTap // of a primary
}

// RemainingTap is the tap of one network card.
type RemainingTap struct {
	FD   int            `json:"-"`
	Slot event.DeviceID `json:"slot"`
	VLAN uint16         `json:"vlan,omitempty"`
}

// OnRemains says how the copy's loop finds its Remains.
func (s *Server) OnRemains(find func() (Remains, error)) { s.remains.Store(&find) }

// getRemains answers with one message in place of HTTP: the taps as JSON, and all descriptors. The connection then
// stays open, so that its end tells of the end of this process at once.
func (s *Server) getRemains(w http.ResponseWriter, req *http.Request) {
	var found Remains
	err := s.inLoop(req.Context(), func(*replica.Replica) (err error) {
		find := s.remains.Load()
		if find == nil {
			return errors.New("this copy leaves nothing")
		}
		found, err = (*find)()
		return err
	})
	if err != nil {
		answer(w, http.StatusConflict, err)
		return
	}
	conn, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	defer conn.Close()
	fds := []int{found.Memory}
	for _, t := range found.Taps {
		fds = append(fds, t.FD)
	}
	text, _ := json.Marshal(found.Taps) // numbers always have an encoding
	if _, _, err := conn.(*net.UnixConn).WriteMsgUnix(text, unix.UnixRights(fds...), nil); err == nil {
		_, _ = io.Copy(io.Discard, conn)
	}
}

// AskRemains gets the Remains of the copy at a socket, and a connection that ends with that copy. The caller closes
// both, and must check what the descriptors are.
func AskRemains(path string) (r Remains, conn *net.UnixConn, err error) {
	if conn, err = net.DialUnix("unix", nil, &net.UnixAddr{Name: path}); err != nil {
		return r, nil, err
	}
	_ = conn.SetDeadline(time.Now().Add(2 * time.Second))
	_, _ = io.WriteString(conn, "GET /remains HTTP/1.0\r\n\r\n") // the read fails too
	text, extra := make([]byte, 4096), make([]byte, unix.CmsgSpace(4*(1+event.MaxSlots)))
	n, extraLen, _, _, err := conn.ReadMsgUnix(text, extra)
	var fds []int
	if messages, _ := unix.ParseSocketControlMessage(extra[:max(extraLen, 0)]); len(messages) > 0 {
		fds, _ = unix.ParseUnixRights(&messages[0])
	}
	if err != nil || json.Unmarshal(text[:n], &r.Taps) != nil || len(fds) != 1+len(r.Taps) {
		for _, fd := range fds {
			_ = unix.Close(fd)
		}
		conn.Close()
		return Remains{}, nil, cmp.Or(err, ErrNoRemains)
	}
	r.Memory = fds[0]
	for i := range r.Taps {
		r.Taps[i].FD = fds[1+i]
	}
	_ = conn.SetDeadline(time.Time{})
	return r, conn, nil
}

// ErrNoRemains is the error of AskRemains for a copy that refuses, as those of older releases do.
var ErrNoRemains = errors.New("the copy has not sent its descriptors")

func (s *Server) inLoop(ctx context.Context, do order) error {
	return s.await(ctx, &command{do: do, reply: make(chan error, 1)})
}

// maxRelayed bounds the argument of PassOn, in bytes.
const maxRelayed = 512 << 10

func (s *Server) postFrames(w http.ResponseWriter, req *http.Request) {
	batch, err := io.ReadAll(http.MaxBytesReader(w, req.Body, maxRelayed))
	if err == nil {
		err = s.inLoop(req.Context(), func(r *replica.Replica) error { return r.TakeRelayed(batch) })
	}
	if err != nil {
		answer(w, http.StatusConflict, err)
		return
	}
	w.WriteHeader(http.StatusAccepted)
}

// PassOn gives the copy frames for replica.Replica.TakeRelayed.
func (c *Client) PassOn(batch []byte) error {
	return c.ask(&c.http, "frames", nil, bytes.NewReader(batch))
}
