// SPDX-License-Identifier: Apache-2.0

// Package node is the daemon on each host: it makes what operators want come true
// and restores redundancy by itself (paper §3.1, the clustering service).
//
//	etcd ── Snapshot ─► observe ─► cluster.Plan ─► actions that are ours ─► execute ─┐
//	  ▲                                                                              │
//	  └── Copy: what our processes do ◄── poll ◄── control sockets ◄── processes ◄───┘
//
// # Who does what
//
// There is no leader. Every node looks at the same records, plans the same, and
// executes those actions whose executor it is: the owner of the VM's epoch, or the
// host that starts it. What an executor writes (State) is entered only if neither
// that record nor the claim changed since it looked, so an action planned from an
// old look comes to nothing.
//
//   - StartPrimary, ColdRestart: the State names the epoch to claim, then a process
//     `tandem replica primary` is started, which claims exactly that one, or ends.
//   - CloneBackup: the owner writes an order (registry.Backup) with the token of the
//     process to be. The other node obeys: it starts `tandem replica backup`, which
//     dials the primary. An order is obeyed once.
//   - AddBackup: the same, beside the orders that stand (backuporders.go).
//   - StopBackup: the order is withdrawn and the primary told to detach; the node that
//     obeyed ends what is left.
//   - MigrateBackup: the backup is stopped; the next plan clones a new one elsewhere.
//   - SwapRoles, and the second step of MigratePrimary: the primary is told to hand over.
//
// Which copy goes on after a failure is never decided here: the copies do, by the
// arbiter. A node sees the outcome in the claim, reports what it sees of its own
// processes, and ends those that a newer epoch has made meaningless.
//
// # Processes outlive the daemon
//
// A replica runs in a session of its own and is known by two folders:
//
//	RUN/notes/VM/process.json  what was started
//	RUN/vms/VM/control.sock    its control socket
//	RUN/vms/VM/events.jsonl    what happened in it; the daemon carries it to etcd
//	RUN/vms/VM/result.json     its last word
//
// So a daemon that starts adopts what it finds. What was reported as alive and isn't
// found has ended: RUN does not outlive the host's boot.
package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"tandem/api"
	"tandem/cluster"
	"tandem/etcd"
	"tandem/host/uplink"
	"tandem/registry"
)

// Options say how a node runs.
type Options struct {
	State      string // folder that outlives the boot
	Run        string // folder that does not
	Executable string // the tandem binary, for replicas
	Images     string // folder of the images that VMs name without a slash
	Witness    bool   // an etcd member only
	Metrics    string // HOST:PORT for Prometheus; empty: none
	API        string // HOST:PORT of the API and the dashboard, with TLS; empty: the socket only
	APICert    string // files of a certificate for that; empty: the host's, of the cluster's CA
	APIKey     string
	Memory     int64    // bytes offered to VMs
	User       string   // that replicas run as, if the daemon is root's; empty: its own
	NeedUser   bool     // the user must exist
	Confine    string   // of replicas: auto, on or off
	Versions   []uint32 // of machines that copies here can run, the newest last
	Guests     []string // architectures of guests whose code this host translates
	Program    string   // version of this program
	// CertificateLife is of this host's certificates, and of those that it makes for others.
	CertificateLife time.Duration // default: DefaultCertificateLife
	// Calm is how long a new CA waits for members of etcd that are off.
	Calm time.Duration // default: a minute
	LAN  uplink.Config // how bridges are checked
	Log  *slog.Logger

	SecondAddress netip.Addr // of this host, on another network between the hosts
}

// notesDir is where the daemon keeps what it knows of processes, in RUN.
const notesDir = "notes"

const (
	tick      = 250 * time.Millisecond
	loadEvery = 2 * time.Second // without a change
	beatEvery = time.Second
)

