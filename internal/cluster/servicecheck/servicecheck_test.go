// SPDX-License-Identifier: Apache-2.0

package servicecheck

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/dns/dnsmessage"

	"tandem/internal/cluster/vmspec"
)

// verdict makes a check against a server, and returns its error as text.
func verdict(t *testing.T, text string, server net.Addr) string {
	t.Helper()
	c, err := vmspec.ParseCheck(text)
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(text, "timeout=") {
		c.Timeout = time.Minute
	}
	err = Run(t.Context(), c, func(ctx context.Context, network string) (net.Conn, error) {
		if network != server.Network() {
			return nil, ErrNoUDP
		}
		return (&net.Dialer{}).DialContext(ctx, network, server.String())
	})
	if err == nil {
		return "passes"
	}
	return err.Error()
}

func serveTCP(t *testing.T, serve func(net.Conn)) net.Addr {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			go func() { defer conn.Close(); serve(conn) }()
		}
	}()
	return l.Addr()
}

// A service passes only with the expected answer. One that hangs, floods or answers wrongly fails, and is never quoted.
func TestTCP(t *testing.T) {
	echo := serveTCP(t, func(c net.Conn) { _, _ = io.CopyN(c, c, 6) })
	hung := serveTCP(t, func(c net.Conn) { _, _ = io.Copy(io.Discard, c) })
	flood := serveTCP(t, func(c net.Conn) { _, _ = io.Copy(c, rand.Reader) })
	for _, c := range []struct {
		check  string
		server net.Addr
		want   string
	}{
		{`tcp:1,send=PING\r\n,expect=ING\r`, echo, "passes"},
		{`tcp:1,send=secret,expect=PONG`, echo, `the answer lacks "PONG"`},
		{`tcp:1`, hung, "passes"},
		{`tcp:1,expect=PONG,timeout=1s`, hung, "it accepts the connection, but does not give the answer within 1s"},
		{`http,timeout=1s`, hung, "it accepts the connection, but does not give the answer within 1s"},
		{`tcp:1,expect=a long text`, flood, `the answer lacks "a long text"`},
		{`http`, flood, "it closes the connection, or does not speak HTTP"},
	} {
		if got := verdict(t, c.check, c.server); got != c.want {
			t.Errorf("%s: %s", c.check, got)
		}
	}
}

// HTTP and HTTPS judge the status and the body, and follow no redirect.
func TestHTTP(t *testing.T) {
	other := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("a redirect was followed") }))
	defer other.Close()
	mux := http.NewServeMux()
	mux.Handle("/away", http.RedirectHandler(other.URL, http.StatusFound))
	mux.HandleFunc("shop.example/health", func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "all good") })
	for protocol, start := range map[string]func(http.Handler) *httptest.Server{"http": httptest.NewServer, "https": httptest.NewTLSServer} {
		server := start(mux)
		for check, want := range map[string]string{
			"/health,host=shop.example,expect=good": "passes",
			"/health,host=shop.example,expect=best": `the answer lacks "best"`,
			"/health":                               "the status is 404",
			"/away":                                 "passes",
			"/away,status=200":                      "the status is 302, not 200",
		} {
			if got := verdict(t, protocol+check, server.Listener.Addr()); got != want {
				t.Errorf("%s%s: %s", protocol, check, got)
			}
		}
		server.Close()
	}
}

// HTTPS fails with a certificate that no client would accept today, whoever has issued it.
func TestCertificateDates(t *testing.T) {
	year := func(n int) time.Time { return time.Date(n, time.March, 1, 0, 0, 0, 0, time.UTC) }
	for want, years := range map[string][2]int{"passes": {2000, 2200}, "its certificate expired on 2001-03-01": {2000, 2001}, "its certificate is not valid before 2199-03-01": {2199, 2200}} {
		public, key, _ := ed25519.GenerateKey(nil)
		template := &x509.Certificate{NotBefore: year(years[0]), NotAfter: year(years[1])}
		der, err := x509.CreateCertificate(rand.Reader, template, template, public, key)
		if err != nil {
			t.Fatal(err)
		}
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
		server.TLS = &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}}
		server.StartTLS()
		if got := verdict(t, "https", server.Listener.Addr()); got != want {
			t.Errorf("valid in %v: %s", years, got)
		}
		server.Close()
	}
}

