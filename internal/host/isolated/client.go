// SPDX-License-Identifier: Apache-2.0

package isolated

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"

	"golang.org/x/crypto/ssh"

	"tandem/client"
	"tandem/internal/base/loopback"
	"tandem/internal/host/agent"
	"tandem/internal/host/control"
)

// Copy is the client's side. To interrupt its methods, close the connection.
type Copy struct {
	session
	Address netip.Addr // of the guest, if that is known

	conn net.Conn // of the search
}

type session struct{ ssh *ssh.Client }

var errBroken = errors.New("the copy of the VM has ended early: check the archive with tandem archive verify, and try again")

func connect(conn net.Conn) (s session, hello greeting, err error) {
	in := bufio.NewReaderSize(conn, 16<<10)
	if line, err := in.ReadSlice('\n'); err != nil || json.Unmarshal(line, &hello) != nil {
		return s, hello, errBroken
	}
	if hello.Error != "" {
		return s, hello, errors.New(hello.Error)
	}
	c, channels, requests, err := ssh.NewClientConn(client.Upgraded(conn, in), "", &ssh.ClientConfig{HostKeyCallback: ssh.InsecureIgnoreHostKey()})
	if err != nil {
		return s, hello, errBroken
	}
	return session{ssh.NewClient(c, channels, requests)}, hello, nil
}

// End ends the other side, and waits a while until its files are gone.
func (c session) End() {
	defer time.AfterFunc(30*time.Second, func() { _ = c.ssh.Close() }).Stop()
	_, _, _ = c.ssh.SendRequest(endRequest, false, nil) // it may have ended already
	_ = c.ssh.Wait()
}

// Running reports whether the guest is on.
func (c *Copy) Running() (bool, error) {
	on, _, err := c.ssh.SendRequest(runningRequest, true, nil)
	if err != nil {
		return false, errBroken
	}
	return on, nil
}

// Exec is agent.Client.Exec.
func (c *Copy) Exec(command string) (exit agent.Exit, err error) {
	err = c.askAgent(execRequest, []byte(command), &exit)
	return exit, err
}

// Check is agent.Client.Check.
func (c *Copy) Check(command, input string, limit time.Duration) (end agent.Ending, err error) {
	request, _ := json.Marshal(check{command, input, limit}) // it has nothing that could fail
	err = c.askAgent(checkRequest, request, &end)
	return end, err
}

func (c *Copy) askAgent(kind string, request []byte, result any) error {
	switch ok, answer, err := c.ssh.SendRequest(kind, true, request); {
	case err != nil:
		return errBroken
	case ok:
		return json.Unmarshal(answer, result)
	case len(answer) == 0:
		return agent.ErrAbsent
	default:
		return fmt.Errorf("%.300q: the guest agent must allow guest-exec; otherwise use --port", answer)
	}
}

// Connect waits until the copy at the other end of a connection runs.
func Connect(conn net.Conn) (*Copy, error) {
	s, hello, err := connect(conn)
	return &Copy{s, hello.Address, conn}, err
}

// DialConn is Dial for a caller that needs deadlines.
func (c *Copy) DialConn(t Target) (net.Conn, error) {
	server, err := c.Dial(t)
	if err != nil {
		return nil, err
	}
	ours, theirs := net.Pipe()
	go control.Splice(theirs, server)
	return guestConn{ours, t.To}, nil
}

type guestConn struct {
	net.Conn
	to netip.AddrPort
}

func (c guestConn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.to) }

// Dial connects to the guest. The error says whether that has refused, or not answered.
func (c *Copy) Dial(t Target) (ssh.Channel, error) {
	data, _ := json.Marshal(t) // it has nothing that could fail
	server, requests, err := c.ssh.OpenChannel(portChannel, data)
	if refusal, ok := errors.AsType[*ssh.OpenChannelError](err); ok && refusal.Reason == ssh.ConnectionFailed {
		return nil, syscall.ECONNREFUSED
	} else if ok && refusal.Reason == ssh.ResourceShortage {
		return nil, os.ErrDeadlineExceeded
	} else if err == nil {
		go ssh.DiscardRequests(requests)
	}
	return server, err
}

// Console connects to the guest's console.
func (c *Copy) Console() (net.Conn, error) {
	console, requests, err := c.ssh.OpenChannel(consoleChannel, nil)
	if err != nil {
		return nil, fmt.Errorf("open the console of the copy: %w", err)
	}
	go ssh.DiscardRequests(requests)
	return channelConn{c.conn, console}, nil
}

// Forward joins the connections of a listener with the guest, until the listener is closed. It admits only this user and root.
func (c *Copy) Forward(l *net.TCPListener, t Target) {
	for private := loopback.Private(l, os.Stderr, nil); ; {
		accepted, _ := private.Accept()
		conn, open := accepted.(*net.TCPConn)
		if !open {
			return
		}
		go func() {
			defer conn.Close()
			if server, err := c.Dial(t); err == nil {
				join(conn, server)
			}
		}()
	}
}
