// SPDX-License-Identifier: Apache-2.0

// Package link is the logging channel between the replicas of a VM in the real
// world: TCP with TLS 1.3, both sides authenticated, and UDP for heartbeats.
//
//	dialer (backup)                                listener (primary), port P
//	TCP  ─────────────── TLS handshake ───────────────► P
//	     release numbers ⇄
//	     greeting: who I am, my UDP port U  ──────────►
//	     ◄────────────── verdict: come in, or why not
//	     packets: length (4 bytes, big-endian), bytes ⇄
//	UDP  U ◄──────────── heartbeats ──────────────────► P
//
// Who may be a peer: whoever holds a certificate of the VM's CA, and a key for it.
// Each VM has a CA of its own, which issues certificates for its replicas only, so
// the names in them decide nothing: a replica made again on another host needs no
// new name. The ALPN protocol keeps a certificate that is used elsewhere too from
// being led here.
//
// A Link has one peer at a time; several.go has the further links of a primary. A second peer is told to come again, unless
// it is the same process: then it knows better than we that its old connection is
// dead. A dead peer shows at once: the kernel of its host ends the connection, and
// answers a heartbeat with ICMP "port unreachable". That reaches connected UDP
// sockets only, so each side has one per peer. Beside it each side keeps its port
// bound as long as it lives: a port must not look dead between two connections.
//
// A backup may go live and then needs a backup itself. So it has an address of its
// own (Config.Address) from the start, where it tells who dials to come again, until
// Welcome: from then on it is the listener. A new backup always dials, and may do so
// at any time: it waits for its turn there.
package link

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"tandem/internal/core/world"
	"tandem/internal/host/offload"
)

// Config says who we are and who may be the peer.
type Config struct {
	Certificate tls.Certificate // with its key
	Peers       *x509.CertPool  // the VM's CA
	Log         *slog.Logger    // diagnostics; nil for none
	Address     string          // of a dialer, HOST:PORT: where it listens after Welcome; empty for nowhere
	Offload     *offload.Thread // sends and receives while it is active; nil for none
	Work        Work            // of the caller's loop, so that heartbeats go on during a long turn; nil for none
	Timeout     *atomic.Int64   // the time.Duration after which a silent peer is lost, which may change; nil for the default

	// What a dialer says about itself: see world.Peer.
	Name                        string
	Additional, Passive, Reuses bool
}

// scaled shortens an interval that suits the default timeout, if the timeout is shorter.
func (c *Config) scaled(d time.Duration) time.Duration {
	const usual = 300 * time.Millisecond
	if c.Timeout == nil {
		return d
	}
	return d * min(time.Duration(c.Timeout.Load()), usual) / usual
}

const (
	lingerTime       = 500 * time.Millisecond // for the last words of a connection
	diagnosticsEvery = time.Second            // of what strangers cause
)

// Loop is where the caller of a link waits between two calls of Recv.
type Loop interface {
	// Wake ends a wait, or the next one. It never blocks, and is called from any goroutine.
	Wake()
	// Watch ends each wait in which the descriptor can be read, until Unwatch. These and
	// News are called by the caller's own goroutine only.
	Watch(fd int)
	Unwatch(fd int)
	// News reports whether anything has come to a watched descriptor since it said so last,
	// if that is known without a system call.
	News(fd int) (news, known bool)
}

