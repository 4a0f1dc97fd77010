// SPDX-License-Identifier: Apache-2.0

package nbd

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"tandem/internal/base/certs"
	"tandem/internal/services/store/wire"
)

const (
	dialTime      = 5 * time.Second
	handshakeTime = 30 * time.Second // includes waiting until older epochs are drained
	silence       = 10 * time.Second // a server that acknowledges nothing for so long is gone
	defaultPort   = "10809"
)

// target is where an export is.
type target struct {
	network, address, export string
	tls                      *tls.Config // nil for none
	old                      bool        // it hangs up at options that it does not know
}

// schemes say how to reach a server: the kind of its socket, and if TLS is used.
var schemes = map[string]struct {
	network string
	tls     bool
}{"nbd": {"tcp", false}, "nbds": {"tcp", true}, "nbd+unix": {"unix", false}, "nbds+unix": {"unix", true}}

// IsURL reports whether a disk is an export of a server, by its name.
func IsURL(s string) bool {
	scheme, _, ok := strings.Cut(s, "://")
	return ok && schemes[scheme].network != ""
}

// parameters are what stands behind the ? of a URL. There a + is a + (RFC 3986); that it
// may be a space is the rule of HTML forms.
func parameters(u *url.URL) url.Values {
	v, _ := url.ParseQuery(strings.ReplaceAll(u.RawQuery, "+", "%2B"))
	return v
}

// Opens says what a dial of a URL opens beside the connection: a folder of certificates,
// a socket of Unix; and which host it looks for. What does not apply is empty.
func Opens(s string) (certificates, socket, host string) {
	u, err := url.Parse(s)
	if err != nil {
		return "", "", ""
	}
	scheme := schemes[u.Scheme]
	if scheme.tls {
		certificates = parameters(u).Get("tls-certificates")
	}
	if scheme.network == "unix" {
		return certificates, parameters(u).Get("socket"), ""
	}
	return certificates, "", u.Hostname()
}

// WithCertificates returns a URL with another directory of certificates.
func WithCertificates(s, dir string) string {
	u, err := url.Parse(s)
	if err != nil {
		return s
	}
	all := parameters(u)
	all.Set("tls-certificates", dir)
	u.RawQuery = strings.ReplaceAll(all.Encode(), "+", "%20")
	return u.String()
}

// parseURL reads nbd://HOST[:PORT]/EXPORT and nbd+unix:///EXPORT?socket=PATH, as
// doc/uri.md of the NetworkBlockDevice project defines them. nbds and nbds+unix are
// the same with TLS, and with libnbd's parameters: tls-certificates=FOLDER, and
// tls-hostname=NAME if the server's certificate has another name than the URL.
func parseURL(s string) (t target, err error) {
	u, err := url.Parse(s)
	if err != nil {
		return t, err
	}
	t.export = strings.TrimPrefix(u.Path, "/")
	scheme := schemes[u.Scheme]
	host := u.Hostname()
	switch scheme.network {
	case "tcp":
		port := u.Port()
		if port == "" {
			port = defaultPort
		}
		t.network, t.address = "tcp", net.JoinHostPort(host, port)
		if host == "" {
			err = errors.New("the host is missing")
		}
	case "unix":
		host = "localhost"
		t.network, t.address = "unix", parameters(u).Get("socket")
		if t.address == "" {
			err = errors.New("?socket=PATH is missing")
		}
	default:
		err = fmt.Errorf("scheme %q is not nbd, nbds, nbd+unix or nbds+unix", u.Scheme)
	}
	if len(t.export) > wire.MaxName-64 || strings.ContainsRune(t.export, '@') {
		err = errors.New("the export's name is too long or contains an @; tandem adds the epoch itself")
	}
	if err == nil && scheme.tls {
		t.tls, err = certs.ClientTLS(parameters(u).Get("tls-certificates"), orElse(parameters(u).Get("tls-hostname"), host))
	}
	return t, err
}

func orElse(a, b string) string {
	if a != "" {
		return a
	}
	return b
}

// session is one connection that has entered its export.
type session struct {
	raw         net.Conn
	nc          net.Conn // raw, or TLS over it
	r           *bufio.Reader
	size        uint64
	flags       uint16
	maximum     uint64 // bytes of a request's payload
	description string
	owner       Owner
	old         bool // the server has no options beside OptExportName
	short       bool // it leaves out the zeros behind an export's description
}

func (s *session) has(flag uint16) bool { return s.flags&flag != 0 }

// connect opens a connection and enters the export under the name n.
func connect(ctx context.Context, t target, u wire.User, n wire.Name) (*session, error) {
	return reach(ctx, t, func(s *session) error {
		if s.old || t.old {
			return s.enterOld(n)
		}
		return s.enter(u, n)
	})
}

