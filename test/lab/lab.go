// SPDX-License-Identifier: Apache-2.0

// Package lab runs tandem for the end-to-end tests as its users meet it: the program, real kernels, real sockets and real kills.
// TANDEM names the program.
//
// A [Lab] is a network of hosts with daemons, [Replicas] are the copies of one VM without a cluster, and a [Console] is one guest.
// A [KVMHost] emulates hardware virtualization where there is none. docs/internals/extending.md shows how to write a test.
package lab

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Lab is a network of hosts that are namespaces: a bridge, with the store and the
// switch, in one of its own, and nodes around it.
//
//	tdm-world  10.99.0.1  bridge: store, switch, client
//	tdm-n1…n3  10.99.0.11…13  nodes
type Lab struct {
	T     *testing.T
	name  string // of its namespaces
	Dir   string
	Store *exec.Cmd // of NewCluster

	Program   string   // that Start starts
	TLS       string   // the folder of certificates of its store and switch, if they use TLS
	NodeFlags []string // more of them

	Members []string            // its hosts, in the order of their addresses
	Flags   map[string][]string // more flags for the daemon, by host
	Env     map[string][]string // more environment variables, by host
	Network string              // of the VMs that Create makes

	DriveSize string // of the file systems that Equip makes, if not the usual one

	clients sync.Map    // of the hosts' daemons
	shown   atomic.Bool // the logs have been shown
}

const World = "world"

// NS names a host's namespace.
func (l *Lab) NS(host string) string { return l.name + "-" + host }

// nameLab returns a name that no other lab has, in any process. It begins with TANDEM_LAB.
func nameLab(t *testing.T) string {
	for n := 0; ; n++ {
		name := fmt.Sprint(cmp.Or(os.Getenv("TANDEM_LAB"), "tdm"), n)
		lock := Must(os.Create("/run/tandem-lab-" + name + ".lock"))
		t.Cleanup(func() { _ = lock.Close() })
		if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); err == nil {
			return name
		} else if err != unix.EWOULDBLOCK {
			t.Fatal(err)
		}
	}
}

func New(t *testing.T, hosts ...string) *Lab {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Fatal("this test makes network namespaces: run it as root")
	}
	if _, err := exec.LookPath("ip"); err != nil {
		t.Fatal("this test makes network namespaces: install iproute2")
	}
	dir, err := os.MkdirTemp("", "tdm-") // short: a socket's path has 107 bytes
	if err != nil {
		t.Fatal(err)
	}
	_ = os.Chmod(dir, 0o711) // for replicas with a user of their own
	l := &Lab{T: t, name: nameLab(t), Program: DaemonBinary(t), Dir: dir, Members: hosts, Flags: map[string][]string{}, Env: map[string][]string{}}
	for _, h := range append([]string{World}, hosts...) {
		l.remove(h) // of a run that was cut off
	}
	t.Cleanup(func() {
		if t.Failed() {
			l.showLogs()
		}
		for _, h := range append(hosts, World) {
			l.remove(h)
		}
		os.RemoveAll(dir)
	})
	l.IP("netns", "add", l.NS(World))
	l.IP("-n", l.NS(World), "link", "set", "lo", "up")
	l.IP("-n", l.NS(World), "link", "add", "br0", "type", "bridge")
	l.IP("-n", l.NS(World), "addr", "add", "10.99.0.1/24", "dev", "br0")
	l.IP("-n", l.NS(World), "link", "set", "br0", "up")
	for i, h := range hosts {
		if err := os.Mkdir(l.Path(h), 0o711); err != nil {
			t.Fatal(err)
		}
		l.IP("netns", "add", l.NS(h))
		l.IP("-n", l.NS(h), "link", "set", "lo", "up")
		l.IP("-n", l.NS(World), "link", "add", "v-"+h, "type", "veth", "peer", "name", "eth0", "netns", l.NS(h))
		l.IP("-n", l.NS(World), "link", "set", "v-"+h, "master", "br0", "up")
		l.IP("-n", l.NS(h), "addr", "add", fmt.Sprintf("10.99.0.%d/24", 11+i), "dev", "eth0")
		l.IP("-n", l.NS(h), "link", "set", "eth0", "up")
	}
	return l
}

