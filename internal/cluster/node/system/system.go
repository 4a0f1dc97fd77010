// SPDX-License-Identifier: Apache-2.0

// Package system is what a daemon uses of its machine, apart from files and the clock. Linux is the real machine, and
// package test/machines simulates one, so that the same daemon runs on both.
package system

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os/exec"
	"sync"
	"time"

	"tandem/client"
	"tandem/internal/cluster/datapath"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/fence"
	"tandem/internal/cluster/lan"
	"tandem/internal/cluster/notify"
	"tandem/internal/cluster/ocf"
	"tandem/internal/cluster/paths"
	"tandem/internal/cluster/probe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/tunnel"
	"tandem/internal/cluster/uplink"
	"tandem/internal/host/route"
	"tandem/internal/host/tap"
)

// System is a daemon's machine.
type System interface {
	Network
	Devices
	Processes
	Etcd() etcd.Provider
	// Uptime returns the time since the boot, which no setting of the clock changes.
	Uptime() time.Duration
	// Space returns the size and the free space of the file system that has a directory. Both are 0 if they are not known.
	Space(dir string) registry.Space
}

// Network connects a daemon to its clients, its replicas and other machines.
type Network interface {
	// Listen replaces a Unix socket that exists, and lets only the daemon's user connect to it.
	Listen(network, address string) (net.Listener, error)
	DialContext(ctx context.Context, network, address string) (net.Conn, error)
	// TryPort returns why a replica could not listen at an address, for TCP or for UDP.
	TryPort(address string) error
	Deliver(context.Context, client.NotifyTarget, notify.Message) error
	// Fence is fence.Run.
	Fence(context.Context, client.FenceDevice, fence.Action) (off bool, _ error)
	// CallAgent is ocf.Run.
	CallAgent(context.Context, ocf.Call) error
}

// Devices are a machine's network interfaces.
type Devices interface {
	// WatchLinks calls restored when it has put the route to a peer back.
	WatchLinks(self paths.Host, log *slog.Logger, restored func(peer string)) LinkWatch
	WatchBridge(name string, cfg uplink.Config) BridgeWatch
	CheckBridge(tap.Config) error
	RestoreTap(tap.Config) (lost []string, err error)
	// VetRoute is datapath.Vet.
	VetRoute(c route.Config, machines []netip.Addr) datapath.Opinion
	// DropAddress removes an address from all interfaces that have it.
	DropAddress(netip.Addr) error
	// OpenDataPath is datapath.New.
	OpenDataPath(changed func()) DataPath
	OpenTunnel(tunnel.Process) Tunnel
}

// DataPath is a datapath.Server. Read and Write pass one frame through its tunnel endpoint.
type DataPath interface {
	io.ReadWriter
	Keep([]datapath.Card, datapath.Cluster) (map[netip.Addr]datapath.State, error)
	Beacon(ip netip.Addr, uplink string)
	Close()
}

// Tunnel is a tunnel.Process.
type Tunnel interface {
	Keep(address string, cfg tunnel.Config) error
	Connected() []string
	Stop()
}

// LinkWatch is a paths.Watch.
type LinkWatch interface {
	SetPeers(hosts map[string]paths.Host, metered ...string)
	States() []paths.State
	Run(context.Context)
}

// BridgeWatch is an uplink.Watch.
type BridgeWatch interface {
	Look(now time.Time, hosts []netip.Addr, guests []uplink.MAC, bridges int) error
	Answered() time.Time
	Close()
}

// Processes runs replicas.
type Processes interface {
	// Start calls ended when the process has ended.
	Start(cmd *exec.Cmd, ended func()) (pid int, err error)
	// StartTime tells processes with the same ID apart.
	StartTime(pid int) (ticks uint64, exists bool)
	// FindReplica returns the process that was started with a token, as the user who owns dir. It returns 0 if there is none.
	FindReplica(token, dir string) (pid int)
	Kill(pid int) error
	// Locks lists the locks that processes hold on files, as /proc/locks does.
	Locks() string
	// Prioritize gives a replica the highest priority, or the usual one.
	Prioritize(pid int, urgent bool) error
	// WatchFiles calls written after a write to a file that was added, until ctx ends.
	WatchFiles(ctx context.Context, wg *sync.WaitGroup, written func()) (add func(path string) error)
}

// LAN sends the tests of package probe to guests and their neighbours.
type LAN interface {
	// Open returns the function that answers the test frames of other machines, and passes on ARP packets and pulses.
	Open(host string, overhear func(probe.ARP), pulsed func(lan.Pulse)) (serve func(context.Context), err error)
	Ask(context.Context, probe.Question) probe.Outcome
	// Call sends a test frame into some LANs, and returns those of some machines that have replied to one since a time.
	Call(lans []probe.LAN, machines []string, since time.Time) []string
	// AddressToward is lan.AddressToward.
	AddressToward(host string) netip.Addr
	// SendPulse is lan.SendPulse.
	SendPulse(to netip.Addr, p lan.Pulse)
	// ExchangePulses is netswitch.ExchangePulses.
	ExchangePulses(ctx context.Context, switchAddress string, own, other lan.Pulse) (time.Duration, error)
}
