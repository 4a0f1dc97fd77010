// SPDX-License-Identifier: Apache-2.0

package netswitch

import (
	"net"
	"slices"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"
)

// resolver is a DNS server that answers everything with one code, after a delay.
type resolver struct {
	code  dnsmessage.RCode
	delay time.Duration
}

func (r resolver) start(t *testing.T) (address string) {
	c, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	go func() {
		b := make([]byte, 512)
		if n, from, err := c.ReadFrom(b); err == nil {
			q, _ := parseQuery(b[:n])
			time.Sleep(r.delay)
			_, _ = c.WriteTo(q.reply(r.code), from) // the gateway may have stopped asking
		}
	}()
	return c.LocalAddr().String()
}

// lookUp asks a gateway for a name.
func lookUp(t *testing.T, cfg Config, name string, more ...dnsmessage.Resource) (reply dnsmessage.Message) {
	t.Helper()
	question, err := (&dnsmessage.Message{Additionals: more,
		Questions: []dnsmessage.Question{{Name: dnsmessage.MustNewName(name), Type: dnsmessage.TypeA, Class: dnsmessage.ClassINET}}}).Pack()
	if err == nil {
		err = reply.Unpack((&gateway{cfg: cfg, ctx: t.Context()}).resolve("udp", question))
	}
	if err != nil {
		t.Fatal(err)
	}
	return reply
}

// The gateway goes through its resolvers as glibc does: past those that fail, and not past one that knows that there is no such name.
func TestResolversInTurn(t *testing.T) {
	works, silent := resolver{code: dnsmessage.RCodeSuccess}, resolver{delay: time.Hour}
	for name, c := range map[string]struct {
		resolvers []resolver
		want      dnsmessage.RCode
	}{
		"failures":        {[]resolver{{code: dnsmessage.RCodeServerFailure}, {code: dnsmessage.RCodeRefused}, {code: dnsmessage.RCodeNotImplemented}, works}, works.code},
		"no such name":    {[]resolver{{code: dnsmessage.RCodeNameError}, silent}, dnsmessage.RCodeNameError},
		"only a refusal":  {[]resolver{{code: dnsmessage.RCodeRefused}}, dnsmessage.RCodeRefused},
		"silence":         {[]resolver{silent, works}, works.code},
		"only silence":    {[]resolver{silent}, dnsmessage.RCodeServerFailure},
		"one that's slow": {[]resolver{{works.code, dnsFailover + 100*time.Millisecond}, silent}, works.code},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var cfg Config
			for _, r := range c.resolvers {
				cfg.Resolvers = append(cfg.Resolvers, r.start(t))
			}
			if got := lookUp(t, cfg, "www.example.").RCode; got != c.want {
				t.Errorf("got %v, want %v", got, c.want)
			}
		})
	}
}

// The gateway's own answer has an OPT record if the query has one, and only then (RFC 6891 §6.1.1).
func TestOwnAnswersWithEDNS(t *testing.T) {
	opt := dnsmessage.Resource{Body: &dnsmessage.OPTResource{}}
	if err := opt.Header.SetEDNS0(4096, dnsmessage.RCodeSuccess, true); err != nil {
		t.Fatal(err)
	}
	for _, more := range [][]dnsmessage.Resource{nil, {opt}} {
		got := lookUp(t, Config{Names: []Name{{"db.internal", guestIP}}}, "db.internal.", more...)
		alike := func(a, b dnsmessage.Resource) bool { return a.Header.Type == b.Header.Type && a.Header.DNSSECAllowed() }
		if len(got.Answers) != 1 || !slices.EqualFunc(got.Additionals, more, alike) {
			t.Errorf("with %v, the reply is %v", more, got)
		}
	}
}
