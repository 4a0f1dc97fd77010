// SPDX-License-Identifier: Apache-2.0

// Package oracle compares a guest's network with Linux: the firewall with nftables, the NAT with masquerading, and the resolver with glibc's.
//
// Network namespaces stand for the guest and its peers, so their traffic is a real kernel's. A seed chooses what their programs do.
// docs/run/network.md lists the differences that the tests accept.
package oracle

import (
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"tandem/internal/base/tier"
	"tandem/internal/base/tooltest"
)

// seeds returns how many scenarios a test runs.
func seeds(quick int) uint64 {
	if tier.IsShort() {
		return uint64(quick)
	}
	return 10 * uint64(quick)
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

// check also serves on a machine's thread, where the test can't be ended. Each test has a process of its own.
func check(err error) {
	if err != nil {
		panic(err)
	}
}

// isolated reports whether a test runs in namespaces of its own. If not, it runs the test in those.
func isolated(t *testing.T, programs ...string) bool {
	t.Helper()
	for _, program := range append(programs, "ip") {
		if _, err := exec.LookPath(program); err != nil {
			tooltest.Missing(t, "%s is missing: run make tools", program)
		}
	}
	t.Parallel()
	return tooltest.Isolated(t, 0)
}

// machine is a thread in namespaces of its own.
type machine struct {
	work chan func()
	id   int
}

func newMachine(t *testing.T, namespaces int) *machine {
	m := &machine{work: make(chan func())}
	t.Cleanup(func() { close(m.work) })
	go func() {
		runtime.LockOSThread() // so the thread ends with the goroutine
		for f := range m.work {
			f()
		}
	}()
	m.do(func() {
		check(unix.Unshare(namespaces))
		m.id = unix.Gettid()
	})
	return m
}

func (m *machine) do(f func()) {
	done := make(chan struct{})
	m.work <- func() { f(); close(done) }
	<-done
}

// sh runs a script.
func (m *machine) sh(t *testing.T, lines ...string) {
	t.Helper()
	var out []byte
	var err error
	if m.do(func() { out, err = exec.Command("sh", "-ec", strings.Join(lines, "\n")).CombinedOutput() }); err != nil {
		t.Fatalf("%q: %v: %s", lines, err, out)
	}
}

// tun makes a device, and returns the descriptor at its other end, which does not block.
func (m *machine) tun(t *testing.T, name string) (fd int) {
	m.do(func() {
		fd = must(unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0))
		request := must(unix.NewIfreq(name))
		request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
		check(unix.IoctlIfreq(fd, unix.TUNSETIFF, request))
	})
	m.sh(t, "ip link set "+name+" up")
	return fd
}

// vanish closes a TCP socket without telling its peer.
func vanish(fd int) {
	_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_REPAIR, 1) // it may have ended already
}

func openFiles() int { return len(must(os.ReadDir("/proc/self/fd"))) }
