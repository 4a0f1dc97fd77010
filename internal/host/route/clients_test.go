// SPDX-License-Identifier: Apache-2.0

package route

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"tandem/internal/base/tier"
	"tandem/internal/base/tooltest"
	"tandem/internal/core/vswitch"
	"tandem/internal/machine/event"
	"tandem/internal/machine/packet"
)

// guestRoot runs the script $3 in a copy of this machine's root, which is kept in memory at $1 and has the packages from the directory $2.
// /sys is read-only, so that the clients wait for no udev.
const guestRoot = `set -e
mount --make-rprivate /
mount -t tmpfs none "$1"
cd "$1"
mkdir upper work root
mount -t overlay none -o lowerdir=/,upperdir=upper,workdir=work root
for deb in "$2"/*.deb; do dpkg-deb --fsys-tarfile "$deb" | tar -x --keep-directory-symlink -C root; done
mount -t proc none root/proc
mount -t sysfs -o ro none root/sys
mount -t tmpfs -o mode=755 none root/run
mount -t tmpfs -o mode=755 none root/dev
mknod -m 666 root/dev/null c 1 3
mknod -m 666 root/dev/urandom c 1 9
rm -f root/etc/resolv.conf root/etc/machine-id
touch root/etc/resolv.conf
echo 0123456789abcdef0123456789abcdef >root/etc/machine-id
exec chroot root sh -ec "$3"`

// clients configure eth0 in the ways that guests do. $4 is the guest's IPv4 address in their scripts, $6 its IPv6 address, and
// $ROUTER the gateway.
var clients = map[string]string{
	"dhclient": `dhclient -v -4 eth0; sleep 2; dhclient -d -6 eth0`,
	"dhclient-with-lease-of-0.10": `echo 'lease { interface "eth0"; fixed-address $4; option subnet-mask 255.255.255.254; option routers $ROUTER;
		option dhcp-server-identifier $ROUTER; renew never; rebind never; expire never; }' >/var/lib/dhcp/dhclient.leases
		dhclient -v -4 eth0; sleep 2; dhclient -d -6 eth0`,
	"dhcpcd": `useradd --system dhcpcd || true; dhcpcd --nobackground eth0`,
	"networkd": `systemd-sysusers; mkdir -p /etc/systemd/network /run/systemd
		printf '[Match]\nName=eth0\n[Network]\nDHCP=yes\n' >/etc/systemd/network/00-eth0.network; /lib/systemd/systemd-networkd`,
	"NetworkManager": `printf '[keyfile]\nunmanaged-devices=interface-name:cable\n' >/etc/NetworkManager/conf.d/cable.conf
		mkdir -p /run/dbus; dbus-daemon --system; NetworkManager --debug &
		until nmcli connection add type ethernet ifname eth0 con-name card; do sleep 1; done; nmcli connection up card; wait`,
	"static-subnet-of-two": `ip address add $4/31 dev eth0; ip route add default via $ROUTER; ip address add $6 dev eth0`,
	"static-wide-subnet":   `ip address add $4/16 dev eth0; ip route add default via 192.0.0.1; ip address add $6/64 dev eth0`,
}

