// SPDX-License-Identifier: Apache-2.0

package isolated

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"os"
	"time"

	"golang.org/x/crypto/ssh"

	"tandem/internal/host"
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
	ours, theirs, err := host.SocketPair()
	if err != nil {
		return nil, err
	}
	defer ours.Close()
	conn, err := net.FileConn(ours)
	if err != nil {
		return nil, errors.Join(err, theirs.Close())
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
func ServeSearch(ctx context.Context, socket *os.File, m Moments) error {
	conn, err := net.FileConn(socket)
	if err != nil {
		return err
	}
	return serveSearch(ctx, conn, m)
}

// maxSilence is how long a search keeps its memory and its space for a client that does not answer.
const maxSilence = 5 * time.Minute

func serveSearch(ctx context.Context, conn net.Conn, m Moments) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { conn.Close() })
	watchdog := time.AfterFunc(maxSilence, cancel)
	defer watchdog.Stop()
	client, channels, requests, err := greet(conn, greeting{})
	if err != nil {
		return err
	}
	go ping(ctx, client, watchdog)
	go func() {
		defer cancel()
		for q := range requests { // a reply fails only if the client has left
			var ends [2]time.Time
			if q.Type == quickRequest && json.Unmarshal(q.Payload, &ends) == nil {
				_ = q.Reply(true, []byte(m.Quick(ctx, ends[0], ends[1]).Format(time.RFC3339Nano)))
			} else if _ = q.Reply(false, nil); q.Type == endRequest {
				cancel()
			}
		}
	}()
	for c := range channels {
		serveMoment(ctx, c, m)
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
	conn net.Conn
}

// BeginSearch waits until the other side is ready.
func BeginSearch(conn net.Conn) (*Search, error) {
	s, _, err := connect(conn)
	return &Search{s, conn}, err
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
	c, requests, err := s.ssh.OpenChannel(momentChannel, []byte(t.Format(time.RFC3339Nano)))
	if err != nil {
		return nil, errBroken
	}
	go ssh.DiscardRequests(requests)
	inner, hello, err := connect(channelConn{s.conn, c})
	return &Copy{inner, hello.Address, s.conn}, err
}

// channelConn is a channel with the addresses of its connection.
type channelConn struct {
	net.Conn
	channel ssh.Channel
}

func (c channelConn) Read(b []byte) (int, error)  { return c.channel.Read(b) }
func (c channelConn) Write(b []byte) (int, error) { return c.channel.Write(b) }
func (c channelConn) Close() error                { return c.channel.Close() }
