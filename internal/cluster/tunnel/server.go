// SPDX-License-Identifier: Apache-2.0

package tunnel

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/big"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quic-go/quic-go"

	"tandem/internal/base/async"
)

const (
	protocol    = "tandem-tunnel/1"
	unwanted    = "the server's record has changed, or the tunnel ends"
	redialPause = 200 * time.Millisecond
	// configTime is how long a Config counts as current. A process that gets no first one in that time ends.
	configTime = 5 * time.Second
	// maxRefused links take at least configTime.
	maxRefused = int(configTime / redialPause)
	askTime    = 2 * time.Second
)

// Server is the work of the tunnel process.
type Server struct {
	Device  io.ReadWriteCloser
	Socket  net.PacketConn
	Control net.Listener // each connection brings a Config or null, and gets the names of the servers that are connected

	transport *quic.Transport
	table     atomic.Pointer[Table]
	working   sync.WaitGroup
	stop      context.CancelCauseFunc

	mu      sync.Mutex
	seed    []byte
	peers   map[Peer]context.CancelFunc // which ends the dialing and the links
	links   map[string][]*link          // by server; the last is the newest, and sends
	expires *time.Timer
	refused int // links that were refused since the last Config
}

// Run returns when ctx ends or something fails, as the Device does when it is deleted. It closes the device and the sockets.
func (s *Server) Run(ctx context.Context) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	s.stop = stop
	s.transport, s.peers, s.links = &quic.Transport{Conn: s.Socket}, map[Peer]context.CancelFunc{}, map[string][]*link{}
	s.table.Store(new(Table))
	s.expires = time.AfterFunc(configTime, func() {
		table := *s.table.Load()
		if table.outdated = true; table.single == nil {
			stop(errors.New("no daemon has configured this process"))
		}
		s.table.Store(&table)
	})
	listener, err := s.transport.Listen(s.tlsConfig(), settings)
	if err != nil {
		return err
	}
	s.working.Go(func() { stop(s.accept(ctx, listener)) })
	s.working.Go(func() { stop(s.obey(ctx)) })
	s.working.Go(func() { stop(s.passOn()) })
	<-ctx.Done()
	s.expires.Stop()
	s.Device.Close()
	s.Control.Close()
	s.working.Wait()
	return errors.Join(context.Cause(ctx), s.transport.Close(), s.Socket.Close())
}

func (s *Server) passOn() error {
	for frame := make([]byte, MaxFrame); ; {
		n, err := s.Device.Read(frame)
		if err != nil {
			return fmt.Errorf("read from %s: %w", Device.Name, err)
		}
		s.table.Load().Dispatch(frame[:n], s, s.Device)
	}
}

// Send implements Links.
func (s *Server) Send(frame []byte, chosen func(server string) bool) (found bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for server, links := range s.links {
		if chosen(server) {
			found = true
			links[len(links)-1].send(frame)
		}
	}
	return found
}

// obey answers the daemon.
func (s *Server) obey(ctx context.Context) error {
	for {
		conn, err := s.Control.Accept()
		if err != nil {
			return err
		}
		var cfg *Config
		if conn.SetDeadline(time.Now().Add(askTime)) == nil && json.NewDecoder(conn).Decode(&cfg) == nil {
			_ = json.NewEncoder(conn).Encode(s.configure(ctx, cfg)) // the daemon asks again
		}
		conn.Close()
	}
}

// configure returns the servers that are connected.
func (s *Server) configure(ctx context.Context, cfg *Config) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if cfg != nil {
		s.expires.Reset(configTime)
		s.table.Store(NewTable(cfg.Self, cfg.Guests))
		s.seed, s.refused = cfg.Key, 0
		s.keepPeers(ctx, cfg.Peers)
	}
	return slices.Sorted(maps.Keys(s.links))
}

// keepPeers needs s.mu.
func (s *Server) keepPeers(ctx context.Context, peers []Peer) {
	for peer, stop := range s.peers {
		if !slices.Contains(peers, peer) {
			stop()
			delete(s.peers, peer)
		}
	}
	for _, peer := range peers {
		if s.peers[peer] == nil {
			ctx, stop := context.WithCancel(ctx)
			s.peers[peer] = stop
			s.working.Go(func() { s.keepLink(ctx, peer) })
		}
	}
}

