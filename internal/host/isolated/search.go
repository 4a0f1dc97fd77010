// SPDX-License-Identifier: Apache-2.0

package isolated

import (
	"context"
	"encoding/json"
	"net"
	"os"
	"time"

	"golang.org/x/crypto/ssh"

	"tandem/internal/host/control"
)

// Moments is the side of a search that has the archive.
type Moments interface {
	// Copy has Guest.Serve run a moment on a socket.
	Copy(ctx context.Context, t time.Time, socket *os.File) error
	// Quick returns a moment in the middle of a stretch that needs hardly any replay, or zero.
	Quick(ctx context.Context, from, until time.Time) time.Time
}

// Offer runs work, which serves a socket, and returns the other end of that. Its client is told an error of work.
func Offer(work func(socket *os.File) error) (net.Conn, error) {
	conn, theirs, err := socketPair()
	if err != nil {
		return nil, err
	}
	go func() {
		defer theirs.Close()
		if err := work(theirs); err != nil {
			_ = json.NewEncoder(theirs).Encode(greeting{Error: err.Error()}) // it may have left
		}
	}()
	return conn, nil
}

// ServeSearch runs one copy at a time until the client is done, or gone.
func ServeSearch(ctx context.Context, socket *os.File, m Moments, warnings []string) error {
	return service{warnings, m.Quick, func(ctx context.Context, c ssh.NewChannel) { serveMoment(ctx, c, m) }}.serveFile(ctx, socket)
}

// ServeMembers joins a client with copies that run together, by the names of their VMs, until it is done, or gone.
func ServeMembers(ctx context.Context, socket *os.File, copies map[string]net.Conn, warnings []string) error {
	return service{warnings: warnings, channel: func(_ context.Context, c ssh.NewChannel) {
		name := string(c.ExtraData())
		guest := copies[name]
		if c.ChannelType() != memberChannel || guest == nil {
			_ = c.Reject(ssh.Prohibited, "a channel needs the type member, and the name of a VM that has no channel yet")
			return
		}
		if client, requests, err := c.Accept(); err == nil {
			delete(copies, name)
			go ssh.DiscardRequests(requests)
			go control.Splice(client, guest)
		}
	}}.serveFile(ctx, socket)
}

// service is the server's side of a search.
type service struct {
	warnings []string
	quick    func(ctx context.Context, from, until time.Time) time.Time // may be nil
	channel  func(context.Context, ssh.NewChannel)
}

func (s service) serveFile(ctx context.Context, socket *os.File) error {
	conn, err := net.FileConn(socket)
	if err != nil {
		return err
	}
	return s.serve(ctx, conn)
}

// maxSilence is how long a search keeps its memory and its space for a client that does not answer.
const maxSilence = 5 * time.Minute

func (s service) serve(ctx context.Context, conn net.Conn) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { conn.Close() })
	watchdog := time.AfterFunc(maxSilence, cancel)
	defer watchdog.Stop()
	client, channels, requests, err := greet(conn, greeting{Warnings: s.warnings})
	if err != nil {
		return err
	}
	go ping(ctx, client, watchdog)
	go func() {
		defer cancel()
		for q := range requests { // a reply fails only if the client has left
			var ends [2]time.Time
			if q.Type == quickRequest && s.quick != nil && json.Unmarshal(q.Payload, &ends) == nil {
				_ = q.Reply(true, []byte(s.quick(ctx, ends[0], ends[1]).Format(time.RFC3339Nano)))
			} else if _ = q.Reply(false, nil); q.Type == endRequest {
				cancel()
			}
		}
	}()
	for c := range channels {
		s.channel(ctx, c)
	}
	return nil
}

func ping(ctx context.Context, client ssh.Conn, watchdog *time.Timer) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(maxSilence / 10):
		}
		if _, _, err := client.SendRequest(pingRequest, true, nil); err == nil {
			watchdog.Reset(maxSilence)
		}
	}
}

func serveMoment(ctx context.Context, c ssh.NewChannel, m Moments) {
	var t time.Time
	if c.ChannelType() != momentChannel || t.UnmarshalText(c.ExtraData()) != nil {
		_ = c.Reject(ssh.Prohibited, "a channel needs the type moment, and a time")
		return
	}
	client, requests, err := c.Accept()
	if err != nil {
		return
	}
	defer client.Close()
	go ssh.DiscardRequests(requests)
	ended := make(chan struct{})
	if guest, err := Offer(func(socket *os.File) error { defer close(ended); return m.Copy(ctx, t, socket) }); err == nil {
		control.Splice(client, guest)
		<-ended
	}
}

// Search is the client's side.
type Search struct {
	session
	Warnings []string
	conn     net.Conn
}

// BeginSearch waits until the other side is ready.
func BeginSearch(conn net.Conn) (*Search, error) {
	s, hello, err := connect(conn)
	return &Search{s, hello.Warnings, conn}, err
}

// Quick is that of Moments.
func (s *Search) Quick(from, until time.Time) (t time.Time) {
	ends, _ := json.Marshal([2]time.Time{from, until})
	if _, answer, _ := s.ssh.SendRequest(quickRequest, true, ends); t.UnmarshalText(answer) != nil { // Copy reports a broken connection
		return time.Time{}
	}
	return t
}

// Copy waits until the guest of a moment runs. The copy before it must have ended.
func (s *Search) Copy(t time.Time) (*Copy, error) {
	return s.open(momentChannel, t.Format(time.RFC3339Nano))
}

// Member returns one of the copies that run together.
func (s *Search) Member(vm string) (*Copy, error) { return s.open(memberChannel, vm) }

func (s *Search) open(kind, data string) (*Copy, error) {
	c, requests, err := s.ssh.OpenChannel(kind, []byte(data))
	if err != nil {
		return nil, errBroken
	}
	go ssh.DiscardRequests(requests)
	return Connect(channelConn{s.conn, c})
}

// channelConn is a channel with the addresses of its connection.
type channelConn struct {
	net.Conn
	channel ssh.Channel
}

func (c channelConn) Read(b []byte) (int, error)  { return c.channel.Read(b) }
func (c channelConn) Write(b []byte) (int, error) { return c.channel.Write(b) }
func (c channelConn) Close() error                { return c.channel.Close() }