// Node is a running daemon.
type Node struct {
	opt  Options
	boot string
	wake chan struct{}
	anew chan struct{} // this host shall leave the cluster for a moment and enter it again
	hub  *api.Hub

	renewing sync.Mutex // one goroutine at a time replaces our certificate and its key
	starting sync.Mutex // held while replicas may be started, and while disks from another host are put into place

	mu       sync.Mutex
	set      *settings // nil: of no cluster yet
	server   *etcd.Server
	client   *etcd.Client
	snap     *registry.Snapshot // newest
	trouble  error              // why etcd is not followed
	hindered error              // why this host can't take part yet
	becoming bool               // a member is being made of this host
	votes    votes
	members  []etcd.Member // of the embedded etcd
	procs    map[string]*process
	// mismatches counts, by VM, copies here that were found to differ from the log.
	mismatches map[string]int
	series     map[string]*series // of copies here, by VM

	snaps snapshotState

	limits  limits
	account *account
	health  health

	bootFiles bootFiles

	news     newsQueue
	survivor survivor
	leaving  atomic.Bool        // the host leaves its cluster when this run ends
	restart  context.CancelFunc // ends this run; set by Serve

	// Of the loop.
	seen       map[string]hostSeen
	beat       *etcd.Heartbeat
	beaten     time.Time
	loaded     time.Time
	changed    bool
	remembered time.Time
	storage    registry.Storage // of this host, as it was last scanned
	measured   time.Time
	doing      map[string]doing
	answers    chan answered
	jobs       chan func(context.Context) // for work
	keeping    busy
	resting    map[string]*SnapshotInfo // that are taken here of VMs that are off, or failed last
	said       map[string]string        // last trouble told of each VM
	told       map[string]string        // last told on the stream, by what it is of
	stopFunc   context.CancelFunc
	wg         sync.WaitGroup
}

// doing is an action under way that no copy shows.
type doing struct {
	kind  cluster.Kind
	until time.Time
}

// New returns a Node and makes its folders.
func New(opt Options) (*Node, error) {
	for _, dir := range []string{opt.State, filepath.Join(opt.State, "console"), filepath.Join(opt.State, snapshotsDir), filepath.Join(opt.State, disksDir), filepath.Join(opt.State, arbiterDir), filepath.Join(opt.State, guardDir),
		opt.Run, filepath.Join(opt.Run, "vms"), filepath.Join(opt.Run, notesDir)} {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return nil, fmt.Errorf("create the node's directories: %w; run as root, or choose other directories with --state and --run", err)
		}
	}
	opt.CertificateLife = cmp.Or(opt.CertificateLife, DefaultCertificateLife)
	opt.Calm = cmp.Or(opt.Calm, time.Minute)
	opt.LAN.Timeout = cmp.Or(opt.LAN.Timeout, uplink.DefaultTimeout)
	return &Node{opt: opt, wake: make(chan struct{}, 1), anew: make(chan struct{}, 1), procs: map[string]*process{}, mismatches: map[string]int{}, seen: map[string]hostSeen{},
		series: map[string]*series{}, told: map[string]string{}, hub: api.NewHub(keptMessages),
		doing: map[string]doing{}, answers: make(chan answered, 1000), jobs: make(chan func(context.Context)), resting: map[string]*SnapshotInfo{}, said: map[string]string{}, boot: bootID() + "." + fmt.Sprint(time.Now().UnixNano())}, nil
}