// Link is a world.Channel. Its methods belong to one goroutine. That one reads from the
// sockets itself, when it has nothing else to do or now and then: to be told by another
// thread would delay each acknowledgement, and take a processor from a guest.
type Link struct {
	cfg    Config
	papers atomic.Pointer[papers]
	id     identity
	loop   Loop
	ctx    context.Context
	stop   context.CancelFunc
	wg     *sync.WaitGroup

	trunk  *Link       // of a branch: the listener that it belongs to. Its id is then the peer's
	shown  atomic.Bool // the branch has been announced
	target atomic.Pointer[target]

	listener *net.TCPListener // nil on the side of a dialer without an address
	welcomes atomic.Bool      // peers are let in, and nobody is dialed
	port     *net.UDPConn     // keeps our UDP port; nothing is read from it
	redial   chan struct{}    // nil on the listener's side
	born     time.Time

	// What Recv has shown to the caller. Packets are meant for that connection,
	// though there may be a newer one already.
	current   *conn
	withdraw  func() // removes its task from the offload thread
	key       [32]byte
	beat      *beat
	more      bool // it may have another packet without news
	offloaded bool // the offload thread reads it
	times          // from born

	hasNews atomic.Bool // news may not be empty

	mu         sync.Mutex
	news       []news
	live       *conn   // admitted, and not ended
	beats      []*beat // open; the last one is of the connection admitted last
	handshakes []*net.TCPConn
	diagnosed  time.Time
	branches   []*Link
}

// times of the caller's.
type times struct {
	looked     time.Duration // at the connection
	felt       time.Duration // for heartbeats
	datagrams  int           // since then
	heard      time.Duration // anything of the peer
	livenessAt time.Duration // when its kernel was last asked
}

// news is what Recv has to be told: a new connection, an error that forbids one, or a further link.
type news struct {
	conn   *conn
	err    error
	branch *Link
}

var _ world.Channel = (*Link)(nil)

// Listen waits for a peer at a TCP address, HOST:PORT, and takes heartbeats at the
// UDP port of the same number; port 0 picks one (Addr).
func Listen(addr string, cfg Config, loop Loop) (*Link, error) {
	l, err := newLink(cfg, loop)
	if err != nil {
		return nil, err
	}
	if err := l.bind(addr); err != nil {
		return nil, fmt.Errorf("listen for the peer at %s: %w", addr, err)
	}
	l.welcomes.Store(true)
	l.wg.Go(l.accept)
	return l, nil
}

// Dial connects to the peer at HOST:PORT, and tries again until it succeeds or the
// link is closed. After that it dials only when Redial is called.
func Dial(addr string, cfg Config, loop Loop) (*Link, error) {
	l, err := newLink(cfg, loop)
	if err != nil {
		return nil, err
	}
	if _, _, err := net.SplitHostPort(addr); err != nil {
		return nil, fmt.Errorf("the peer's address must be HOST:PORT: %w", err)
	}
	switch {
	case cfg.Address != "":
		if err := l.bind(cfg.Address); err != nil {
			return nil, fmt.Errorf("open this copy's own address %s: %w", cfg.Address, err)
		}
		l.wg.Go(l.accept)
	default:
		if l.port, err = bindUDP(":0"); err != nil {
			return nil, fmt.Errorf("open a UDP port for heartbeats: %w", err)
		}
	}
	l.redial = make(chan struct{}, 1)
	l.aim(addr, false)
	l.wg.Go(l.dialer)
	return l, nil
}

// papers are what a connection begins with.
type papers struct {
	own   tls.Certificate
	peers *x509.CertPool
}

// Identify replaces our certificate and the CA of peers. A connection that is there stays.
func (l *Link) Identify(own tls.Certificate, peers *x509.CertPool) {
	l.papers.Store(&papers{own, peers})
}

