// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os/exec"
	"slices"
	"sync"
	"time"

	"tandem/client"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/lan"
	"tandem/internal/cluster/node"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/notify"
	"tandem/internal/cluster/probe"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
)

// Signal is the order that World.Ordered gets when a daemon kills a copy.
const Signal control.Command = "SIGKILL"

// stopTime is how long a daemon may take to stop.
const stopTime = 30 * time.Second

// daemon is one process of tandem node. It implements system.System and system.LAN.
type daemon struct {
	endpoint
	*Cluster
	stop, kill context.CancelFunc
	ended      chan struct{}
	overhear   func(probe.ARP)
	pulsed     func(lan.Pulse)
	responded  map[string]time.Time // by machine: when it has last answered a Call
	written    func()
	stopsEarly bool
}

// Runs reports whether a machine's daemon does.
func (m *Machine) Runs() bool { return m.daemon != nil && m.daemon.life.Err() == nil }

// StartDaemon starts a daemon, unless the machine is off or has one.
func (m *Machine) StartDaemon() { m.startDaemon(false) }

// StartAndStopDaemon tells a new daemon to stop just when it has connected to etcd.
func (m *Machine) StartAndStopDaemon() {
	m.startDaemon(true)
	m.cluster.Sleep(5 * time.Second)
	m.StopDaemon()
}

func (m *Machine) startDaemon(stopsEarly bool) {
	if m.Off || m.Runs() {
		return
	}
	life, kill := context.WithCancel(m.cluster.ctx)
	run, stop := context.WithCancel(life)
	d := &daemon{endpoint: endpoint{m, life}, Cluster: m.cluster, stop: stop, kill: kill, ended: make(chan struct{}), responded: map[string]time.Time{}, stopsEarly: stopsEarly}
	m.daemon = d
	go func() {
		defer close(d.ended)
		defer kill()
		err := node.Serve(run, local.Options{State: m.Path("state"), Run: m.Path("run"), Witness: m.Witness, Memory: 16 << 30, CPUs: 4,
			Versions: []uint32{17}, Log: slog.New(slog.NewTextHandler(d, nil)), System: machineOf{d}, GuestLAN: d})
		if run.Err() == nil {
			d.locked(func() { d.world.Failf("the daemon of %s has ended by itself: %v", m.Name, err) })
		}
	}()
}

// StopDaemon tells a daemon to stop, and waits for that.
func (m *Machine) StopDaemon() {
	m.daemon.stop()
	m.daemon.awaitEnd()
}

// KillDaemon ends a daemon at once.
func (m *Machine) KillDaemon() {
	m.daemon.kill()
	m.daemon.awaitEnd()
}

func (d *daemon) awaitEnd() {
	d.Meanwhile(func() {
		select {
		case <-d.ended:
		case <-time.After(stopTime):
			panic(fmt.Sprintf("the daemon of %s still runs %v after it was told to stop", d.machine.Name, stopTime)) // no bubble can end with it
		}
	})
}

// Write takes a line of the daemon's log. The daemon may hold its own locks, so World.Logf is called without the cluster's.
func (d *daemon) Write(line []byte) (int, error) {
	if _, text, _ := bytes.Cut(line, []byte(" msg=")); d.life.Err() == nil {
		d.world.Logf("%s: %s", d.machine.Name, bytes.TrimSpace(text))
	}
	return len(line), nil
}

// machineOf completes the system.System of a daemon.
type machineOf struct{ *daemon }

func (m machineOf) Etcd() etcd.Provider {
	return stoppingEtcd{m.Cluster.Etcd.On(m.life, m.machine.Address), m.daemon}
}

type stoppingEtcd struct {
	etcd.Provider
	d *daemon
}

func (e stoppingEtcd) Serve(ctx context.Context, cfg etcd.ServerConfig) (etcd.Embedded, error) {
	member, err := e.Provider.Serve(ctx, cfg)
	if e.d.stopsEarly {
		e.d.stop()
		time.Sleep(Tick)
	}
	return member, err
}

func (d *daemon) Space(string) registry.Space { return registry.Space{Size: 1 << 40, Free: 1 << 39} }
func (d *daemon) Locks() string               { return "" } // the replicas open no disks
func (d *daemon) Prioritize(int, bool) error  { return nil }
func (d *daemon) TryPort(string) error        { return nil } // replicas find each other by their VM too

func (d *daemon) Deliver(_ context.Context, _ client.NotifyTarget, m notify.Message) (err error) {
	d.locked(func() {
		if err = d.life.Err(); err == nil {
			err = d.world.Deliver(d.machine, m)
		}
	})
	return err
}

func (d *daemon) Start(cmd *exec.Cmd, ended func()) (pid int, err error) {
	d.locked(func() {
		if err = d.life.Err(); err == nil {
			d.lastPID++
			pid, err = d.lastPID, d.machine.startReplica(d.lastPID, cmd.Args, ended)
		}
	})
	return pid, err
}

// withReplica calls f with a process of this machine, if it exists.
func (d *daemon) withReplica(pid int, f func(*Replica)) {
	d.locked(func() {
		if at := slices.IndexFunc(d.machine.Replicas, func(r *Replica) bool { return r.pid == pid }); at >= 0 {
			f(d.machine.Replicas[at])
		}
	})
}

func (d *daemon) FindReplica(token, _ string) (pid int) {
	d.locked(func() {
		if at := slices.IndexFunc(d.machine.Replicas, func(r *Replica) bool { return r.Token == token }); at >= 0 {
			pid = d.machine.Replicas[at].pid
		}
	})
	return pid
}

func (d *daemon) StartTime(pid int) (ticks uint64, exists bool) {
	d.withReplica(pid, func(*Replica) { ticks, exists = 1, true })
	return ticks, exists
}

func (d *daemon) Kill(pid int) error {
	d.withReplica(pid, func(r *Replica) {
		if d.life.Err() == nil {
			d.world.Ordered(r, Signal)
			r.Kill()
		}
	})
	return nil
}

func (d *daemon) WatchFiles(_ context.Context, _ *sync.WaitGroup, written func()) func(string) error {
	d.locked(func() { d.written = written })
	return func(string) error { return nil }
}
