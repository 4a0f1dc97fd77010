// SPDX-License-Identifier: Apache-2.0

package server

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"

	"golang.org/x/sys/unix"

	"tandem/internal/core/replica"
	"tandem/internal/host/control"
)

// OnRemains says how the copy's loop finds its Remains.
func (s *Server) OnRemains(find func() (control.Remains, error)) { s.remains.Store(&find) }

// getRemains answers with one message in place of HTTP: the taps as JSON, and all descriptors. The connection then
// stays open, so that its end tells of the end of this process at once.
func (s *Server) getRemains(w http.ResponseWriter, req *http.Request) {
	var found control.Remains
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