func newLink(cfg Config, loop Loop) (*Link, error) {
	if len(cfg.Certificate.Certificate) == 0 || cfg.Certificate.PrivateKey == nil {
		return nil, errors.New("the channel needs a certificate with its key")
	}
	if cfg.Peers == nil {
		return nil, errors.New("the channel needs the certificate of the VM's CA")
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	l := &Link{cfg: cfg, loop: loop, born: time.Now(), wg: new(sync.WaitGroup)}
	l.Identify(cfg.Certificate, cfg.Peers)
	rand.Read(l.id[:])
	l.ctx, l.stop = context.WithCancel(context.Background())
	return l, nil
}

// Addr is the address of a listener, or of a dialer that has one; nil for others.
func (l *Link) Addr() net.Addr {
	if l.listener == nil {
		return nil
	}
	return l.listener.Addr()
}

// Send queues a packet of at most world.MaxPacket bytes.
func (l *Link) Send(b []byte) {
	if l.current != nil {
		l.current.out.send(b)
	}
}

// Flush lets go what was queued. It doesn't wait.
func (l *Link) Flush() {
	l.followOffload()
	switch {
	case l.current == nil:
	case !l.offloaded:
		l.current.out.flush()
	default:
		l.current.out.handOver()
	}
}

// Backlog is the number of bytes queued and not yet taken by the kernel.
func (l *Link) Backlog() int {
	if l.current == nil {
		return 0
	}
	return l.current.out.backlog()
}

// How often Recv looks for heartbeats, and how many it takes at a time. Those wake nobody
// while there is a connection.
const (
	feelEvery    = 20 * time.Millisecond
	maxDatagrams = 64
)

// Recv returns the next event. Packets, and the end, of a connection that was hung
// up are not returned. An end always has its reason in Err.
func (l *Link) Recv() (ev world.ChannelEvent, ok bool) {
	now := time.Since(l.born)
	l.followOffload()
	if c := l.current; c != nil && (l.offloaded || l.more || c.ahead.queue.Len() > 0 || l.due(now)) {
		l.looked = now
		b, err := c.receive(!l.offloaded)
		l.more = err == nil
		switch {
		case err == nil:
			l.heard = now
			return world.ChannelEvent{Kind: world.Packet, Data: b}, true
		case !errors.Is(err, syscall.EAGAIN):
			l.drop()
			c.over.Store(true) // the caller may redial as soon as it knows
			l.wg.Go(c.end)
			return world.ChannelEvent{Kind: world.Disconnected, Err: c.explainEnd(err)}, true
		}
		if c.hostIsAlive(now) {
			return world.ChannelEvent{Kind: world.HostAlive}, true
		}
	}
	if ev, ok = l.feel(now); ok {
		return ev, true
	}
	return l.learn()
}

// anyhow is how long Recv goes without a look though there is no news.
const anyhow = 200 * time.Millisecond

// due reports whether to look at the connection. Where news is known the connection may
// still have to end by itself, which next sees to.
func (l *Link) due(now time.Duration) bool {
	news, known := l.loop.News(l.current.socket.fd)
	return news || !known || now-l.looked >= anyhow || l.current.until.Load() != 0
}

// feel looks for heartbeats.
func (l *Link) feel(now time.Duration) (ev world.ChannelEvent, ok bool) {
	if now-l.felt >= l.cfg.scaled(feelEvery) || l.current == nil && l.datagrams < 0 {
		l.felt, l.datagrams = now, 0
	}
	if l.beat == nil || l.datagrams < 0 || l.datagrams == maxDatagrams {
		return ev, false
	}
	b, err := l.beat.next()
	switch err {
	case nil:
		l.datagrams++
		l.heard = now
		return world.ChannelEvent{Kind: world.Datagram, Data: b}, true
	case unix.ECONNREFUSED:
		l.datagrams++
		return world.ChannelEvent{Kind: world.Unreachable}, true
	}
	l.datagrams = -1 // all of them
	return ev, false
}

// learn returns what other goroutines announced.
func (l *Link) learn() (ev world.ChannelEvent, ok bool) {
	if !l.hasNews.Load() {
		return ev, false
	}
	l.mu.Lock()
	if len(l.news) == 0 {
		l.hasNews.Store(false)
		l.mu.Unlock()
		return ev, false
	}
	n := l.news[0]
	l.news = l.news[1:]
	l.mu.Unlock()
	if n.err != nil {
		return world.ChannelEvent{Kind: world.Refused, Err: n.err}, true
	}
	if n.branch != nil {
		return world.ChannelEvent{Kind: world.Joined, Channel: n.branch}, true
	}
	l.show(n.conn)
	return world.ChannelEvent{Kind: world.Connected, Peer: n.conn.who}, true
}

// show makes c the connection that the caller means. Its heartbeats go on after
// its end.
func (l *Link) show(c *conn) {
	if l.beat != nil {
		l.loop.Unwatch(l.beat.fd)
		if l.beat != c.beat {
			l.beat.close()
		}
	}
	l.current, l.key, l.beat = c, c.key, c.beat
	l.heard, l.more, l.offloaded = time.Since(l.born), true, false
	l.loop.Watch(c.socket.fd)
	l.withdraw = l.cfg.Offload.Add(c.exchange)
}

// drop takes the connection from the caller. Now a heartbeat is news.
func (l *Link) drop() {
	l.withdraw()
	l.current.out.sendHandedOver()
	l.loop.Unwatch(l.current.socket.fd)
	l.loop.Watch(l.beat.fd)
	l.current = nil
}

// announce leaves news for Recv, false if the link is closed.
func (l *Link) announce(n news) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ctx.Err() != nil {
		return false
	}
	l.news = append(l.news, n)
	l.hasNews.Store(true)
	l.loop.Wake()
	return true
}

