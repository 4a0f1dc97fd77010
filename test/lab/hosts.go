// SPDX-License-Identifier: Apache-2.0

package lab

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
	Witness = "w" // a host of this name runs the witness
	Network = 99  // the second byte of the addresses on eth0

	LANGuest   = "10.99.0.50"
	LANNetwork = "tap:db0,bridge=br0"
)

var ThreeMachines = []string{"a", "b", Witness}

// NewTwoServers makes a cluster of two servers, a and b, and a witness. Each has a bridge and a file system of its own,
// so that it can lose power together with all that it has not flushed. Its VMs are on network.
func NewTwoServers(t *testing.T, network string) *Lab {
	t.Helper()
	l := New(t, ThreeMachines...)
	l.Equip(network)
	l.Found(Network, ThreeMachines...)
	return l
}

// Equip gives each host a bridge and a file system, and starts its daemon, which is in no cluster yet.
func (l *Lab) Equip(network string) {
	l.T.Helper()
	if l.Network = network; network != "none" {
		l.AllowTaps()
	}
	for _, m := range l.Members {
		l.AddBridge(m, l.Address(m))
	}
	l.equipDrives()
}

// equipDrives is Equip without the bridges.
func (l *Lab) equipDrives() {
	l.T.Helper()
	// Processes in network namespaces have copies of the mounts, which must follow ours.
	l.Run("mount", "--bind", "--make-shared", l.Dir, l.Dir)
	l.T.Cleanup(func() {
		for _, m := range l.Members {
			l.Crash(m)
		}
		l.Must(unix.Unmount(l.Dir, unix.MNT_DETACH))
	})
	for _, m := range l.Members {
		l.Format(m)
		l.Must(os.Mkdir(l.Path(m, "state"), 0o711))
		l.PowerOn(m)
	}
}

// Format gives a host an empty file system.
func (l *Lab) Format(host string) {
	l.T.Helper()
	l.Run("mkfs.ext4", "-q", "-m", "0", "-E", "lazy_journal_init=1", l.Path(host+".ext4"), cmp.Or(l.DriveSize, "16G"))
}

// Drive is the image of a host's file system, or empty if equip has not made one.
func (l *Lab) Drive(host string) string {
	if _, err := os.Stat(l.Path(host + ".ext4")); err != nil {
		return ""
	}
	return l.Path(host + ".ext4")
}

// AllowTaps runs the replicas as root on a host without udev, where only root can make a tap.
func (l *Lab) AllowTaps() {
	if tun, err := os.Stat("/dev/net/tun"); err == nil && tun.Mode()&0o006 == 0 {
		l.NodeFlags = []string{"--user", ""}
	}
}

// AddBridge moves a host's address to a new bridge, br0.
func (l *Lab) AddBridge(host, address string) {
	l.T.Helper()
	for _, step := range []string{"addr flush dev eth0", "link add br0 type bridge", "link set eth0 master br0",
		"addr add " + address + "/24 dev br0", "link set br0 address 02:00:00:00:00:" + address[8:], "link set br0 up"} {
		l.IP(append([]string{"-n", l.NS(host)}, strings.Fields(step)...)...)
	}
}

// AddNetwork connects all machines to a new switch, whose ports are named PREFIX-MACHINE.
func (l *Lab) AddNetwork(prefix, device string, network int) {
	world, bridge := []string{"-n", l.NS(World), "link", "add"}, prefix+"-switch"
	l.IP(append(world, bridge, "up", "type", "bridge")...)
	for _, m := range l.Members {
		l.IP(append(world, prefix+"-"+m, "master", bridge, "up", "type", "veth", "peer", "name", device, "netns", l.NS(m))...)
		l.IP("-n", l.NS(m), "addr", "add", l.AddressOn(m, network)+"/24", "dev", device)
		l.IP("-n", l.NS(m), "link", "set", device, "up")
	}
}

func (l *Lab) MountDrive(name, dir string) {
	l.Run("mkfs.ext4", "-q", "-m", "0", "-E", "lazy_journal_init=1", l.Path(name+".ext4"), "8G")
	l.Must(os.MkdirAll(dir, 0o711))
	l.Run("mount", "-o", "loop,noinit_itable", l.Path(name+".ext4"), dir)
}

func (l *Lab) Address(host string) string { return l.AddressOn(host, Network) }

func (l *Lab) AddressOn(host string, network int) string {
	return fmt.Sprintf("10.%d.0.%d", network, 11+slices.Index(l.Members, host))
}