// Run serves until ctx ends. VMs run on after it.
func (n *Node) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer n.wg.Wait()
	defer cancel()
	release, err := n.alone(ctx)
	if err != nil {
		return err
	}
	defer release()
	if err := n.finishLeaving(); err != nil {
		return err
	}
	if n.set, err = loadSettings(n.opt.State); err != nil {
		return err
	}
	if !n.opt.Witness {
		if n.account, err = findAccount(n.opt.User, n.opt.NeedUser); err != nil {
			return err
		}
		if err := n.account.folders(n.opt.State, n.opt.Run); err != nil {
			return err
		}
		if n.account == nil && os.Geteuid() == 0 {
			n.opt.Log.Info("replicas run as root, restricted only by the sandbox: create a user for them with useradd --system " + DefaultUser)
		}
		if n.limits, err = findLimits("/proc/self/cgroup", cgroupMount); err != nil {
			n.opt.Log.Info("the memory of replicas has no limit", "err", err)
		}
		n.removeUnfinished()
		n.adopt()
	}
	n.tendSnapshots(ctx)
	endAPI, err := n.serveAPI(ctx)
	if err != nil {
		return err
	}
	defer endAPI()
	n.wg.Go(func() { n.feed(ctx) })
	n.wg.Go(func() { n.work(ctx) })
	n.wg.Go(func() { n.watchHealth(ctx) })
	n.wg.Go(func() { n.watchCPUs(ctx) })
	n.wg.Go(func() { n.watchLinks(ctx) })
	n.wg.Go(func() { n.notify(ctx) })
	metrics, err := n.serveMetrics(ctx)
	if err != nil {
		return err
	}
	if metrics != nil {
		defer metrics.Close()
	}
	daemon.SdNotify(false, daemon.SdNotifyReady)
	defer func() {
		if !n.leaving.Load() {
			_, _ = daemon.SdNotify(false, daemon.SdNotifyStopping) // the daemon ends in any case
		}
	}()
	n.mu.Lock()
	set := n.set
	n.mu.Unlock()
	defer n.leave()
	entered := make(chan error, 1)
	if set != nil { // a member waits for the others, and the daemon answers meanwhile
		n.wg.Go(func() { entered <- n.comeBack(ctx, set) })
	} else {
		n.opt.Log.Info("this host is not in a cluster yet: run tandem cluster init or tandem cluster join")
	}
	return n.loop(ctx, entered)
}

func (n *Node) loop(ctx context.Context, entered chan error) error {
	t := time.NewTicker(tick)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case err := <-entered:
			if err != nil {
				return err
			}
		case <-t.C:
		case <-n.wake:
		}
		daemon.SdNotify(false, daemon.SdNotifyWatchdog)
		n.mu.Lock()
		server, client, becoming := n.server, n.client, n.becoming
		n.mu.Unlock()
		select {
		case <-n.anew:
			if client != nil && !becoming {
				n.opt.Log.Info("reconnecting to the cluster, trusting only the new CA")
				n.leave()
				n.wg.Go(func() { entered <- n.comeBack(ctx, n.set) })
				continue
			}
		default:
		}
		if server != nil {
			switch err := server.Failed(); {
			case errors.Is(err, etcd.ErrOut):
				n.opt.Log.Warn("the embedded etcd has stopped, and is being restarted")
				n.leave()
				n.wg.Go(func() { entered <- n.comeBack(ctx, n.set) })
				continue
			case err != nil:
				return err
			}
		}
		switch {
		case client == nil:
			n.poll() // what is here can be seen
		case !becoming:
			n.turn(ctx, client)
		}
	}
}

// enter takes part in the cluster of the settings: the etcd member starts, and the
// connection is made.
func (n *Node) enter(ctx context.Context, set *settings) error {
	var server *etcd.Server
	anew := false // our member was taken out meanwhile
	if err := n.resume(set); err != nil {
		return err
	}
	told, err := n.catchUp(ctx, set)
	if err != nil {
		n.opt.Log.Warn("certificates", "err", err)
	}
	trusted, err := os.ReadFile(n.pki("ca.pem"))
	if err != nil {
		return err
	}
	if set.Embedded && !set.NoMember {
		end := n.meanwhile(ctx, set, told)
		server, anew, err = n.startMember(ctx, set)
		end()
		if err != nil {
			return err
		}
	}
	cfg := set.etcd(n.opt.State)
	client, err := etcd.Dial(cfg)
	if err == nil {
		err = set.share(n.opt.State)
	}
	if err != nil {
		if server != nil {
			server.Close()
		}
		return err
	}
	watch, stop := context.WithCancel(context.WithoutCancel(ctx))
	n.wg.Go(func() { client.Watch(watch, n.kick) })
	n.wg.Go(func() { client.WatchEvents(watch, n.publishEvent) })
	n.wg.Go(func() { n.hearVotes(watch, client, set.Embedded) })
	n.wg.Go(func() { n.tend(watch, client, set, digest(trusted)) })
	n.mu.Lock()
	if n.set != set { // once it is set, it is read without the lock
		n.set = set
	}
	n.server, n.client, n.stopFunc = server, client, stop
	n.beat = client.Heartbeat(set.Name)
	n.beaten, n.loaded = time.Time{}, time.Time{}
	if !set.Witness {
		n.serveJoins(watch)
	}
	n.mu.Unlock()
	if anew { // its number is another one
		return insist(ctx, silent, func() error { return n.register(ctx) })
	}
	return nil
}

