// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"strings"
	"testing"
	"time"

	"tandem/internal/host/tap"
)

// Each thing that keeps frames from a VM is found, and has a remedy.
func TestJudgeBridge(t *testing.T) {
	const drop = "-P FORWARD DROP\n-A FORWARD -j DOCKER-USER\n"
	filter := func(b *tap.Bridge) { b.Netfilter = true }
	for _, c := range []struct {
		change       func(*tap.Bridge)
		mtu          int
		rules        string
		grade, found string
	}{
		{func(*tap.Bridge) {}, 0, drop, gradeOK, "uplink eth0, MTU 1500"},
		{func(b *tap.Bridge) { b.Up = false }, 0, "", GradeFailure, "is down"},
		{func(b *tap.Bridge) { b.Uplinks = nil }, 0, "", GradeFailure, "no uplink"},
		{func(b *tap.Bridge) { b.Uplinks[0].Carrier = false }, 0, "", GradeFailure, "carrier"},
		{func(b *tap.Bridge) { b.Uplinks[0].Address = "10.0.0.1/24" }, 0, "", GradeFailure, "10.0.0.1/24"},
		{func(b *tap.Bridge) { b.STP = true }, 0, "", GradeFailure, "unreachable for 30s"},
		{func(b *tap.Bridge) { b.MTU = 9000 }, 0, "", GradeFailure, "may send 9000 bytes"},
		{func(*tap.Bridge) {}, 9000, "", GradeFailure, "eth0 takes 1500"},
		{filter, 0, drop, GradeFailure, "policy is DROP"},
		{filter, 0, drop + "-A FORWARD -i br0 -o br0 -j ACCEPT\n", gradeOK, "is up"},
		{filter, 0, "", gradeWarning, "br_netfilter"},
	} {
		b := tap.Bridge{Name: "br0", Up: true, MTU: 1500, ForwardDelay: 15 * time.Second, Uplinks: []tap.Uplink{{Name: "eth0", Carrier: true, MTU: 1500}}}
		c.change(&b)
		var f Finding
		f.Grade, f.Found, f.Remedy = judgeBridge(b, c.mtu, func() string { return c.rules }).merge()
		if f.Grade != c.grade || !strings.Contains(f.Found, c.found) || (f.Remedy == "") != (f.Grade == gradeOK) {
			t.Errorf("%+v: %+v; want %s, %q", b, f, c.grade, c.found)
		}
	}
}

// No fault of a bridge hides another.
func TestBridgeWithAllFaults(t *testing.T) {
	b := tap.Bridge{Name: "br0", MTU: 9000, STP: true, Netfilter: true, Uplinks: []tap.Uplink{{Name: "eth0", MTU: 1500, Address: "10.0.0.1/24"}}}
	if fs := judgeBridge(b, 0, func() string { return "-P FORWARD DROP" }); len(fs) != 6 {
		t.Errorf("got %+v", fs)
	}
}
