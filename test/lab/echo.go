// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"tandem/internal/core/vswitch"
	"tandem/internal/machine/machinetest"
)

// EchoGuest returns the kernel of a tiny guest that answers numbered frames on two cards.
func EchoGuest(t *testing.T) string {
	return WriteIn(t, t.TempDir(), "echo", machinetest.PCProgram(t, "echo.c"))
}

// EchoCards returns the flags for those cards. The first passes the guest's own tags, and the second is in VLAN 20.
func EchoCards(tap string) []string {
	return []string{"--network", "tap:" + tap + "0,bridge=br0,mac=02:0e:00:00:00:00", "--network", "tap:" + tap + "1,bridge=br0,mac=02:0e:00:00:00:01,vlan=20"}
}

// echoPaths are where the frames go in turn. There are no broadcasts in VLAN 20, which both cards would answer.
var echoPaths = []struct {
	to   vswitch.MAC
	vlan uint16
}{{vswitch.MAC{2, 0xe}, 0}, {vswitch.MAC{2, 0xe}, 30}, {vswitch.MAC{2, 0xe, 5: 1}, 20}, {vswitch.Broadcast, 0}, {vswitch.Broadcast, 30}}

const echoLen = 64 // as the guest sees a frame

// EchoClient is a machine on the LAN that sends that guest numbered frames, and counts the answers.
type EchoClient struct {
	l    *Lab
	port *os.File

	mu      sync.Mutex
	answers []int // by number
}

// NewEchoClient returns once the guest answers.
func (l *Lab) NewEchoClient() *EchoClient {
	c := &EchoClient{l: l, port: l.tap(World, "client")}
	l.IP("-n", l.NS(World), "link", "set", "client", "master", "br0")
	go c.receive() // it ends with the tap
	l.Until("the guest answers frames", Patience, func() bool { c.send(); return slices.Contains(c.counts(), 1) })
	return c
}

func (c *EchoClient) send() {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := len(c.answers)
	path, f := echoPaths[n%len(echoPaths)], make([]byte, echoLen-5)
	if path.vlan == 20 {
		f = make([]byte, len(f)+vswitch.TagLen)
	}
	copy(f, vswitch.OnVLAN(append(path.to[:], 2, 0xc, 0, 0, 0, 0, 0x88, 0xb6), path.vlan).Data)
	c.answers = append(c.answers, 0)
	_, _ = c.port.Write(append(binary.BigEndian.AppendUint32(f, uint32(n)), '?')) // it then counts as lost
}

func (c *EchoClient) receive() {
	for f := make([]byte, 2048); ; {
		size, err := c.port.Read(f)
		if err != nil {
			return
		}
		if size < echoLen || f[7] != 0xe || f[size-1] != '?' {
			continue
		}
		c.mu.Lock()
		if n := int(binary.BigEndian.Uint32(f[size-5:])); n < len(c.answers) && vswitch.VLAN(f) == echoPaths[n%len(echoPaths)].vlan {
			c.answers[n]++
		}
		c.mu.Unlock()
	}
}

func (c *EchoClient) counts() []int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.answers)
}

// LosesNothing sends 500 frames a second while something happens, and checks that each gets one answer.
func (c *EchoClient) LosesNothing(what string, happen func()) {
	c.l.T.Helper()
	first := len(c.counts())
	ctx, stop := context.WithCancel(c.l.T.Context())
	defer stop()
	go func() {
		for tick := time.Tick(2 * time.Millisecond); ctx.Err() == nil; <-tick {
			c.send()
		}
	}()
	c.awaitAnswers()
	happen()
	c.awaitAnswers()
	last := len(c.counts())
	c.awaitAnswers() // to later frames, so none of ours is still on its way
	var wrong []string
	for n, count := range c.counts()[first:last] {
		if count != 1 {
			wrong = append(wrong, fmt.Sprintf("%d to frame %d for %v", count, n, echoPaths[(first+n)%len(echoPaths)]))
		}
	}
	if Report(c.l.T, "%s: %d of %d frames were lost or doubled.", what, len(wrong), last-first); len(wrong) > 0 {
		c.l.T.Errorf("the first wrong numbers of answers: %q", wrong[:min(len(wrong), 20)])
	}
}

func (c *EchoClient) awaitAnswers() {
	c.l.T.Helper()
	later := len(c.counts()) + 200
	c.l.Until("the guest answers further frames", time.Minute, func() bool { all := c.counts(); return len(all) > later && slices.Contains(all[later:], 1) })
}

// ForTaps is HasKVM for a test whose guests are on a bridge.
func (b *KVMHost) ForTaps() bool {
	b.modules = []string{"bridge", "tun"}
	return b.HasKVM()
}
