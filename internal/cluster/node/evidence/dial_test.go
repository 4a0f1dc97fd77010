// SPDX-License-Identifier: Apache-2.0

package evidence

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"testing"

	"tandem/internal/cluster/probe"
	"tandem/internal/core/firewall"
)

// Only the checks of a VM with a firewall come from privileged ports. A daemon that can't use those blames itself, and not the guest.
func TestDialGuest(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	for _, network := range []string{"tcp", "udp"} {
		for _, firewalled := range []bool{false, true} {
			for range 50 { // they stay open, so some find their first port taken
				conn, err := dialGuest(t.Context(), network, probe.Question{Firewalled: firewalled}, netip.MustParseAddrPort(l.Addr().String()))
				if firewalled && os.Geteuid() != 0 && errors.Is(err, errUnprivileged) && isObstacle(err) {
					break
				} else if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { conn.Close() })
				if from := netip.MustParseAddrPort(conn.LocalAddr().String()); (from.Port() < firewall.FirstPublicPort) != firewalled {
					t.Fatalf("with a firewall is %v, and %s comes from %v", firewalled, network, from)
				}
			}
		}
	}
}
