// SPDX-License-Identifier: Apache-2.0

package nic

import (
	"os"
	"strings"
	"testing"
)

// Every spelling of a network that is none is refused, wherever it is given.
func TestParseNetwork(t *testing.T) {
	for _, good := range []string{"user", "none", "switch:10.0.0.9:7077", "switch:/run/s?tls-certificates=/c", "tap:web0", "tap:web0,bridge=br0,mtu=9000"} {
		if _, err := ParseNetwork(good); err != nil {
			t.Errorf("%s: %v", good, err)
		}
	}
	for _, bad := range []string{"", "swich:10.0.0.9:7077", "switch", "switch:", "switch:10.0.0.9", "Switch:h:1", "tap", "tap:", "tap:a/b", "tap:t,bridge=", "tap:t,mtu=x", "tap:t,vlan=3", "user,x", "bridge:br0", " none"} {
		if _, err := ParseNetwork(bad); err == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
}

// A MAC address is held by one, until its process ends.
func TestHoldMAC(t *testing.T) {
	mac := MAC(t.TempDir(), os.Getpid())
	if !HoldMAC(mac) || HoldMAC(mac) {
		t.Error("it was not free, or is free yet")
	}
}

// Placement, health checks and the copy itself agree on a card's bridge, also if the option is repeated.
func TestRepeatedBridge(t *testing.T) {
	c, err := ParseCard("tap:t0,bridge=first,vlan=7,bridge=last")
	cfg, _ := c.Tap()
	if paths := c.Network().Paths(); err != nil || paths[0].Name != "last" || cfg.Bridge != "last" || c.Segment() != "last" {
		t.Errorf("paths %v, tap %+v, segment %q: %v", paths, cfg, c.Segment(), err)
	}
}

// Each kind prints as it was given. Wherever clients can find the guest, the servers can also hear each other.
func TestKinds(t *testing.T) {
	examples := map[Kind]string{KindNone: "none", KindUser: "user", KindSwitch: "switch:192.0.2.9:7077", KindTap: "tap:t0,mtu=9000",
		KindBridge: "tap:t0,bridge=br0", KindRouted: "route:2001:db8::50,192.0.2.50", KindPrivate: "route:private,10.237.0.2"}
	for _, kind := range Kinds {
		n, err := ParseNetwork(examples[kind])
		if err != nil || n.Kind() != kind || n.String() != examples[kind] {
			t.Fatalf("the example of %s is read as %v, of the kind %s: %v", kind, n, n.Kind(), err)
		}
		sign := n.SignOfLife()
		if hasClients, isHeard := n.Announces() != Nothing || kind == KindPrivate, sign.TestFrames || len(sign.PulsesToward) > 0; hasClients != isHeard {
			t.Errorf("%s announces %d, and has the sign of life %+v", kind, n.Announces(), sign)
		}
	}
}

// A private card takes only one private IPv4 address, and counts as the VM's routed card.
func TestPrivateRefusals(t *testing.T) {
	for cards, want := range map[string]string{"route:private,203.0.113.7": "one IPv4 address in", "route:private,fd00::2": "one IPv4 address in",
		"route:private,vlan=3": "no VLAN", "route:private route:10.0.0.50": "only one card can be routed"} {
		if _, err := ParseCards(strings.Fields(cards)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", cards, err)
		}
	}
}
