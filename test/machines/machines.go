// SPDX-License-Identifier: Apache-2.0

// Package machines runs real daemons on simulated machines, inside a bubble of package synctest.
//
// The stand-ins are the network (network.go), the replicas (replica.go), the drives, which are directories in memory, the reservations of
// shared devices (target.go), and etcd (package etcdtest). Stores and switches are real (shared.go). A World supplies the guests and their LAN. One lock guards it and all machines, and the test
// holds that lock unless it is in Cluster.Meanwhile.
//
// Go's scheduler orders what happens at the same instant, so two runs of one scenario can differ in small ways.
package machines

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"tandem/client"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/etcd/etcdtest"
	"tandem/internal/cluster/lan"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/notify"
	"tandem/internal/cluster/probe"
	"tandem/internal/host/control"
)

// Tick is the time between two steps of the replicas and the World.
const Tick = 100 * time.Millisecond

const diskSize = 1 << 20

// World is what surrounds the machines. Its methods are called with the lock held.
type World interface {
	Tick()
	// Boot is called when a primary has powered its guest on.
	Boot(*Replica)
	// Describe adds to a replica's status what it knows of its guest and its taps.
	Describe(*Replica, *control.Status)
	// Ordered is called before a primary carries out an order.
	Ordered(r *Replica, command control.Command)
	Ask(*Machine, probe.Question) probe.Outcome
	// HearsLAN reports whether anything answers through a machine's bridge.
	HearsLAN(*Machine) bool
	// Carries reports whether the clients' network takes a packet from one machine to another.
	Carries(from, to *Machine) bool
	// Deliver gets each message that a machine tries to send.
	Deliver(*Machine, notify.Message) error
	Logf(format string, args ...any)
	Failf(format string, args ...any)
}

// Cluster is some machines and their network.
type Cluster struct {
	Etcd     etcdtest.Server
	Machines []*Machine

	world        World
	ctx          context.Context
	dir          string
	outside      *outside
	switchPulses map[lan.Pulse]time.Time // when the switch has last had each
	listeners    sync.Map                // of *listener, by address

	mu          sync.Mutex
	lastPID     int
	lastAddress netip.Addr // of a routed card
}

// Machine is a server or a witness.
type Machine struct {
	Name, Address string
	Witness       bool
	Off           bool
	DeadBMC       bool        // its fence device does not answer
	Device        Device      // how that behaves otherwise
	OffLAN        bool        // its port on the clients' network passes nothing, although it has a carrier (PlainLAN)
	DropsPulses   bool        // a firewall in front of it does
	Fenced        int         // how often that has switched it off
	Replicas      []*Replica  // that run
	Stalled       time.Time   // until when they stand still
	Busy          atomic.Bool // its daemon waits for a CPU before each write to its socket

	cluster *Cluster
	daemon  *daemon // the last one
	cut     bool
	silent  atomic.Bool // it is off or cut off
	tunnel  atomic.Bool // its tunnel process runs
}

// Run calls test in a bubble, with the lock held, and then requires that all daemons stop.
func Run(t *testing.T, w World, test func(*Cluster)) {
	dir, err := os.MkdirTemp("/dev/shm", "tandem") // where a flush costs nothing
	if err != nil {
		dir = t.TempDir()
	}
	defer os.RemoveAll(dir)
	outside, stop := startOutside()
	defer stop()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Date(2027, 1, 16, 0, 0, 0, 0, time.UTC)))
		c := &Cluster{world: w, ctx: t.Context(), dir: dir, outside: outside, switchPulses: map[lan.Pulse]time.Time{}, lastPID: 1 << 23} // Linux gives no process such an ID
		c.mu.Lock()
		defer c.mu.Unlock()
		defer c.end()
		go local.Every(c.ctx, Tick, c.tick)
		test(c)
	})
}

func (c *Cluster) tick() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range c.Replicas() {
		r.step()
	}
	c.world.Tick()
}

func (c *Cluster) end() {
	for _, m := range c.Machines {
		m.StopDaemon()
		m.PowerOff()
	}
	c.Sleep(2 * time.Minute) // for the requests that are still waiting
}

// Meanwhile lets the cluster run during something that waits, such as a request to a daemon.
func (c *Cluster) Meanwhile(wait func()) {
	c.mu.Unlock()
	defer c.mu.Lock()
	wait()
}

