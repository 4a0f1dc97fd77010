// SPDX-License-Identifier: Apache-2.0

package server

import (
	"net"
	"net/http"
	"os"

	"tandem/internal/base/loopback"
	"tandem/internal/host/control"
)

// ListenRun offers the screen and the CD-ROM drive of this process's VM to its own user and to root.
func ListenRun(join JoinScreen, wake func()) (*Server, error) {
	ln, err := net.Listen("unix", control.RunSocket(os.Getpid()))
	if err != nil {
		return nil, err
	}
	s := &Server{ln: ownListener{ln}, wake: wake, done: make(chan struct{})}
	mux := http.NewServeMux()
	mux.Handle("GET /screen", join)
	mux.HandleFunc("POST /{command}", s.postOfRun)
	s.start(mux)
	return s, nil
}

// ownListener hangs up on other users.
type ownListener struct{ net.Listener }

// Accept implements net.Listener.
func (l ownListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if peer, err := loopback.PeerOf(conn); err == nil && (peer.Uid == 0 || int(peer.Uid) == os.Geteuid()) {
			return conn, nil
		}
		conn.Close()
	}
}
