// SPDX-License-Identifier: Apache-2.0

package netswitch

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.org/x/net/dns/dnsmessage"
	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/adapters/gonet"
)

const (
	dnsPort     = 53
	dnsTimeout  = 5 * time.Second // for one resolver, as in resolv.conf(5)
	dnsFailover = 3 * time.Second // until the next one is asked too, whose answer must still reach a guest that waits 5 s
	dnsIdle     = 10 * time.Second
	maxDNS      = 256 // questions and TCP connections at a time
	maxUDPReply = 65535
)

// serveDNS starts the name server of the gateway at an address. Names of the network it answers
// itself; other questions go to the host's resolvers as they are, and the answers
// come back as they are, so that every record type works.
func (g *gateway) serveDNS(ip netip.Addr) error {
	at := tcpip.FullAddress{NIC: nic, Addr: ip, Port: dnsPort}
	u, err := gonet.DialUDP(g.stack, &at, nil, protocolOf(ip))
	if err != nil {
		return fmt.Errorf("DNS: %w", err)
	}
	l, err := gonet.ListenTCP(g.stack, at, protocolOf(ip))
	if err != nil {
		u.Close()
		return fmt.Errorf("DNS: %w", err)
	}
	slots := make(chan struct{}, maxDNS)
	g.spawn(func() { g.serveDNSOverUDP(u, slots) })
	g.spawn(func() { g.serveDNSOverTCP(l, slots) })
	return nil
}

func (g *gateway) serveDNSOverUDP(c *gonet.UDPConn, slots chan struct{}) {
	defer context.AfterFunc(g.ctx, func() { c.Close() })()
	b := make([]byte, 65535)
	for g.ctx.Err() == nil {
		n, from, err := c.ReadFrom(b)
		if err != nil {
			sleep(g.ctx, time.Millisecond) // an ICMP error of an earlier reply
			continue
		}
		question := append([]byte(nil), b[:n]...)
		g.spawnIn(slots, func() { // without a slot, the client asks again
			if reply := g.resolve("udp", question); reply != nil {
				c.WriteTo(reply, from)
			}
		})
	}
}

func (g *gateway) serveDNSOverTCP(l *gonet.TCPListener, slots chan struct{}) {
	defer context.AfterFunc(g.ctx, func() { l.Close() })()
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		if !g.spawnIn(slots, func() { g.serveDNSConn(c) }) {
			c.Close()
		}
	}
}

// serveDNSConn answers one question after the other (RFC 7766).
func (g *gateway) serveDNSConn(c net.Conn) {
	defer c.Close()
	defer context.AfterFunc(g.ctx, func() { c.Close() })()
	for {
		c.SetDeadline(time.Now().Add(dnsIdle))
		question, err := readDNS(c)
		if err != nil {
			return
		}
		reply := g.resolve("tcp", question)
		if reply == nil {
			return
		}
		c.SetDeadline(time.Now().Add(dnsIdle))
		if writeDNS(c, reply) != nil {
			return
		}
	}
}

func readDNS(r io.Reader) ([]byte, error) {
	var n [2]byte
	if _, err := io.ReadFull(r, n[:]); err != nil {
		return nil, err
	}
	b := make([]byte, binary.BigEndian.Uint16(n[:]))
	if _, err := io.ReadFull(r, b); err != nil {
		return nil, err
	}
	return b, nil
}

func writeDNS(w io.Writer, m []byte) error {
	_, err := w.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(m))), m...))
	return err
}

// resolve answers a question; nil means that it isn't one.
func (g *gateway) resolve(network string, question []byte) []byte {
	q, ok := parseQuery(question)
	if !ok {
		return nil
	}
	d := g.directory()
	if reply, ok := d.answer(q); ok {
		return reply
	}
	if reply := g.askInTurn(network, d.resolvers(), question); reply != nil {
		return reply
	}
	return q.reply(dnsmessage.RCodeServerFailure)
}

// askInTurn returns the first answer of some resolvers. If all fail, it returns the last failure that one has replied, or nil.
func (g *gateway) askInTurn(network string, resolvers []string, question []byte) (failure []byte) {
	ctx, cancel := context.WithCancel(g.ctx)
	var asking sync.WaitGroup
	defer asking.Wait()
	defer cancel()
	replies := make(chan []byte, len(resolvers))
	for asked, heard := 0, 0; heard < len(resolvers); {
		if asked < len(resolvers) {
			resolver := resolvers[asked]
			asked++
			asking.Go(func() {
				reply, _ := askResolver(ctx, network, resolver, question) // it is nil after an error
				replies <- reply
			})
		}
		select {
		case <-time.After(dnsFailover):
		case reply := <-replies:
			heard++
			switch h, err := new(dnsmessage.Parser).Start(reply); {
			case err != nil:
			case slices.Contains(resolverFailures, h.RCode):
				failure = reply
			default:
				return reply
			}
		}
	}
	return failure
}

// resolverFailures say something about the resolver, and nothing about the name. After these, glibc asks the next one too.
var resolverFailures = []dnsmessage.RCode{dnsmessage.RCodeServerFailure, dnsmessage.RCodeNotImplemented, dnsmessage.RCodeRefused}

func (g *gateway) directory() Directory {
	if g.outlet != nil {
		return g.outlet.Directory()
	}
	return Directory{g.cfg.Names, g.cfg.Resolvers}
}

// askResolver puts a question to one resolver.
func askResolver(ctx context.Context, network, resolver string, question []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, dnsTimeout)
	defer cancel()
	var d net.Dialer
	c, err := d.DialContext(ctx, network, resolver)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	if network == "tcp" {
		if err := writeDNS(c, question); err != nil {
			return nil, err
		}
		return readDNS(c)
	}
	if _, err := c.Write(question); err != nil {
		return nil, err
	}
	b := make([]byte, maxUDPReply)
	for { // like glibc, it waits on after a reply to another query
		if n, err := c.Read(b); err != nil {
			return nil, err
		} else if n >= 2 && [2]byte(b) == [2]byte(question) {
			return b[:n], nil
		}
	}
}
