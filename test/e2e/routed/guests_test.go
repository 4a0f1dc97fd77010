// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package routed

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"tandem/internal/base/tier"
	"tandem/test/lab"
)

// follower is a guest whose Redis copies that of another guest over one connection.
type follower struct {
	*lab.Lab
	leader, copy *lab.Redis
}

func (f follower) follows(when string) {
	f.T.Helper()
	key := strings.ReplaceAll(when, " ", "-")
	lab.Must(f.leader.Ask("SET " + key + " " + strings.Repeat("x", 5000)))
	f.Until(when+", the copy follows", 3*time.Minute, func() bool { return lab.Must(f.copy.Ask("EXISTS "+key)) == ":1" })
}

func (f follower) connectedOnce() {
	f.T.Helper()
	syncs := lab.Must(f.leader.Ask(`EVAL "return {ok=redis.call('info','stats'):match('sync_full.-sync_partial_ok:%d+'):gsub('%s',' ')..''}" 0`))
	if strings.Join(strings.Fields(syncs), " ") != "+sync_full:1 sync_partial_ok:0" {
		f.T.Errorf("the copy has connected again: %q", syncs)
	}
}

// watchRouter counts the packets for and from an address that the router passes on. The result checks that there were none.
func watchRouter(l *lab.Lab, match string) (sawNothing func()) {
	l.Firewall(lab.World, "table ip watch { chain passing { type filter hook prerouting priority 0; "+match+" counter; }; }")
	return func() {
		if seen := string(lab.Must(l.InWorld("nft", "list", "table", "ip", "watch").Output())); !strings.Contains(seen, "packets 0 ") {
			l.T.Errorf("the router has seen packets between the guests: %s", seen)
		}
	}
}

// Guests on servers in different subnets find each other by name, and keep their connection while each daemon restarts. The router
// sees none of its packets.
func TestGuestsBehindRouter(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	l := lab.NewSubnets(t)
	l.Batch(lab.World, "route add 10.98.0.50 via "+l.SubnetAddress("a"), "route add 10.98.0.60 via "+l.SubnetAddress("b"))
	sawNothing := watchRouter(l, "ip saddr 10.98.0.0/24 ip daddr 10.98.0.0/24")
	l.CreateRouted("db", "10.98.0.50", "--host", "a")
	l.CreateRouted("copy", "10.98.0.60", "--host", "b")
	f := follower{l, l.DatabaseAt("10.98.0.50:6379"), l.DatabaseAt("10.98.0.60:6379")}
	lab.Must(f.copy.Ask("REPLICAOF db.internal 6379"))
	f.follows("at first")
	for _, server := range []string{"a", "b"} {
		l.Must(syscall.Kill(l.Daemon(server), syscall.SIGKILL))
		lab.Must(f.leader.Ask("INCR meanwhile"))
		l.StartDaemon(server)
		f.follows("after the restart of " + server)
	}
	f.connectedOnce()
	sawNothing()
}