// Debian's DHCP clients get a working address and default route of both IP versions, whatever the address ends in, and also beside
// a second address that is their gateway's. This machine's
// kernel stands for the guest's. TANDEM_CLIENTS names a directory with the clients' packages.
func TestRealClients(t *testing.T) {
	tier.Trial(t)
	packages := os.Getenv("TANDEM_CLIENTS")
	if packages == "" {
		tooltest.Missing(t, "the clients' packages are missing: run make trial T=dhcp-clients")
	}
	for name, script := range clients {
		for _, c := range []struct {
			last       int
			hasGateway bool
		}{{0, false}, {1, false}, {50, false}, {51, false}, {254, false}, {255, false}, {50, true}, {51, true}} {
			last := c.last
			t.Run(fmt.Sprint(name, "/", c), func(t *testing.T) {
				t.Parallel()
				if !tooltest.Isolated(t, unix.CLONE_NEWNS|unix.CLONE_NEWPID|unix.CLONE_NEWUTS|unix.CLONE_NEWIPC) {
					return
				}
				own4, own6 := ip(fmt.Sprint("192.0.2.", last)), ip(fmt.Sprintf("2001:db8::1:%x", last))
				cfg := Config{Addresses: []netip.Addr{own4, own6}, MTU: 1400, DNS: []netip.Addr{client4, client6}}
				if c.hasGateway {
					cfg.Addresses = slices.Insert(cfg.Addresses, 1, gateway4(own4))
				}
				sent := serveCard(t, cfg)
				if c.hasGateway {
					tooltest.IP(t, fmt.Sprint("address add ", gateway4(own4), " dev eth0"))
				}
				script := strings.NewReplacer("$4", own4.String(), "$6", own6.String(), "$ROUTER", gateway4(own4).String()).Replace(script)
				output := startClient(t, packages, script)
				for _, to := range []netip.Addr{ip("198.51.100.7"), ip("2001:db8:7::7")} {
					if !reaches(to, sent) {
						t.Fatalf("the guest does not reach %v:\n%s%s", to, tooltest.IP(t, "address", "route show table all"), output())
					}
				}
			})
		}
	}
}

// serveCard makes the device eth0 with a gateway behind it, and returns the destinations of what that gateway lets out. The device
// is a veth, because NetworkManager does not take a tap for a network card.
func serveCard(t *testing.T, cfg Config) <-chan netip.Addr {
	tooltest.IP(t, "link add eth0 address "+guestMAC.String()+" type veth peer name cable", "link set cable arp off addrgenmode none", "link set cable up",
		"link set lo up", "link set eth0 up")
	cable, err := net.InterfaceByName("cable")
	if err != nil {
		t.Fatal(err)
	}
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, 0)
	if err == nil {
		err = unix.Bind(fd, &unix.SockaddrLinklayer{Ifindex: cable.Index, Protocol: binary.NativeEndian.Uint16([]byte{0, unix.ETH_P_ALL})})
	}
	if err != nil {
		t.Fatal(err)
	}
	sent := make(chan netip.Addr, 1000)
	g := newGateway(cfg, guestMAC, func(f event.Frame) {
		p, _ := packet.InFrame(f.Data)
		sent <- p.To
	})
	go func() {
		for b := make([]byte, vswitch.MaxFrame); ; g.replies = nil {
			if n, err := unix.Read(fd, b); err == nil {
				g.fromGuest(event.Frame{Data: b[:n]})
			}
			for _, reply := range g.replies {
				_, _ = unix.Write(fd, reply) // the client may have taken the device down
			}
		}
	}()
	return sent
}

// startClient returns a function that reads the script's output. The script ends with the test, which is the first process of its namespace.
func startClient(t *testing.T, packages, script string) (output func() []byte) {
	log, err := os.Create(t.TempDir() + "/log")
	if err != nil {
		t.Fatal(err)
	}
	root := t.TempDir()
	t.Cleanup(func() { _ = unix.Unmount(root, unix.MNT_DETACH) }) // removing the directory reports a failure
	cmd := exec.Command("sh", "-c", guestRoot, "sh", root, packages, script)
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	return func() []byte {
		b, _ := os.ReadFile(log.Name())
		return bytes.TrimSpace(b)
	}
}

func reaches(to netip.Addr, sent <-chan netip.Addr) bool {
	for end := time.Now().Add(tier.Duration(2 * time.Minute)); time.Now().Before(end); {
		if conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(to, 9))); err == nil {
			_, _ = conn.Write([]byte("data"))
			conn.Close()
		}
		select {
		case got := <-sent:
			if got == to {
				return true
			}
		case <-time.After(200 * time.Millisecond):
		}
	}
	return false
}