// Sleep lets the cluster run for some time.
func (c *Cluster) Sleep(d time.Duration) { c.Meanwhile(func() { time.Sleep(d) }) }

// After calls f with the lock held, after some time.
func (c *Cluster) After(d time.Duration, f func()) { time.AfterFunc(d, func() { c.locked(f) }) }

func (c *Cluster) locked(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

// Add starts a machine. The first one creates the cluster, and the others join it.
func (c *Cluster) Add(name string, witness bool) error {
	m := &Machine{Name: name, Address: fmt.Sprint("198.51.100.", len(c.Machines)+1), Witness: witness, cluster: c}
	c.Machines = append(c.Machines, m)
	m.StartDaemon()
	c.Sleep(Tick)
	first := c.Machines[0]
	return m.Ask(func(ctx context.Context, api *client.Client) error {
		if m == first {
			_, err := api.Init(ctx, client.InitRequest{Name: name, Address: m.Address})
			return err
		}
		token, err := first.api().Token(ctx)
		return errors.Join(err, api.Join(ctx, client.JoinRequest{Token: token, Name: name, Address: m.Address}))
	})
}

// Image makes an image that simulated replicas boot, and returns its path.
func (c *Cluster) Image() (string, error) {
	dir := filepath.Join(c.dir, "image")
	manifest := fmt.Appendf(nil, `{"format": 1, "architecture": "riscv64", "disk_size": %d, "sha256": {"kernel": "%x"}}`, diskSize, sha256.Sum256(nil))
	err := os.MkdirAll(dir, 0o700)
	for name, content := range map[string][]byte{"kernel": nil, "image.json": manifest, "disk.raw": make([]byte, diskSize)} {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), content, 0o600))
	}
	return dir, err
}

// Replicas lists those that run on any machine.
func (c *Cluster) Replicas() (list []*Replica) {
	for _, m := range c.Machines {
		list = append(list, m.Replicas...)
	}
	return list
}

// Path names a file of a machine, whose directories are "state" and "run".
func (m *Machine) Path(names ...string) string {
	return filepath.Join(m.cluster.dir, m.Name, filepath.Join(names...))
}

// Ask makes requests at a machine's socket, while the cluster runs.
func (m *Machine) Ask(requests func(context.Context, *client.Client) error) (err error) {
	ctx, cancel := context.WithTimeout(m.cluster.ctx, 2*time.Minute)
	defer cancel()
	m.cluster.Meanwhile(func() { err = requests(ctx, m.api()) })
	return err
}

func (m *Machine) api() *client.Client {
	return client.NewClientOver(&http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return endpoint{m, m.cluster.ctx}.DialContext(ctx, "unix", m.Path("run", client.Socket))
	}})
}

// Read reads etcd from a machine, without its daemon.
func (m *Machine) Read(read func(context.Context, *etcd.Client) error) error {
	cfg, err := etcd.LoadConfig(m.Path("state", local.EtcdFile))
	if err != nil {
		return err
	}
	host := etcd.KeyPair(m.Path("state", local.PKIDir, local.HostPair)) // the file is for replicas, and names no key
	cfg.Guard, cfg.Cert, cfg.Key = "", host.Cert(), host.Key()
	c, _ := m.cluster.Etcd.On(m.cluster.ctx, m.Address).Dial(cfg) // it never fails
	defer c.Close()
	m.cluster.Meanwhile(func() { err = read(m.cluster.ctx, c) })
	return err
}

// PowerOff ends all processes without a word to other machines. The drive is taken away first, so that they leave nothing on it.
func (m *Machine) PowerOff() {
	if m.Off {
		return
	}
	m.Off = true
	m.cluster.rewire()
	m.cluster.check(os.Rename(m.Path(), m.Path()+".off"))
	m.daemon.kill()
	m.tunnel.Store(false)
	for len(m.Replicas) > 0 {
		m.Replicas[0].Kill()
	}
}

// PowerOn boots a machine.
func (m *Machine) PowerOn() {
	if m.Off {
		m.daemon.awaitEnd()
		m.cluster.check(errors.Join(os.RemoveAll(m.Path()), os.Rename(m.Path()+".off", m.Path()), os.RemoveAll(m.Path("run"))))
		m.Off = false
		m.cluster.rewire()
	}
	m.StartDaemon()
}

func (c *Cluster) check(err error) {
	if err != nil {
		c.world.Failf("a simulated machine: %v", err)
	}
}
