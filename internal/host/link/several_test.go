// SPDX-License-Identifier: Apache-2.0

package link

import (
	"bytes"
	"net/netip"
	"strings"
	"testing"

	"tandem/internal/core/world"
)

// joined waits for a further link of a listener, and for its connection.
func (e *end) joined() (*end, world.Peer) {
	e.t.Helper()
	b := &end{t: e.t, loop: e.loop, log: e.log, Link: e.want(world.Joined).Channel.(*Link)}
	return b, b.want(world.Connected).Peer
}

// An additional backup gets a link of its own beside the first, and comes back to it after a reset. When
// it follows another primary, that one learns that it rejoins.
func TestBranches(t *testing.T) {
	ca := newCA(t)
	primary, next := open(t, Listen, "127.0.0.1:0", config(t, ca)), open(t, Listen, "127.0.0.1:0", config(t, ca))
	first := open(t, Dial, primary.Addr().String(), config(t, ca))
	first.want(world.Connected)
	if who := primary.want(world.Connected).Peer; who.Apart() {
		t.Errorf("the first backup is %+v", who)
	}
	cfg := config(t, ca)
	cfg.Name, cfg.Address, cfg.Additional = "second", "127.0.0.1:0", true
	second := open(t, Dial, primary.Addr().String(), cfg)
	second.want(world.Connected)
	branch, who := primary.joined()
	if who.Name != "second" || who.Address != second.Addr().String() || !who.Additional || who.Rejoins {
		t.Errorf("the second backup is %+v", who)
	}
	first.say("one")
	second.say("two")
	primary.hear("one")
	branch.hear("two")
	exchange(branch, second)

	second.Hangup()
	branch.until(world.Disconnected)
	second.Redial()
	branch.until(world.Connected)
	second.until(world.Connected)

	second.Follow(next.Addr().String())
	branch.until(world.Disconnected)
	branch.Release()
	second.until(world.Connected)
	if branch, who = next.joined(); !who.Rejoins {
		t.Errorf("the backup that rejoins is %+v", who)
	}
	exchange(branch, second)
	exchange(primary, first)
}

// An introduction is checked, and a wildcard address becomes the one that the peer came from.
func TestIntroduction(t *testing.T) {
	from := netip.MustParseAddr("127.0.0.9")
	for b, want := range map[string]string{
		"\x01\x01b\x09[::]:7000": "127.0.0.9:7000",
		"\x10\x00\x00":           "unknown flags",
		"\x00\x03a b\x00":        "printable",
		"\x00\x00\x04host":       "invalid address",
		"\x00\x05ab":             "EOF",
	} {
		who, err := receiveIntroduction(bytes.NewBufferString(b), from)
		if err == nil && who.Address != want || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %+v, %v", b, who, err)
		}
	}
}
