// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"tandem/client"
)

// This file has what a lab does to its hosts: their daemons, power, networks and drives.

const (
	labWitness = "w" // a host of this name runs the witness
	labNetwork = 99  // the second byte of the addresses on eth0

	lanGuest   = "10.99.0.50"
	lanNetwork = "tap:db0,bridge=br0"
)

var threeMachines = []string{"a", "b", labWitness}

// newTwoServers makes a cluster of two servers, a and b, and a witness. Each has a bridge and a file system of its own,
// so that it can lose power together with all that it has not flushed. Its VMs are on network.
func newTwoServers(t *testing.T, network string) *lab {
	t.Helper()
	l := newLab(t, threeMachines...)
	l.equip(network)
	l.found(labNetwork, threeMachines...)
	return l
}

// equip gives each host a bridge and a file system, and starts its daemon, which is in no cluster yet.
func (l *lab) equip(network string) {
	l.t.Helper()
	if l.network = network; network != "none" {
		l.allowTaps()
	}
	// Processes in network namespaces have copies of the mounts, which must follow ours.
	l.run("mount", "--bind", "--make-shared", l.dir, l.dir)
	l.t.Cleanup(func() {
		for _, m := range l.members {
			l.crash(m)
		}
		l.must(unix.Unmount(l.dir, unix.MNT_DETACH))
	})
	for _, m := range l.members {
		l.addBridge(m, l.address(m))
		l.format(m)
		l.must(os.Mkdir(l.path(m, "state"), 0o711))
		l.powerOn(m)
	}
}

// format gives a host an empty file system.
func (l *lab) format(host string) {
	l.t.Helper()
	l.run("mkfs.ext4", "-q", "-m", "0", "-E", "lazy_journal_init=1", l.path(host+".ext4"), cmp.Or(l.driveSize, "16G"))
}

// drive is the image of a host's file system, or empty if equip has not made one.
func (l *lab) drive(host string) string {
	if _, err := os.Stat(l.path(host + ".ext4")); err != nil {
		return ""
	}
	return l.path(host + ".ext4")
}

// allowTaps runs the replicas as root on a host without udev, where only root can make a tap.
func (l *lab) allowTaps() {
	if tun, err := os.Stat("/dev/net/tun"); err == nil && tun.Mode()&0o006 == 0 {
		l.nodeFlags = []string{"--user", ""}
	}
}

// addBridge moves a host's address to a new bridge, br0.
func (l *lab) addBridge(host, address string) {
	l.t.Helper()
	for _, step := range []string{"addr flush dev eth0", "link add br0 type bridge", "link set eth0 master br0",
		"addr add " + address + "/24 dev br0", "link set br0 address 02:00:00:00:00:" + address[8:], "link set br0 up"} {
		l.ip(append([]string{"-n", l.ns(host)}, strings.Fields(step)...)...)
	}
}

// addNetwork connects all machines to a new switch, whose ports are named PREFIX-MACHINE.
func (l *lab) addNetwork(prefix, device string, network int) {
	world, bridge := []string{"-n", l.ns(labWorld), "link", "add"}, prefix+"-switch"
	l.ip(append(world, bridge, "up", "type", "bridge")...)
	for _, m := range l.members {
		l.ip(append(world, prefix+"-"+m, "master", bridge, "up", "type", "veth", "peer", "name", device, "netns", l.ns(m))...)
		l.ip("-n", l.ns(m), "addr", "add", l.addressOn(m, network)+"/24", "dev", device)
		l.ip("-n", l.ns(m), "link", "set", device, "up")
	}
}

func (l *lab) mountDrive(name, dir string) {
	l.run("mkfs.ext4", "-q", "-m", "0", "-E", "lazy_journal_init=1", l.path(name+".ext4"), "8G")
	l.must(os.MkdirAll(dir, 0o711))
	l.run("mount", "-o", "loop,noinit_itable", l.path(name+".ext4"), dir)
}

func (l *lab) address(host string) string { return l.addressOn(host, labNetwork) }

func (l *lab) addressOn(host string, network int) string {
	return fmt.Sprintf("10.%d.0.%d", network, 11+slices.Index(l.members, host))
}

