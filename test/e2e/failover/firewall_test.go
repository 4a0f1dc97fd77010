// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package failover

import (
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/internal/base/tooltest"
	"tandem/internal/cli/stage"
	"tandem/internal/core/drops"
	"tandem/internal/image"
	"tandem/test/lab"
)

// On a bridge and on a switch, and with either kind of protection, a firewall keeps a port closed and the guest's own connection open.
// It does so on a backup that has followed that connection, and on one that came later.
func TestFirewallOnEachNetwork(t *testing.T) {
	tier.Long(t)
	const host, guestIP = "192.0.2.1", "192.0.2.50"
	recipe := loadedGuest
	recipe.Arch = image.DefaultArch()
	guest := lab.Must(recipe.Make(t.Context(), lab.Binary(t), nil))
	bridge := &stage.Bridge{Name: "br0", Addresses: map[string]netip.Prefix{lab.ReplicasVM: netip.MustParsePrefix(guestIP + "/24")}}
	for name, o := range map[string]stage.Options{"tap": {Bridge: bridge}, "switch": {}, "checkpoints": {Bridge: bridge, Flags: []string{"--checkpoints"}}} {
		t.Run(name, func(t *testing.T) {
			if t.Parallel(); !tooltest.Isolated(t, 0) {
				return
			}
			tooltest.IP(t, "link set lo up", "link add br0 address 02:00:00:00:00:01 up type bridge", "address add "+host+"/24 dev br0")
			o.Guest, o.Ports, o.Timeout, o.Flags = guest, []int{6379}, 2*time.Second, append(o.Flags, "--allow", "tcp:22")
			p := lab.NewReplicas(t, o)
			shell, listener := lab.Must(p.S.Shell(t.Context(), lab.ReplicasVM)), lab.Must(net.Listen("tcp", host+":7000"))
			primary, _ := p.Grow(2)
			lab.Must(shell.Run(t.Context(), "busybox nc "+host+" 7000 -e cat </dev/null >/dev/null 2>&1 &"))
			own := lab.Must(listener.Accept())
			for failovers := range 3 {
				text := fmt.Sprintf("after %d failovers", failovers)
				p.Must(own.SetDeadline(time.Now().Add(lab.Patience)))
				lab.Must(io.WriteString(own, text))
				if got, err := io.ReadAll(io.LimitReader(own, int64(len(text)))); string(got) != text {
					t.Fatalf("%s, the guest's connection brings %q: %v%s", text, got, err, p.S.Diagnostics())
				}
				p.Await("the firewall drops a stranger's packets", func() bool {
					if conn, err := net.DialTimeout("tcp", p.S.Addr(lab.ReplicasVM, 6379), time.Second); err == nil { // a switch accepts it for the guest
						defer conn.Close()
					}
					st, _ := primary.Status() // the next turn asks again
					return slices.ContainsFunc(st.Dropped, func(d client.Dropped) bool { return d.Reason == string(drops.NoRule) && d.Packets > 1 })
				})
				if failovers < 2 {
					primary.Kill()
					primary, _ = p.Grow(2)
				}
			}
		})
	}
}
