// SPDX-License-Identifier: Apache-2.0

// Package vnc serves a VM's screen to VNC clients. It speaks versions 3.3, 3.7 and 3.8 of the remote
// framebuffer protocol (RFC 6143), with all pixel formats, the encodings Raw and ZRLE, DesktopSize,
// and QEMU's extended key event.
//
// Each client has a viewer.Session of its own. The Session follows the VM to a new primary, so the
// client's connection outlives failovers and migrations.
//
// # Why doesn't the replica speak VNC?
//
// A VNC connection has state: a pixel format, a size and a compression dictionary. It would be lost with the primary.
// So the replica sends a simple stream that any connection can start afresh, and tandem screen keeps the client's
// state. That also keeps the parser of a network protocol out of the replica, and lets the dashboard draw the stream in
// a few lines.
package vnc

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"syscall"
	"time"

	"tandem/internal/machine/screen"
	"tandem/internal/services/viewer"
)

const (
	// maxClients bounds the open connections, including those that have not logged in yet.
	maxClients = 4 * viewer.MaxViewers
	// loginTime is how long a client may take for its handshake, which includes a person typing the password.
	loginTime = 2 * time.Minute
)

// Server is the VNC server of one VM.
type Server struct {
	Name     string      // that clients show in their title bar
	Password string      // at most MaxPassword bytes; if it is empty, every client is admitted
	Dial     viewer.Dial // to the VM's screen
	// Report, if set, is called when a client's connection ends with an error.
	Report func(client net.Addr, err error)

	guess sync.Mutex // is held while a password is checked
}

// Serve accepts clients until ctx ends, and then closes the listener and all connections.
func (s *Server) Serve(ctx context.Context, ln net.Listener) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer ln.Close()
	context.AfterFunc(ctx, func() { ln.Close() })
	places := make(chan struct{}, maxClients)
	for {
		conn, err := ln.Accept()
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return fmt.Errorf("accept a VNC client: %w", err)
		}
		select {
		case places <- struct{}{}:
		default:
			conn.Close()
			continue
		}
		wg.Go(func() {
			defer func() { <-places }()
			if err := s.serve(ctx, conn); !hungUp(err) && ctx.Err() == nil && s.Report != nil {
				s.Report(conn.RemoteAddr(), err)
			}
		})
	}
}

// hungUp reports whether a connection has ended in an ordinary way.
func hungUp(err error) bool {
	return err == nil || err == io.EOF || errors.Is(err, net.ErrClosed) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}

// serve talks to one client until it leaves.
func (s *Server) serve(ctx context.Context, conn net.Conn) error {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	c := &client{conn: conn, in: bufio.NewReader(conn), asked: make(chan struct{}, 1), wishes: wishes{format: nativeFormat}}
	_ = conn.SetDeadline(time.Now().Add(loginTime))
	if err := s.admit(ctx, c); err != nil {
		return err
	}
	var err error
	if c.session, err = viewer.Open(ctx, s.Dial); err != nil {
		return err
	}
	err = c.run(s.Name)
	if lost := c.session.Close(); lost != nil {
		return fmt.Errorf("the VM's screen is gone: %w", lost)
	}
	return err
}

// run serves a client that was admitted.
func (c *client) run(name string) error {
	select {
	case <-c.session.Updated():
	case <-c.session.Done():
		return nil
	case <-time.After(loginTime):
		return fmt.Errorf("the VM has shown no picture for %v", loginTime)
	}
	c.session.View(func(p *screen.Picture) { c.resize(p.Width, p.Height) })
	if err := c.initialize(name); err != nil {
		return err
	}
	_ = c.conn.SetDeadline(time.Time{})
	left, sent := make(chan struct{}), make(chan error, 1)
	go func() {
		sent <- c.sendUpdates(left)
		c.conn.Close()
	}()
	err := c.receive()
	close(left)
	c.conn.Close()
	if sendErr := <-sent; hungUp(err) {
		return sendErr
	}
	return err
}