// found makes a cluster of hosts on a network, and returns the token for joining it.
func (l *lab) found(network int, hosts ...string) (token string) {
	l.t.Helper()
	token = strings.TrimSpace(l.ask(hosts[0], "cluster", "init", "--name", hosts[0], "--address", l.addressOn(hosts[0], network)))
	for _, h := range hosts[1:] {
		l.ask(h, "cluster", "join", token, "--name", h, "--address", l.addressOn(h, network))
	}
	return token
}

// startDaemon starts the daemon or the witness of a host, and waits for its socket.
func (l *lab) startDaemon(host string) (cmd *exec.Cmd) {
	l.t.Helper()
	if host == labWitness {
		cmd = l.start(host, append([]string{"witness", "--state", l.path(host, "state"), "--run", l.path(host, "run")}, l.flags[host]...)...)
	} else {
		cmd = l.node(host, l.flags[host]...)
	}
	l.until("the daemon of "+host, 2*time.Minute, func() bool { _, err := os.Stat(l.path(host, "run", client.Socket)); return err == nil })
	return cmd
}

func (l *lab) powerOn(host string) {
	l.t.Helper()
	if image := l.drive(host); image != "" {
		l.run("mount", "-o", "loop,noinit_itable", image, l.path(host, "state"))
	}
	l.ip("-n", l.ns(labWorld), "link", "set", "v-"+host, "up")
	l.ip("-n", l.ns(host), "neigh", "flush", "all") // a kernel that has just booted has no unanswered ARP requests
	l.startDaemon(host)
}

// The ioctl that stops an ext4 file system at once, and its flag for writing nothing more.
const (
	ext4Shutdown   = 0x8004587d
	ext4NoLogFlush = 2
)

// powerOff cuts the power of machines. Their processes stop at once, because the rest can take
// longer than a failover. Their links go next, so that no connection is closed in order, and their
// file systems drop what was not flushed.
func (l *lab) powerOff(machines ...string) {
	l.t.Helper()
	l.cutPower(machines...)
	l.clearAway(machines...)
}

// cutPower is all that the other machines notice of powerOff.
func (l *lab) cutPower(machines ...string) {
	l.t.Helper()
	var pids []int
	for _, m := range machines {
		pids = append(pids, l.pids(m)...)
	}
	for _, pid := range pids {
		_ = unix.Kill(pid, unix.SIGSTOP) // it may have ended
	}
	for _, m := range machines {
		l.ip("-n", l.ns(labWorld), "link", "set", "v-"+m, "down")
	}
	for _, m := range slices.DeleteFunc(slices.Clone(machines), func(m string) bool { return l.drive(m) == "" }) {
		dir, err := os.Open(l.path(m, "state"))
		l.must(err)
		l.must(unix.IoctlSetPointerInt(int(dir.Fd()), ext4Shutdown, ext4NoLogFlush))
		l.must(dir.Close())
	}
}

// clearAway ends the processes of machines without power, and unmounts their drives. That takes CPU time and I/O
// from the other machines, which a real power cut does not.
func (l *lab) clearAway(machines ...string) {
	l.t.Helper()
	for _, m := range machines {
		l.crash(m)
		if image := l.drive(m); image != "" {
			l.until("the file system of "+m+" is unmounted", time.Minute, func() bool { return unix.Unmount(l.path(m, "state"), 0) == nil })
			l.releaseImage(image)
		}
		l.must(os.RemoveAll(l.path(m, "run")))
		l.run("ip", "netns", "exec", l.ns(m), "ss", "-K", "-t", "-a") // nothing of a connection outlives the kernel
	}
}

// releaseImage makes sure that the next mount of an image reads it again. A process with a private
// copy of our mounts keeps the stopped file system alive, and mount would find it by its file.
func (l *lab) releaseImage(image string) {
	l.t.Helper()
	if loops, err := exec.Command("losetup", "--associated", image).Output(); err != nil || len(loops) > 0 {
		l.run("cp", "--sparse=always", image, image+".new")
		l.must(os.Rename(image+".new", image))
	}
}