func (l *Lab) IP(args ...string) {
	l.T.Helper()
	l.Run(append([]string{"ip"}, args...)...)
}

func (l *Lab) Must(err error) {
	l.T.Helper()
	if err != nil {
		l.T.Fatal(err)
	}
}

// Run runs a command on this machine, which must succeed.
func (l *Lab) Run(command ...string) {
	l.T.Helper()
	if out, err := exec.Command(command[0], command[1:]...).CombinedOutput(); err != nil {
		l.T.Fatalf("%s: %v: %s", strings.Join(command, " "), err, out)
	}
}

func (l *Lab) remove(host string) {
	if _, err := os.Stat("/run/netns/" + l.NS(host)); err != nil {
		return
	}
	l.Crash(host)
	_ = exec.Command("ip", "netns", "del", l.NS(host)).Run()
}

func (l *Lab) Path(parts ...string) string {
	return filepath.Join(append([]string{l.Dir}, parts...)...)
}

// Fatalf ends the test with what the processes wrote.
func (l *Lab) Fatalf(format string, args ...any) {
	l.T.Helper()
	l.showLogs()
	l.T.Fatalf(format, args...) // last, so that it is beside the verdict
}

// showLogs logs what the processes wrote, unless that has been done.
func (l *Lab) showLogs() {
	l.T.Helper()
	if l.shown.Swap(true) {
		return
	}
	var out strings.Builder
	for _, pattern := range []string{"*.log", "*/run/vms/*/log", "*/run/vms/*/events.jsonl", "*/state/etcd.log", "*/state/console/*"} {
		list, _ := filepath.Glob(l.Path(pattern))
		for _, path := range list {
			b, _ := os.ReadFile(path)
			fmt.Fprintf(&out, "--- %s\n%s\n", strings.TrimPrefix(path, l.Dir), b[max(0, len(b)-2500):])
		}
	}
	sockets, _ := filepath.Glob(l.Path("*/run/vms/*/control.sock"))
	for _, socket := range sockets {
		b, _ := exec.Command(Binary(l.T), "replica", "ctl", socket, "status").CombinedOutput()
		fmt.Fprintf(&out, "--- %s\n%s\n", strings.TrimPrefix(socket, l.Dir), b)
	}
	l.T.Logf("what the processes wrote:\n%s", &out)
}

// InWorld returns a command that runs in the lab's world.
func (l *Lab) InWorld(command ...string) *exec.Cmd {
	return exec.Command("ip", append([]string{"netns", "exec", l.NS(World)}, command...)...)
}

// Inside calls f on a thread that is in a host's network for that long.
func (l *Lab) Inside(host string, f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		home, err := unix.Open("/proc/thread-self/ns/net", unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if err != nil {
			runtime.UnlockOSThread()
			done <- err
			return
		}
		defer func() {
			// The thread must live on: the kernel would kill the programs that other tests have started from it.
			if unix.Setns(home, unix.CLONE_NEWNET) == nil {
				runtime.UnlockOSThread()
			}
			_ = unix.Close(home)
		}()
		fd, err := unix.Open("/run/netns/"+l.NS(host), unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if err == nil {
			err = unix.Setns(fd, unix.CLONE_NEWNET)
			unix.Close(fd)
		}
		if err == nil {
			err = f()
		}
		done <- err
	}()
	return <-done
}

// Dial connects from the world's namespace.
func (l *Lab) Dial(addr string) (net.Conn, error) { return l.DialFrom(World, addr) }

func (l *Lab) DialFrom(host, addr string) (c net.Conn, err error) {
	err = l.Inside(host, func() (err error) { c, err = net.DialTimeout("tcp", addr, 2*time.Second); return err })
	return c, err
}
