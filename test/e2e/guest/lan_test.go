// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package guest

import (
	"errors"
	"net"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"tandem/internal/base/tier"
	"tandem/internal/image"
	"tandem/test/lab"
)

// After a failover, the LAN's switch learns the new port of everything in the guest, although nobody asks for it: the virtual router of
// keepalived, a container with IPv4 and IPv6, a VLAN on a trunk, and their multicast groups. All but keepalived have been
// quiet since before the backup was made.
func TestLANFindsGuest(t *testing.T) {
	tier.Trial(t)
	const (
		routerMAC, containerMAC, vlanMAC = "00:00:5e:00:01:07", "02:00:00:00:07:01", "02:00:00:00:07:02"
		containerGroup                   = "ff02::1:ff00:61" // for neighbour solicitations
	)
	img, err := lab.CachedImage(image.AMD64, "lan", "keepalived,iproute2,kmod,linux-image-cloud-amd64")
	if err != nil {
		t.Fatal(err)
	}
	l := lab.NewTwoServers(t, lab.LANNetwork)
	var tagged atomic.Bool
	l.JoinVLAN20("far", "10.20.0.2/24", func(frame []byte) {
		if net.HardwareAddr(frame[6:12]).String() == vlanMAC {
			tagged.Store(true)
		}
	})
	l.IP("-n", l.NS(lab.World), "address", "add", "fd00::1/64", "dev", "br0", "nodad")
	l.Create("db", lab.CopyImage(t, img), "--disk", "replicated")
	con := l.Login("a", "db")
	for _, line := range []string{
		`printf 'vrrp_instance v {\ninterface eth0\nuse_vmac\nvirtual_router_id 7\npriority 255\nvirtual_ipaddress {\n10.99.0.60/24\n}\n}\n' >/tmp/vrrp; keepalived -f /tmp/vrrp`,
		"ip netns add box; ip link add c0 link eth0 address " + containerMAC + " netns box type macvlan",
		"ip -n box address add 10.99.0.61/24 dev c0; ip -n box address add fd00::61/64 dev c0 nodad; ip -n box link set c0 up",
		"ip link add v20 link eth0 address " + vlanMAC + " up type vlan id 20; ip address add 10.20.0.1/24 dev v20",
	} {
		con.Ask(line+"; echo status=$?", "status=0")
	}
	allAnswer := func() {
		for address, from := range map[string]string{"10.99.0.60": lab.World, "10.99.0.61": lab.World, "[fd00::61]": lab.World, "10.20.0.1": "far"} {
			l.Until(address+" answers", time.Minute, func() bool { _, err := l.DialFrom(from, address+":1"); return errors.Is(err, syscall.ECONNREFUSED) })
		}
	}
	allAnswer()
	time.Sleep(15 * time.Second) // until the guest has ended its checks of new addresses and neighbours
	first := l.Protected("db")
	l.Must(syscall.Kill(l.PID(first.Backup.Node, "db"), syscall.SIGKILL))
	l.Until("the backup is given up", time.Minute, func() bool { return l.VM(lab.Witness, "db").Epoch > first.Epoch })
	v := l.Protected("db")

	tagged.Store(false)
	killed := time.Now()
	l.Must(syscall.Kill(l.PID(v.Primary.Node, "db"), syscall.SIGKILL))
	missing := []string{routerMAC, containerMAC, vlanMAC, containerGroup}
	defer func() {
		if t.Failed() {
			t.Logf("not learned: %v", missing)
		}
	}()
	l.Until("the switch has learned the new port", 10*time.Second, func() bool {
		missing = slices.DeleteFunc(missing, func(address string) bool { return switchSends(l, address, v.Backup.Node) })
		return len(missing) == 0 && tagged.Load()
	})
	lab.Report(t, "The switch had learned their new port %s after the kill.", lab.Spell(time.Since(killed)))
	allAnswer()
}

// switchSends reports whether the LAN's switch has learned a MAC address or a multicast group on the port of a host.
func switchSends(l *lab.Lab, address, host string) bool {
	out, err := exec.Command("ip", "netns", "exec", l.NS(lab.World), "sh", "-c", "bridge fdb show; bridge mdb show").Output()
	l.Must(err)
	return slices.ContainsFunc(strings.Split(string(out), "\n"), func(line string) bool {
		words := strings.Fields(line)
		return slices.Contains(words, address) && slices.Contains(words, "v-"+host)
	})
}
