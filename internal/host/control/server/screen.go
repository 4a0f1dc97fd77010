// SPDX-License-Identifier: Apache-2.0

package server

import (
	"io"
	"net"
	"net/http"

	"tandem/internal/host/control"
)

// JoinScreen admits a viewer to the VM's screen; run serves the connection until it ends.
type JoinScreen func() (run func(io.ReadWriteCloser), err error)

// OnScreen says who admits the screen's viewers. A nil Server does nothing.
func (s *Server) OnScreen(join JoinScreen) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.screen = join
}

func (s *Server) getScreen(w http.ResponseWriter, req *http.Request) {
	status := s.current()
	s.mu.Lock()
	join := s.screen
	s.mu.Unlock()
	switch {
	case !s.viewers.admit(w):
	case status.Role != "primary":
		answer(w, http.StatusConflict, control.ErrBackupScreen)
	case !status.Screen || join == nil:
		answer(w, http.StatusConflict, control.ErrNoScreen)
	default:
		JoinScreen(func() (func(io.ReadWriteCloser), error) {
			run, err := join()
			return s.viewers.track(run), err
		}).ServeHTTP(w, req)
	}
}

// ServeHTTP upgrades a request's connection to a stream of the screen.
func (join JoinScreen) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	run, err := join()
	if err != nil {
		answer(w, http.StatusConflict, err)
		return
	}
	conn, err := control.Hijack(w)
	if err != nil { // run gives the viewer's place back, once its connection has ended
		var far net.Conn
		conn, far = net.Pipe()
		far.Close()
	}
	run(conn)
}
