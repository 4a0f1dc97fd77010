// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package admin

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"tandem/internal/image/debian"
	"tandem/test/lab"
)

// machines are hosts of a lab that are whole systems: Debian, each with a systemd of its
// own, as containers. They see a Debian mirror and each other, and nothing else.
type machines struct {
	*lab.Lab
	system string                   // archive of a Debian's root
	off    map[string]chan struct{} // closed when a host that was booted is off
}

// mirrorAddress is where the world's namespace shows the mirror of this host.
const mirrorAddress = "10.0.0.254:80"

// newMachines boots a host from the archive system for each name, at 10.0.0.1 and so on.
func newMachines(t *testing.T, system string, hosts ...string) *machines {
	t.Helper()
	m := &machines{lab.New(t, hosts...), system, map[string]chan struct{}{}}
	t.Cleanup(func() { // before the lab's namespaces go
		for h, off := range m.off {
			m.Crash(h)
			<-off
			if out, err := m.control(h, "").CombinedOutput(); err != nil {
				t.Errorf("remove the control group of %s: %v: %s", h, err, out)
			}
			_ = os.Remove(m.v1MemoryDir(h)) // if there is one
		}
	})
	m.IP("-n", m.NS(lab.World), "addr", "add", "10.0.0.254/24", "dev", "br0")
	for i, h := range hosts {
		m.IP("-n", m.NS(h), "addr", "flush", "dev", "eth0")
		m.IP("-n", m.NS(h), "addr", "add", fmt.Sprintf("10.0.0.%d/24", i+1), "dev", "eth0")
		m.install(h)
		m.boot(h)
	}
	return m
}

// serveMirror passes on requests from the lab to the mirror that this host uses.
func (m *machines) serveMirror() {
	m.T.Helper()
	uri, err := debian.Reach(m.T.Context(), "", "trixie")
	if err != nil {
		m.T.Fatal(err)
	}
	to, err := url.Parse(uri)
	if err != nil {
		m.T.Fatal(err)
	}
	var ln net.Listener
	if err := m.Inside(lab.World, func() (err error) { ln, err = net.Listen("tcp", mirrorAddress); return err }); err != nil {
		m.T.Fatal(err)
	}
	s := &http.Server{Handler: &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(to) }}}
	go s.Serve(ln)
	m.T.Cleanup(func() { s.Close() })
}

// guestAddress is the only address that the lab's DHCP server gives out.
const guestAddress = "10.0.0.100"

// serveDHCP runs the DHCP server of the hosts' LAN. It ends with the world's namespace.
func serveDHCP(l *lab.Lab) {
	l.T.Helper()
	cmd := exec.Command("ip", "netns", "exec", l.NS(lab.World), "dnsmasq", "--keep-in-foreground", "--conf-file=/dev/null", "--pid-file", "--port=0", "--no-ping",
		"--interface=br0", "--dhcp-range="+guestAddress+","+guestAddress, "--dhcp-leasefile="+l.Path("leases"), "--log-facility="+l.Path("dhcp.log"))
	if err := cmd.Start(); err != nil {
		l.T.Fatal(err)
	}
	go func() { _ = cmd.Wait() }()
}

// install unpacks a host's system.
func (m *machines) install(host string) {
	m.T.Helper()
	root := m.Path(host, "root")
	script := `mkdir $1; tar -C $1 -xf $2; rm -rf $1/etc/apt/sources.list.d/*; echo $3 >$1/etc/hostname
		echo "deb http://` + mirrorAddress + ` trixie main" >$1/etc/apt/sources.list`
	if out, err := exec.Command("sh", "-ec", script, "sh", root, m.system, host).CombinedOutput(); err != nil {
		m.T.Fatalf("unpack %s: %v: %s", m.system, err, out)
	}
}

// control removes the control group that a host had when it was on, and runs a script of
// this machine that may make it anew as $group. It is of v2, whatever this machine's own
// systemd, if any, has made of /sys/fs/cgroup.
func (m *machines) control(host, script string) *exec.Cmd {
	return exec.Command("unshare", "--mount", "sh", "-ec", `umount -R /sys/fs/cgroup
		mount -t cgroup2 cgroup2 /sys/fs/cgroup
		group=/sys/fs/cgroup/`+m.NS(host)+`
		test ! -e $group || find $group -depth -type d -exec rmdir {} +
		`+script)
}