func answerDNS(packet []byte) []byte {
	var m dnsmessage.Message
	if m.Unpack(packet) != nil {
		return nil
	}
	m.Response, m.RCode = true, dnsmessage.RCodeServerFailure
	if name := m.Questions[0].Name; name.String() == "example.org." {
		m.RCode = dnsmessage.RCodeSuccess
		m.Answers = []dnsmessage.Resource{{Header: dnsmessage.ResourceHeader{Name: name, Class: dnsmessage.ClassINET}, Body: &dnsmessage.AResource{A: [4]byte{192, 0, 2, 1}}}}
	}
	packet, _ = m.Pack()
	return packet
}

// DNS judges the code and the address, over UDP and over TCP.
func TestDNS(t *testing.T) {
	udp, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer udp.Close()
	go func() {
		packet := make([]byte, 512)
		for n, from, err := udp.ReadFrom(packet); err == nil; n, from, err = udp.ReadFrom(packet) {
			_, _ = udp.WriteTo(answerDNS(packet[:n]), from)
		}
	}()
	tcp := serveTCP(t, func(c net.Conn) {
		packet := make([]byte, 512)
		if n, err := io.ReadAtLeast(c, packet, 3); err == nil {
			answer := answerDNS(packet[2:n])
			_, _ = c.Write(append([]byte{0, byte(len(answer))}, answer...))
		}
	})
	for _, server := range []net.Addr{udp.LocalAddr(), tcp} {
		for check, want := range map[string]string{
			"dns,query=example.org,expect=192.0.2.1": "passes",
			"dns,query=example.org,expect=192.0.2.2": "the answer lacks 192.0.2.2",
			"dns,query=example.net":                  "the answer is ServerFailure",
		} {
			if got := verdict(t, check, server); got != want {
				t.Errorf("%s over %s: %s", check, server.Network(), got)
			}
		}
	}
}

// A DNS answer that is cut off inside a record is asked for again over TCP.
func TestTruncatedDNS(t *testing.T) {
	c, _ := vmspec.ParseCheck("dns,query=example.org,expect=192.0.2.1,timeout=1m")
	var asked []string
	err := Run(t.Context(), c, func(_ context.Context, network string) (net.Conn, error) {
		asked = append(asked, network)
		conn, server := net.Pipe()
		go func() {
			query := make([]byte, 512)
			n, _ := server.Read(query)
			if network == "tcp" {
				answer := answerDNS(query[2:n])
				_, _ = server.Write(append([]byte{0, byte(len(answer))}, answer...))
				return
			}
			answer := answerDNS(query[:n])
			answer[2] |= 2 // truncated
			_, _ = server.Write(answer[:len(answer)-3])
		}()
		return conn, nil
	})
	if err != nil || !slices.Equal(asked, []string{"udp", "tcp"}) {
		t.Error(asked, err)
	}
}

// From a low port, an answer over TCP counts if datagrams are ignored. A server that ignores both fails.
func TestDNSFromLowPort(t *testing.T) {
	c, _ := vmspec.ParseCheck("dns,query=example.org,expect=192.0.2.1")
	for answersOver, want := range map[string]error{"udp": nil, "tcp": nil, "neither": ErrSilent} {
		synctest.Test(t, func(t *testing.T) {
			err := RunFromLowPort(t.Context(), c, func(_ context.Context, network string) (net.Conn, error) {
				conn, server := net.Pipe()
				go func() {
					query := make([]byte, 512)
					switch n, _ := server.Read(query); {
					case network != answersOver:
					case network == "udp":
						_, _ = server.Write(answerDNS(query[:n]))
					default:
						answer := answerDNS(query[2:n])
						_, _ = server.Write(append([]byte{0, byte(len(answer))}, answer...))
					}
				}()
				return conn, nil
			})
			if !errors.Is(err, want) {
				t.Errorf("with answers over %s: %v", answersOver, err)
			}
		})
	}
}
