// SPDX-License-Identifier: Apache-2.0

package oracle

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"
)

// A name has a label for each of these DNS servers, which says what that server does.
var (
	nameServers = []string{"127.0.0.11", "127.0.0.12", "127.0.0.13"}
	behaviours  = []string{"answers", "servfail", "refused", "notimp", "formerr", "nxdomain", "empty", "truncated", "stray", "slow", "silent"}
	codes       = map[string]dnsmessage.RCode{"servfail": dnsmessage.RCodeServerFailure, "refused": dnsmessage.RCodeRefused,
		"notimp": dnsmessage.RCodeNotImplemented, "formerr": dnsmessage.RCodeFormatError, "nxdomain": dnsmessage.RCodeNameError}
)

// answer sends a server's replies to a query. Its address for the name ends in its own number.
func answer(server int, query []byte, overTCP bool, send func([]byte)) {
	var m dnsmessage.Message
	check(m.Unpack(query))
	q := m.Questions[0]
	behaviour := strings.Split(q.Name.String(), ".")[server]
	m.Response, m.RecursionAvailable, m.RCode, m.Truncated = true, true, codes[behaviour], behaviour == "truncated" && !overTCP
	switch {
	case behaviour == "silent":
		return
	case behaviour == "slow":
		time.Sleep(time.Second)
	case behaviour == "stray" && !overTCP:
		stray := m
		stray.ID++
		send(must(stray.Pack()))
	}
	if m.RCode == dnsmessage.RCodeSuccess && !m.Truncated && behaviour != "empty" {
		m.Answers = []dnsmessage.Resource{{Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class}, Body: &dnsmessage.AResource{A: [4]byte{192, 0, 2, byte(server)}}}}
	}
	send(must(m.Pack()))
}

func serveNames(server int) {
	udp, tcp := must(net.ListenPacket("udp", nameServers[server]+":53")), must(net.Listen("tcp", nameServers[server]+":53"))
	go func() {
		for {
			b := make([]byte, 512)
			n, from, err := udp.ReadFrom(b)
			check(err)
			go answer(server, b[:n], false, func(reply []byte) { must(udp.WriteTo(reply, from)) })
		}
	}()
	go func() {
		for {
			c := must(tcp.Accept())
			go func() {
				defer c.Close()
				for size := uint16(0); binary.Read(c, binary.BigEndian, &size) == nil; {
					answer(server, must(io.ReadAll(io.LimitReader(c, int64(size)))), true, func(reply []byte) {
						_, _ = c.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(reply))), reply...)) // the client may have gone
					})
				}
			}()
		}
	}()
}

// lookUp starts glibc's resolver on a machine, and returns a function that waits for its result.
func (m *machine) lookUp(name string) func() string {
	cmd, out := exec.Command("getent", "-s", "dns", "ahostsv4", name), new(bytes.Buffer)
	cmd.Stdout = out
	m.do(func() { check(cmd.Start()) })
	return func() string {
		err := cmd.Wait()
		address, _, _ := strings.Cut(out.String(), " ")
		return fmt.Sprint(address, " ", err)
	}
}

// A guest finds through the gateway what its server finds through the same DNS servers.
func TestResolver(t *testing.T) {
	if !isolated(t, "nft", "getent", "mount") {
		return
	}
	s := newSite(t, nameServers...)
	for server := range nameServers {
		serveNames(server)
	}
	for m, servers := range map[*machine][]string{s.server: nameServers, s.ours: {resolverIP.String()}} {
		file := filepath.Join(t.TempDir(), "resolv.conf")
		m.sh(t, "printf 'nameserver %s\\n' "+strings.Join(servers, " ")+" >"+file, "mount --make-rprivate /", "mount --bind "+file+" /etc/resolv.conf")
	}
	for round := range seeds(1) {
		r, results := rand.New(rand.NewPCG(round, 4)), map[string][2]func() string{}
		for len(results) < 60 {
			name := choose(r, behaviours...) + "." + choose(r, behaviours...) + "." + choose(r, behaviours...) + ".example."
			// After a truncated answer glibc asks again over TCP, where it goes on to no other server, and waits for ever for a silent one.
			firstOverTCP := !strings.Contains(name, "truncated") || strings.HasPrefix(name, "truncated")
			if results[name][0] == nil && firstOverTCP && strings.Count(name, "silent") < 2 {
				results[name] = [2]func() string{s.server.lookUp(name), s.ours.lookUp(name)}
			}
		}
		found := 0
		for name, result := range results {
			if want, got := result[0](), result[1](); got != want {
				t.Errorf("for %s, the server gets %q, and the guest %q", name, want, got)
			} else if strings.HasPrefix(got, "192.0.2.") {
				found++
			}
		}
		if found == 0 {
			t.Error("no name has an address")
		}
	}
}