// Found makes a cluster of hosts on a network, and returns the token for joining it.
func (l *Lab) Found(network int, hosts ...string) (token string) {
	l.T.Helper()
	token = strings.TrimSpace(l.Ask(hosts[0], "cluster", "init", "--name", hosts[0], "--address", l.AddressOn(hosts[0], network)))
	for _, h := range hosts[1:] {
		l.Ask(h, "cluster", "join", token, "--name", h, "--address", l.AddressOn(h, network))
	}
	return token
}

// StartDaemon starts the daemon or the witness of a host, and waits for its socket.
func (l *Lab) StartDaemon(host string) (cmd *exec.Cmd) {
	l.T.Helper()
	if host == Witness {
		cmd = l.Start(host, append([]string{"witness", "--state", l.Path(host, "state"), "--run", l.Path(host, "run")}, l.Flags[host]...)...)
	} else {
		cmd = l.Node(host, l.Flags[host]...)
	}
	l.Until("the daemon of "+host, 2*time.Minute, func() bool { _, err := os.Stat(l.Path(host, "run", client.Socket)); return err == nil })
	return cmd
}

func (l *Lab) PowerOn(host string) {
	l.T.Helper()
	if image := l.Drive(host); image != "" {
		l.Run("mount", "-o", "loop,noinit_itable", image, l.Path(host, "state"))
	}
	l.IP("-n", l.NS(World), "link", "set", "v-"+host, "up")
	l.IP("-n", l.NS(host), "neigh", "flush", "all") // a kernel that has just booted has no unanswered ARP requests
	l.StartDaemon(host)
}

// The ioctl that stops an ext4 file system at once, and its flag for writing nothing more.
const (
	ext4Shutdown   = 0x8004587d
	ext4NoLogFlush = 2
)

// PowerOff cuts the power of machines. Their processes stop at once, because the rest can take
// longer than a failover. Their links go next, so that no connection is closed in order, and their
// file systems drop what was not flushed.
func (l *Lab) PowerOff(machines ...string) {
	l.T.Helper()
	l.CutPower(machines...)
	l.ClearAway(machines...)
}

// AwaitDown waits until the witness has noticed that a server is down.
func (l *Lab) AwaitDown(host string) {
	l.T.Helper()
	witness := client.NewClient(l.Path(Witness, "run"))
	l.Until(host+" is down", time.Minute, func() bool {
		nodes, err := witness.Nodes(l.T.Context())
		return err == nil && slices.ContainsFunc(nodes, func(n client.NodeInfo) bool { return n.Name == host && n.State != "up" })
	})
}

// CutPower is all that the other machines notice of powerOff.
func (l *Lab) CutPower(machines ...string) {
	l.T.Helper()
	var pids []int
	for _, m := range machines {
		pids = append(pids, l.PIDs(m)...)
	}
	for _, pid := range pids {
		_ = unix.Kill(pid, unix.SIGSTOP) // it may have ended
	}
	for _, m := range machines {
		l.IP("-n", l.NS(World), "link", "set", "v-"+m, "down")
	}
	for _, m := range slices.DeleteFunc(slices.Clone(machines), func(m string) bool { return l.Drive(m) == "" }) {
		dir, err := os.Open(l.Path(m, "state"))
		l.Must(err)
		l.Must(unix.IoctlSetPointerInt(int(dir.Fd()), ext4Shutdown, ext4NoLogFlush))
		l.Must(dir.Close())
	}
}

// ClearAway ends the processes of machines without power, and unmounts their drives. That takes CPU time and I/O
// from the other machines, which a real power cut does not.
func (l *Lab) ClearAway(machines ...string) {
	l.T.Helper()
	for _, m := range machines {
		l.Crash(m)
		if image := l.Drive(m); image != "" {
			l.Until("the file system of "+m+" is unmounted", time.Minute, func() bool { return unix.Unmount(l.Path(m, "state"), 0) == nil })
			l.releaseImage(image)
		}
		l.Must(os.RemoveAll(l.Path(m, "run")))
		l.Run("ip", "netns", "exec", l.NS(m), "ss", "-K", "-t", "-a") // nothing of a connection outlives the kernel
	}
}

// releaseImage makes sure that the next mount of an image reads it again. A process with a private
// copy of our mounts keeps the stopped file system alive, and mount would find it by its file.
func (l *Lab) releaseImage(image string) {
	l.T.Helper()
	if loops, err := exec.Command("losetup", "--associated", image).Output(); err != nil || len(loops) > 0 {
		l.Run("cp", "--sparse=always", image, image+".new")
		l.Must(os.Rename(image+".new", image))
	}
}