// boot starts a host's systemd, and waits until it has started all that it is to start.
func (m *machines) boot(host string) {
	m.T.Helper()
	console, err := os.OpenFile(m.Path(host+"-console.log"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	if err != nil {
		m.T.Fatal(err)
	}
	defer console.Close()
	if off := m.off[host]; off != nil {
		<-off
	}
	// The /sys of systemd-nspawn would show the network devices of this machine, not the host's.
	cmd := m.control(host, `mkdir $group; echo 0 >$group/cgroup.procs
		sys=`+m.Path(host, "sys")+`; mkdir -p $sys; nsenter --net=/run/netns/`+m.NS(host)+` mount -t sysfs sysfs $sys
		SYSTEMD_NSPAWN_API_VFS_WRITABLE=network exec systemd-nspawn --boot --quiet --register=no --keep-unit --link-journal=no --resolv-conf=off --timezone=off --console=pipe \
			--bind-ro=$sys/class/net:/sys/class/net --bind-ro=$sys/devices/virtual/net:/sys/devices/virtual/net \
			--directory=`+m.Path(host, "root")+" --machine="+m.NS(host)+" --hostname="+host+
		" --network-namespace-path=/run/netns/"+m.NS(host)+" --capability=CAP_NET_ADMIN,CAP_BPF"+
		" --system-call-filter='bpf landlock_create_ruleset landlock_add_rule landlock_restrict_self'")
	if dir := m.v1MemoryDir(host); dir != "" { // memory stays charged to the group in which it was allocated
		cmd = exec.Command("sh", append([]string{"-c", `mkdir -p "$0" && echo 0 >"$0/cgroup.procs"; exec "$@"`, dir}, cmd.Args...)...)
	}
	cmd.Stdout, cmd.Stderr = console, console
	if err := cmd.Start(); err != nil {
		m.T.Fatal(err)
	}
	off := make(chan struct{})
	m.off[host] = off
	go func() { cmd.Wait(); close(off) }()
	m.Until("the systemd of "+host, 5*time.Minute, func() bool {
		out, _ := m.on(host, "systemctl is-system-running --wait")
		return strings.Contains(out, "running") || strings.Contains(out, "degraded")
	})
	// A container runs no udev, which would do this. A device that is mounted from this machine is left alone.
	if out, err := m.on(host, "mountpoint -q /dev/net/tun || chmod 666 /dev/net/tun"); err != nil {
		m.Fatalf("%v: %s", err, out)
	}
}

// init is the first process of a host, 0 if it is off.
func (m *machines) init(host string) int {
	for _, pid := range m.PIDs(host) {
		b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		_, rest, _ := strings.Cut(string(b), "\nNSpid:")
		line, _, _ := strings.Cut(rest, "\n")
		if f := strings.Fields(line); len(f) > 1 && f[len(f)-1] == "1" {
			return pid
		}
	}
	return 0
}

// on runs a shell's line on a host as its root does, and returns what it says.
func (m *machines) on(host, line string) (string, error) {
	pid := m.init(host)
	if pid == 0 {
		return "", fmt.Errorf("%s is off", host)
	}
	ctx, cancel := context.WithTimeout(m.T.Context(), 10*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "nsenter", "--all", "--target", strconv.Itoa(pid), "env", "-i", "HOME=/root", "LC_ALL=C.UTF-8", "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "DEBIAN_FRONTEND=noninteractive", "sh", "-ec", "cd; "+line)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	err := cmd.Run()
	return out.String(), err
}

// must is on for what has to work.
func (m *machines) must(host, line string) string {
	m.T.Helper()
	began := time.Now()
	out, err := m.on(host, line)
	m.T.Logf("%6.1f s  %s# %s\n%s", time.Since(began).Seconds(), host, line, out)
	if err != nil {
		journal, _ := m.on(host, "journalctl --no-pager -n 100")
		m.Fatalf("%s# %s: %v\n%s", host, line, err, journal)
	}
	return out
}