// reach opens a connection, and has the client say what it wants.
func reach(ctx context.Context, t target, say func(*session) error) (*session, error) {
	d := net.Dialer{
		Timeout:         dialTime,
		KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: silence / 2, Interval: silence / 4, Count: 2},
		Control:         limitSilence,
	}
	nc, err := d.DialContext(ctx, t.network, t.address)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { nc.Close() })
	defer stop()
	nc.SetDeadline(time.Now().Add(handshakeTime))
	s, err := negotiate(nc, t.tls)
	if err == nil {
		err = say(s)
	}
	if err != nil {
		nc.Close()
		return nil, errors.Join(ctx.Err(), err)
	}
	nc.SetDeadline(time.Time{})
	return s, nil
}

// write sends buffers; TLS makes a record of each, so these are joined.
func (s *session) write(b net.Buffers) (err error) {
	if _, secure := s.nc.(*tls.Conn); !secure {
		_, err = b.WriteTo(s.nc)
		return err
	}
	w := bufio.NewWriterSize(s.nc, 16<<10)
	if _, err = b.WriteTo(w); err == nil {
		err = w.Flush()
	}
	return err
}

// writeNow sends what the kernel takes at once, and returns the rest: all of it if there is TLS. An error is left to whoever
// reads from the connection.
func (s *session) writeNow(b net.Buffers) (rest net.Buffers) {
	c, ok := s.nc.(syscall.Conn)
	if !ok {
		return b
	}
	raw, err := c.SyscallConn()
	if err != nil {
		return b
	}
	n := 0
	if err := raw.Write(func(fd uintptr) bool {
		n, err = unix.SendmsgBuffers(int(fd), b, nil, nil, unix.MSG_DONTWAIT|unix.MSG_NOSIGNAL)
		return true
	}); err != nil {
		return b
	}
	for n > 0 && n >= len(b[0]) {
		n, b = n-len(b[0]), b[1:]
	}
	if len(b) > 0 {
		b[0] = b[0][max(n, 0):]
	}
	return b
}

// limitSilence ends a connection whose data the server's host doesn't take.
func limitSilence(network, _ string, rc syscall.RawConn) (err error) {
	if !strings.HasPrefix(network, "tcp") {
		return nil
	}
	if e := rc.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(silence.Milliseconds()))
	}); e != nil {
		return e
	}
	return err
}