// leave ends what enter began.
func (n *Node) leave() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.client == nil {
		return
	}
	n.stopFunc()
	n.client.Close()
	if n.server != nil {
		n.server.Close()
	}
	n.client, n.server, n.beat = nil, nil, nil
	n.votes, n.members = votes{}, nil
}

// kick makes the loop turn and look at etcd.
func (n *Node) kick() {
	n.mu.Lock()
	n.changed = true
	n.mu.Unlock()
	select {
	case n.wake <- struct{}{}:
	default:
	}
}

// turn looks at everything once and does what there is to do.
func (n *Node) turn(ctx context.Context, c *etcd.Client) {
	now := time.Now()
	moved := n.poll()
	moved = n.scanStorage(now) || moved
	n.sample(now)
	n.settleDisks(ctx)
	n.recall(c)
	pressing := n.health.pressing(now)
	if !n.set.Witness && (now.Sub(n.beaten) >= beatEvery || pressing && now.Sub(n.beaten) >= tick/2) {
		if err := n.beat.Beat(ctx, n.alive()); err != nil && !errors.Is(err, etcd.ErrFull) { // of that a prober tells
			n.lost(err)
			return
		}
		n.beaten = now
	}
	n.mu.Lock()
	changed := n.changed
	n.changed = false
	n.mu.Unlock()
	if !changed && !moved && !pressing && now.Sub(n.loaded) < loadEvery {
		return
	}
	s, err := c.Load(ctx)
	if err != nil {
		n.lost(err)
		return
	}
	n.loaded = now
	n.remember(c, now)
	if n.set.Witness {
		n.follow(s)
		n.publish(s, now)
		return
	}
	n.hear(ctx, c)
	n.revive(ctx, c, s)
	n.reportStorage(ctx, c, s)
	n.report(ctx, c, s)
	n.settle(ctx, c, s)
	n.seeHosts(s, now)
	n.tendBootFiles(ctx, s, now)
	d, o, err := n.plan(s, now, n.doing)
	if err != nil {
		n.lost(err)
		return
	}
	n.follow(s)
	n.publish(s, now)
	n.starting.Lock()
	for _, a := range d.Actions {
		if a.By == n.set.Name && !n.waitsForBootFiles(ctx, s, a) {
			n.execute(ctx, c, s, a)
		}
	}
	n.obey(ctx, c, s)
	n.pruneDisks(ctx, c, s)
	n.starting.Unlock()
	n.endMoves(ctx, c, s, d, o)
	n.keepSnapshots(ctx, c, s, now)
	n.keepVerifying(ctx, c, s, now)
	n.carryEvents(ctx, c)
}

// follow makes a look the newest one.
func (n *Node) follow(s *registry.Snapshot) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.trouble != nil {
		n.opt.Log.Info("etcd answers again")
	}
	n.snap, n.trouble = s, nil
}

// lost says that etcd is not followed now. VMs run on.
func (n *Node) lost(err error) {
	defer n.publishInfo()
	n.mu.Lock()
	defer n.mu.Unlock()
	err = n.votes.explain(err)
	if n.trouble == nil || errors.Is(err, etcd.ErrForgot) != errors.Is(n.trouble, etcd.ErrForgot) {
		n.opt.Log.Warn("cannot read the cluster's state: no VM is started, moved or given a new backup, and a VM that loses a copy waits", "err", err)
	}
	n.trouble = err
}