// keepLink dials a server whenever it has no link, and ends its links in the end. Both servers dial, so one that has just started
// does not wait until the other misses it.
func (s *Server) keepLink(ctx context.Context, peer Peer) {
	for ok := true; ok; ok = async.Sleep(ctx, redialPause) {
		if len(s.linksTo(peer)) > 0 || !peer.Address.IsValid() {
			continue
		}
		if conn, err := s.transport.Dial(ctx, net.UDPAddrFromAddrPort(peer.Address), s.tlsConfig(), settings); err == nil { // the daemon reports a missing link
			s.add(ctx, conn)
		}
	}
	for _, l := range s.linksTo(peer) {
		l.end(unwanted)
	}
}

func (s *Server) linksTo(peer Peer) []*link {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(s.links[peer.Name]), func(l *link) bool { return l.peer != peer })
}

func (s *Server) accept(ctx context.Context, listener *quic.Listener) error {
	for {
		conn, err := listener.Accept(ctx)
		if err != nil {
			return err
		}
		s.add(ctx, conn)
	}
}

// add makes a connection the newest link to its server. The one before stays, because the servers may have dialed each other at
// once, and then disagree about which is newer.
func (s *Server) add(ctx context.Context, conn *quic.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	peer, err := s.holder(conn.ConnectionState().TLS)
	l := newLink(conn, peer)
	if err != nil || ctx.Err() != nil {
		s.working.Go(func() { l.end(unwanted) })
		return
	}
	if before := s.links[peer.Name]; len(before) > 1 {
		old := before[len(before)-2]
		s.working.Go(func() { old.end("there are newer links") })
	}
	s.links[peer.Name] = append(s.links[peer.Name], l)
	s.working.Go(func() {
		l.run(func(frame []byte) { s.table.Load().Deliver(frame, s.Device) })
		s.remove(l)
	})
}

// errRemoved ends the process of a server that was removed while its daemon was stopped. Its Device goes too, and with that the
// routes by which the server would attract packets that it can't deliver.
var errRemoved = errors.New("the other servers no longer know this one")

// remove forgets a link that has ended.
func (s *Server) remove(l *link) {
	s.mu.Lock()
	defer s.mu.Unlock()
	server := l.peer.Name
	if s.links[server] = slices.DeleteFunc(s.links[server], func(other *link) bool { return other == l }); len(s.links[server]) == 0 {
		delete(s.links, server)
	}
	if alert, ok := errors.AsType[*quic.TransportError](context.Cause(l.Context())); ok && alert.Remote && alert.ErrorCode.IsCryptoError() {
		if s.refused++; s.refused >= maxRefused && len(s.links) == 0 {
			s.stop(errRemoved)
		}
	}
}

// holder returns the server whose key the other end has proved to have. It needs s.mu.
func (s *Server) holder(state tls.ConnectionState) (Peer, error) {
	var key ed25519.PublicKey
	if len(state.PeerCertificates) > 0 {
		key, _ = state.PeerCertificates[0].PublicKey.(ed25519.PublicKey)
	}
	for peer := range s.peers {
		if key != nil && peer.Key == hex.EncodeToString(key) {
			return peer, nil
		}
	}
	return Peer{}, errors.New("only the cluster's servers may use the tunnel")
}

// tlsConfig serves both ends. A certificate only carries its key.
func (s *Server) tlsConfig() *tls.Config {
	own := func() (*tls.Certificate, error) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if len(s.seed) != ed25519.SeedSize {
			return nil, errors.New("the tunnel has no key yet")
		}
		key, template := ed25519.NewKeyFromSeed(s.seed), &x509.Certificate{SerialNumber: big.NewInt(1)}
		der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
		return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, err
	}
	return &tls.Config{MinVersion: tls.VersionTLS13, NextProtos: []string{protocol}, SessionTicketsDisabled: true, ClientAuth: tls.RequireAnyClientCert,
		InsecureSkipVerify:   true, //nolint:gosec // VerifyConnection checks the key
		GetCertificate:       func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return own() },
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return own() },
		VerifyConnection: func(state tls.ConnectionState) error {
			s.mu.Lock()
			defer s.mu.Unlock()
			_, err := s.holder(state)
			return err
		}}
}