// negotiate runs the client's side of the handshake up to the options.
func negotiate(nc net.Conn, secure *tls.Config) (*session, error) {
	s := &session{raw: nc, nc: nc, r: bufio.NewReaderSize(nc, 64<<10), maximum: wire.MaxPayload}
	var hello [wire.HelloSize]byte
	if _, err := io.ReadFull(s.r, hello[:]); err != nil {
		return nil, fmt.Errorf("greeting: %w", err)
	}
	be := binary.BigEndian
	if be.Uint64(hello[:]) != wire.Magic || be.Uint64(hello[8:]) != wire.OptMagic {
		return nil, errors.New("it is not an NBD server with newstyle negotiation")
	}
	flags := be.Uint16(hello[16:]) & (wire.FlagFixedNewstyle | wire.FlagNoZeroes)
	s.old, s.short = flags&wire.FlagFixedNewstyle == 0, flags&wire.FlagNoZeroes != 0
	if _, err := nc.Write(be.AppendUint32(nil, uint32(flags))); err != nil {
		return nil, err
	}
	if secure != nil && s.old {
		return nil, errors.New("this server is too old for TLS: use nbd:// on a private network, or use another server")
	}
	if secure != nil {
		if err := s.startTLS(secure); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// enter chooses an export, and begins transmission.
func (s *session) enter(u wire.User, n wire.Name) error {
	if err := s.introduce(u, n); err != nil {
		return err
	}
	err := s.ask(wire.OptGo, n.String())
	no := (*refusedError)(nil)
	if errors.As(err, &no) && no.kind == wire.RepErrUnsup {
		return s.enterOld(n)
	}
	if n.Fenced() && no != nil && no.kind == wire.RepErrUnknown {
		// Another server takes the name as it is.
		if s.ask(wire.OptInfo, n.Export) == nil {
			return ErrUnfenced
		}
	}
	switch {
	case err != nil:
		return err
	case n.Fenced() && !s.fences():
		return ErrUnfenced
	}
	return s.check()
}

// startTLS encrypts what follows.
func (s *session) startTLS(cfg *tls.Config) error {
	if _, err := s.nc.Write(wire.AppendOption(nil, wire.OptStartTLS, nil)); err != nil {
		return err
	}
	kind, data, err := s.readOptReply(wire.OptStartTLS)
	switch {
	case err != nil:
		return err
	case kind != wire.RepAck:
		return fmt.Errorf("no TLS: %w; give the server certificates, or use nbd:// without TLS", &refusedError{kind, data})
	case s.r.Buffered() > 0:
		return errors.New("negotiation: the server continued without TLS")
	}
	t := tls.Client(s.nc, cfg)
	if err := t.Handshake(); err != nil {
		return fmt.Errorf("TLS: %w", err)
	}
	s.nc, s.r = t, bufio.NewReaderSize(t, 64<<10)
	return nil
}

// ask sends OptGo or OptInfo for an export, and learns from the answer.
func (s *session) ask(option uint32, name string) error {
	b := wire.AppendOption(nil, option, wire.AppendGo(nil, name, wire.InfoBlockSize, wire.InfoDescription, wire.InfoUser))
	if _, err := s.nc.Write(b); err != nil {
		return err
	}
	for range 64 {
		kind, data, err := s.readOptReply(option)
		switch {
		case err != nil:
			return err
		case kind == wire.RepInfo:
			if err := s.learn(data); err != nil {
				return err
			}
		case kind == wire.RepAck:
			return nil
		case kind&wire.RepErr != 0:
			return refused(kind, data)
		}
	}
	return errors.New("the server sent too many replies")
}

// ErrUnfenced says that a server can't shut out an older epoch.
var ErrUnfenced = errors.New("this NBD server can't fence: a copy of the VM that lost its claim could still write here. " +
	"A protected VM needs its disks on 'tandem store'; on this server run the VM unprotected, with 'tandem run'")

// fences reports whether the server heeds the epoch in an export's name.
func (s *session) fences() bool { return strings.HasPrefix(s.description, wire.StorePrefix) }

func (s *session) readOptReply(option uint32) (kind uint32, data []byte, err error) {
	var h [wire.OptReplySize]byte
	if _, err := io.ReadFull(s.r, h[:]); err != nil {
		return 0, nil, fmt.Errorf("negotiation: %w", err)
	}
	be := binary.BigEndian
	n := be.Uint32(h[16:])
	if be.Uint64(h[:]) != wire.RepMagic || be.Uint32(h[8:]) != option || n > wire.MaxOption {
		return 0, nil, errors.New("negotiation: malformed reply")
	}
	data = make([]byte, n)
	if _, err = io.ReadFull(s.r, data); err != nil {
		return 0, nil, fmt.Errorf("negotiation: %w", err)
	}
	return be.Uint32(h[12:]), data, nil
}

// learn takes one kind of information about the export.
func (s *session) learn(data []byte) error {
	be := binary.BigEndian
	if len(data) < 2 {
		return errors.New("negotiation: malformed information")
	}
	kind, data := be.Uint16(data), data[2:]
	switch {
	case kind == wire.InfoExport && len(data) == 10:
		s.size, s.flags = be.Uint64(data), be.Uint16(data[8:])
	case kind == wire.InfoBlockSize && len(data) == 12:
		if least := be.Uint32(data); least > 512 {
			return fmt.Errorf("its minimum block size is %d bytes, but a guest needs 512-byte sectors; serve it with 'tandem store'", least)
		}
		s.maximum = min(uint64(be.Uint32(data[8:])), wire.MaxPayload) &^ 511
	case kind == wire.InfoDescription:
		s.description = string(data)
	case kind == wire.InfoUser && len(data) >= 8:
		s.owner.Epoch = be.Uint64(data)
		s.owner.User, _, _ = wire.ParseUser(data[8:])
	case kind == wire.InfoExport || kind == wire.InfoBlockSize:
		return errors.New("negotiation: malformed information")
	}
	return nil
}

func (s *session) check() error {
	switch {
	case !s.has(wire.FlagHasFlags):
		return errors.New("negotiation: the server didn't describe the export")
	case s.size == 0 || s.size%512 != 0 || s.size > 1<<62:
		return fmt.Errorf("its size of %d bytes is not a multiple of 512", s.size)
	case s.maximum == 0:
		return errors.New("the server's maximum request size is less than one sector")
	}
	return nil
}

// ErrFenced is wrapped by the error of a connection that was refused because a
// newer epoch or another VM has the disk. Trying again is of no use.
var ErrFenced = errors.New("the store has fenced this VM off the disk")

func refused(kind uint32, data []byte) error {
	text := string(data[:min(len(data), 300)])
	if kind == wire.RepErrPolicy && strings.HasPrefix(text, wire.FencedPrefix) {
		return fmt.Errorf("%w: the server says %q", ErrFenced, text)
	}
	if kind == wire.RepErrTLS {
		return fmt.Errorf("%w: give its address as nbds://… with ?tls-certificates=DIR", &refusedError{kind, data})
	}
	return &refusedError{kind, data}
}

// refusedError is an answer to an option.
type refusedError struct {
	kind uint32
	text []byte
}

func (e *refusedError) Error() string {
	what := wire.RepErrors[e.kind]
	if what == "" {
		what = fmt.Sprintf("error %#x", e.kind)
	}
	return fmt.Sprintf("the server refused: %s (%q)", what, e.text[:min(len(e.text), 300)])
}