// remember writes down how far etcd has come, and where it is.
func (n *Node) remember(c *etcd.Client, now time.Time) {
	if now.Sub(n.remembered) < beatEvery {
		return
	}
	n.remembered = now
	if s := n.snap; s != nil {
		if err := c.Remember(s.Revision); err != nil {
			n.opt.Log.Warn("could not save etcd's latest revision", "err", err)
		}
	}
	n.mu.Lock()
	members := n.members
	n.mu.Unlock()
	n.useVoters(c, members, nil)
}

// recall adds the voters that this host's own member knows of. A daemon that has just joined may not have
// learned of them, and the only ones that it knows may be the ones that are lost.
func (n *Node) recall(c *etcd.Client) {
	n.mu.Lock()
	lost, known := n.trouble != nil, n.set.urls()
	n.mu.Unlock()
	members := n.survivor.members()
	if lost && slices.ContainsFunc(voters(members), func(m etcd.Member) bool { return m.Client != "" && !slices.Contains(known, m.Client) }) {
		n.useVoters(c, members, known)
	}
}

// useVoters makes the voters among some members, and more URLs, the ones at which this host asks etcd.
func (n *Node) useVoters(c *etcd.Client, members []etcd.Member, urls []string) {
	for _, m := range voters(members) {
		if m.Client != "" && !slices.Contains(urls, m.Client) {
			urls = append(urls, m.Client)
		}
	}
	if len(urls) > 0 && n.set.learn(urls) {
		cfg := n.set.etcd(n.opt.State)
		c.SetEndpoints(cfg.Endpoints)
		err := errors.Join(n.set.save(n.opt.State), n.share(n.set))
		if err != nil {
			n.opt.Log.Warn("could not save etcd's addresses", "err", err)
		}
	}
}

// alive is what this host offers.
func (n *Node) alive() registry.Alive {
	n.mu.Lock()
	defer n.mu.Unlock()
	free := n.opt.Memory
	for vm, p := range n.procs {
		if p.alive && n.snap != nil {
			free -= n.snap.States[vm].Memory + cluster.DefaultPolicy().Overhead
		}
	}
	return registry.Alive{Boot: n.boot, CPUs: runtime.NumCPU(), Memory: n.opt.Memory, Free: max(0, free), Versions: n.opt.Versions, Guests: n.opt.Guests, Health: n.health.report(),
		Lacks: n.bootFiles.lacking(), SeveralBackups: true}
}

// event tells of something that happened to a VM.
func (n *Node) event(ctx context.Context, c *etcd.Client, vm, kind string, epoch uint64, format string, args ...any) {
	n.recordEvent(ctx, c, vm, registry.Event{Kind: kind, Epoch: epoch, Text: fmt.Sprintf(format, args...)})
}

// recordEvent is event for one that has more fields.
func (n *Node) recordEvent(ctx context.Context, c *etcd.Client, vm string, e registry.Event) {
	e.Time, e.Node = time.Now().UTC(), n.set.Name
	n.opt.Log.Info(e.Text, "vm", vm, "kind", e.Kind, "epoch", e.Epoch)
	if err := n.addEvent(ctx, c, vm, e); err != nil {
		n.opt.Log.Warn("could not record an event", "vm", vm, "err", err)
	}
}

// complain tells of trouble once, until it is another one.
func (n *Node) complain(ctx context.Context, c *etcd.Client, vm, text string) {
	if n.said[vm] != text {
		n.said[vm] = text
		n.event(ctx, c, vm, "trouble", 0, "%s", text)
	}
}

// bootID tells boots of the kernel apart.
func bootID() string {
	b, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil || len(b) < 36 {
		return "unknown"
	}
	return string(b[:36])
}
