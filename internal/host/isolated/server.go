// SPDX-License-Identifier: Apache-2.0

package isolated

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"net"
	"net/netip"
	"time"

	"golang.org/x/crypto/ssh"

	"tandem/internal/host/agent"
)

// greet begins the server's side of a connection.
func greet(client net.Conn, hello greeting) (*ssh.ServerConn, <-chan ssh.NewChannel, <-chan *ssh.Request, error) {
	key, err := ssh.NewSignerFromKey(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))) // nobody checks it
	if err = cmp.Or(err, json.NewEncoder(client).Encode(hello)); err != nil {
		return nil, nil, nil, err
	}
	cfg := &ssh.ServerConfig{NoClientAuth: true}
	cfg.AddHostKey(key)
	return ssh.NewServerConn(client, cfg)
}

// answer serves the client until it is done, or gone.
func (g *Guest) answer(ctx context.Context, client net.Conn, hello greeting) {
	_, channels, requests, err := greet(client, hello)
	if err != nil {
		return
	}
	go func() {
		for c := range channels {
			if c.ChannelType() == consoleChannel {
				go g.joinConsole(c)
			} else {
				go g.forward(ctx, c)
			}
		}
	}()
	for q := range requests { // a reply fails only if the client has left
		switch q.Type {
		case endRequest:
			return
		case checkRequest:
			go func() { _ = q.Reply(g.check(q.Payload)) }()
		case execRequest:
			go func() { _ = q.Reply(g.exec(string(q.Payload))) }()
		default:
			_ = q.Reply(q.Type == runningRequest && !g.off.Load(), nil)
		}
	}
}

func (g *Guest) exec(command string) (ok bool, answer []byte) { return replyOf(g.agent.Exec(command)) }

func (g *Guest) check(request []byte) (ok bool, answer []byte) {
	var c check
	if err := json.Unmarshal(request, &c); err != nil {
		return replyOf(nil, err)
	}
	return replyOf(g.agent.Check(c.Command, c.Input, c.Limit))
}

// replyOf answers with the agent's result, or with why there is none, or with nothing if no agent answers.
func replyOf(result any, err error) (ok bool, answer []byte) {
	switch {
	case errors.Is(err, agent.ErrAbsent):
		return false, nil
	case err != nil:
		return false, []byte(err.Error())
	}
	answer, err = json.Marshal(result)
	return err == nil, answer
}

func (g *Guest) joinConsole(c ssh.NewChannel) {
	serve, err := g.console.Join(true)
	if err != nil {
		_ = c.Reject(ssh.ResourceShortage, err.Error())
		return
	}
	if client, requests, err := c.Accept(); err == nil {
		go ssh.DiscardRequests(requests)
		serve(client)
	}
}

// dialTime is how long the guest may take to accept a connection.
const dialTime = 10 * time.Second

func (g *Guest) forward(ctx context.Context, c ssh.NewChannel) {
	var t Target
	if c.ChannelType() != portChannel || json.Unmarshal(c.ExtraData(), &t) != nil || !t.To.Addr().Is4() || t.From.Is6() || len(g.harness.cables) == 0 {
		_ = c.Reject(ssh.Prohibited, "a port needs a network card and IPv4 addresses")
		return
	}
	ctx, cancel := context.WithTimeout(ctx, dialTime)
	defer cancel()
	server, err := g.harness.neighbour.Dial(ctx, cmp.Or(t.From, nextTo(t.To.Addr())), t.To)
	if err != nil {
		_ = c.Reject(map[bool]ssh.RejectionReason{true: ssh.ConnectionFailed, false: ssh.ResourceShortage}[ctx.Err() == nil], err.Error())
		return
	}
	defer server.Close()
	if client, requests, err := c.Accept(); err == nil {
		go ssh.DiscardRequests(requests)
		join(client, server)
	}
}

// nextTo returns another host's address in the smallest subnet that has one.
func nextTo(a netip.Addr) netip.Addr {
	if a.As4()[3]%4 < 2 {
		return a.Next()
	}
	return a.Prev()
}