// Beat sends a datagram to the peer of the last connection, if the kernel takes
// it at once.
func (l *Link) Beat(b []byte) {
	if l.beat == nil {
		return
	}
	if l.beat.send(b); l.cfg.Work != nil {
		l.beat.keepUp(b, l.key)
	}
}

// Key is derived from the TLS session of the last connection (RFC 8446 §7.5).
func (l *Link) Key() [32]byte { return l.key }

// Redial makes the dialer's side dial, if there is no connection; it tries until
// it succeeds.
func (l *Link) Redial() {
	if l.welcomes.Load() {
		return
	}
	select {
	case l.redial <- struct{}{}:
	default: // asked already
	}
}

// Welcome makes this side the listener: whoever dials is let in from now on, and
// nobody is dialed any more.
func (l *Link) Welcome() bool {
	if l.listener == nil {
		return false
	}
	l.welcomes.Store(true)
	return true
}

// Hangup ends the connection without waiting. What is queued still leaves if the
// peer takes it within half a second.
func (l *Link) Hangup() {
	c := l.current
	if c == nil {
		return
	}
	c.out.flush()
	l.drop()
	l.leave(c)
	l.wg.Go(c.hangup)
}

// leave makes room for another connection.
func (l *Link) leave(c *conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.live == c {
		l.live = nil
	}
}

// Close hangs up, gives up the ports and waits for all that it has started: about
// as long as a Hangup may take.
func (l *Link) Close() error {
	l.Hangup()
	l.stop()
	if l.listener != nil {
		l.listener.Close()
	}
	l.mu.Lock()
	branches := slices.Clone(l.branches)
	for _, h := range l.handshakes {
		h.Close()
	}
	l.mu.Unlock()
	for _, b := range branches {
		b.Release()
	}
	l.discard()
	l.wg.Wait()
	return l.port.Close()
}

// discard ends the connections that the caller of a stopped link has not seen, and its heartbeats.
func (l *Link) discard() {
	l.mu.Lock()
	unseen, beats := l.news, slices.Clone(l.beats)
	l.news = nil
	l.mu.Unlock()
	for _, n := range unseen {
		if n.conn != nil {
			l.wg.Go(n.conn.hangup)
		}
	}
	l.closeBeats(beats)
}

func (l *Link) closeBeats(beats []*beat) {
	if l.beat != nil {
		l.loop.Unwatch(l.beat.fd)
		l.beat = nil
	}
	for _, b := range beats {
		b.close()
	}
}

// diagnose tells the operator what a peer, or a stranger, did. Strangers must not
// fill the diagnostics.
func (l *Link) diagnose(message string, args ...any) {
	l.mu.Lock()
	now := time.Now()
	quiet := now.Sub(l.diagnosed) < diagnosticsEvery
	if !quiet {
		l.diagnosed = now
	}
	l.mu.Unlock()
	if !quiet {
		l.cfg.Log.Warn(message, args...)
	}
}
