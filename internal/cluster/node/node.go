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
//   - AddBackup: the same, beside the orders that stand (package processes).
//   - StopBackup: the order is withdrawn and the primary told to detach; the node that
//     obeyed ends what is left.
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
	"context"
	"errors"
	"sync/atomic"

	"github.com/coreos/go-systemd/v22/daemon"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/controller"
	"tandem/internal/cluster/node/access"
	"tandem/internal/cluster/node/addresses"
	"tandem/internal/cluster/node/advice"
	"tandem/internal/cluster/node/archives"
	"tandem/internal/cluster/node/auditing"
	"tandem/internal/cluster/node/bootfiles"
	"tandem/internal/cluster/node/disks"
	"tandem/internal/cluster/node/evidence"
	"tandem/internal/cluster/node/fencing"
	"tandem/internal/cluster/node/forkcontroller"
	"tandem/internal/cluster/node/hardware"
	"tandem/internal/cluster/node/health"
	"tandem/internal/cluster/node/hosts"
	"tandem/internal/cluster/node/ingress"
	"tandem/internal/cluster/node/keyring"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/member"
	"tandem/internal/cluster/node/notifications"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/node/planner"
	"tandem/internal/cluster/node/power"
	"tandem/internal/cluster/node/presence"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/relay"
	"tandem/internal/cluster/node/report"
	"tandem/internal/cluster/node/rescue"
	"tandem/internal/cluster/node/samples"
	"tandem/internal/cluster/node/snapshots"
	"tandem/internal/cluster/node/status"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/node/tiebreakcontroller"
	"tandem/internal/cluster/node/vms"
)

// Node is a running daemon. It connects the parts, and runs their controllers (controllers.go).
type Node struct {
	local      *local.Host
	records    *records.Records
	peers      *peers.Peers
	health     *health.Monitor
	cache      *bootfiles.Cache
	finder     *bootfiles.Finder
	table      *processes.Table
	ingress    *ingress.Ingress
	evidence   *evidence.Collector
	executor   *processes.Executor
	planner    *planner.Planner
	reporter   *status.Reporter
	sampler    *samples.Sampler
	outages    *report.Recorder
	relay      *relay.Relay
	keys       *member.Keys
	admitter   *member.Admitter
	rotation   *member.Rotation
	member     *member.Member
	forks      *forkcontroller.Controller
	catalog    *snapshots.Catalog
	transfer   *snapshots.Transfer
	scheduler  *snapshots.Scheduler
	storage    *disks.Storage
	filler     *disks.Filler
	changer    *hardware.Changer
	drives     *disks.Drives
	verifier   *disks.Verifier
	creator    *vms.Creator
	editor     *vms.Editor
	archives   *archives.Catalog
	shipper    *archives.Shipper
	arrivals   *archives.Arrivals
	rewinder   *archives.Rewinder
	succession *archives.Succession
	hosts      *hosts.Hosts
	rescuer    *rescue.Rescuer
	ties       *tiebreakcontroller.Controller
	fences     *fencing.Devices
	addresses  *addresses.Controller
	agents     *addresses.Agents
	gate       *access.Gate
	trail      *auditing.Trail
	notifier   *notifications.Notifier
	power      *power.Manager
	hub        *api.Hub
	tasks      *tasks.Runner
	announcer  *presence.Announcer
	mover      *planner.Mover

	leaving atomic.Bool        // the host leaves its cluster when this run ends
	restart context.CancelFunc // ends this run; set by Serve
}

// New returns a Node and makes its folders. A part gets only earlier parts, and is complete when it is made.
func New(opt local.Options) (*Node, error) {
	lh, err := local.NewHost(opt)
	if err != nil {
		return nil, err
	}
	rc := records.NewRecords(lh)
	ps := peers.NewPeers(lh, rc)
	n := &Node{local: lh, records: rc, peers: ps, hub: api.NewHub(samples.KeptMessages, access.NarrowMessage)}
	n.announcer = presence.NewAnnouncer(rc)
	n.tasks = tasks.NewRunner(lh, rc, ps)
	n.health = health.NewMonitor(lh, rc)
	n.cache = bootfiles.NewCache(lh, rc, ps, n.tasks)
	n.finder = bootfiles.NewFinder(lh, rc, ps, n.cache)
	n.table = processes.NewTable(lh, rc, n.cache, n.health)
	ring := keyring.New(lh)
	n.ingress = ingress.New(lh, rc, ps, n.health, n.table, ring)
	n.evidence = evidence.NewCollector(lh, rc, n.health, n.table)
	n.planner = planner.NewPlanner(lh, rc, n.health)
	n.mover = planner.NewMover(n.planner, n.tasks)
	n.keys = member.NewKeys(lh, rc, ps, ring)
	n.admitter = member.NewAdmitter(lh, rc, ps, n.keys, ring, n.servePeers)
	n.rotation = member.NewRotation(lh, rc, ps, n.keys, n.table, ring)
	advisor := advice.Advisor{Local: lh, Records: rc, Keyring: ring, Table: n.table, Health: n.health}
	n.reporter = status.NewReporter(rc, n.planner, n.table, n.health, n.hub, advisor)
	n.outages = report.NewRecorder(report.Parts{Local: lh, Records: rc, Peers: ps, Health: n.health, Table: n.table, Evidence: n.evidence})
	n.sampler = samples.NewSampler(lh, rc, ps, n.table, n.health, n.hub, n.outages)
	n.relay = relay.NewRelay(lh, rc, ps, n.table, n.reporter)
	n.catalog = snapshots.NewCatalog(lh, rc, ps, n.table, n.relay)
	n.transfer = snapshots.NewTransfer(lh, rc, ps, n.cache, n.finder, n.catalog, n.tasks)
	n.storage = disks.NewStorage(lh, rc, ps, n.table, n.transfer, n.tasks)
	n.member = member.NewMember(member.Parts{Local: lh, Records: rc, Peers: ps, Keys: n.keys, Admitter: n.admitter, Rotation: n.rotation, Table: n.table, Health: n.health, Keyring: ring,
		Storage: n.storage, OnEvent: func(vm string, e client.Event) { n.hub.Publish("event", client.VMEvent{VM: vm, Event: e}) }})
	n.forks = forkcontroller.NewController(forkcontroller.Parts{Local: lh, Records: rc, Keyring: ring, Member: n.member, Table: n.table, Health: n.health, Storage: n.storage})
	n.filler = disks.NewFiller(disks.Parts{Local: lh, Records: rc, Peers: ps, Finder: n.finder, Table: n.table, Relay: n.relay,
		Catalog: n.catalog, Transfer: n.transfer, Storage: n.storage, Tasks: n.tasks})
	n.scheduler = snapshots.NewScheduler(lh, rc, n.catalog, n.filler.TakeScheduled)
	n.changer = hardware.NewChanger(lh, rc, n.relay, n.filler.Prepare)
	n.drives = disks.NewDrives(rc, n.relay, n.filler, n.changer)
	n.verifier = disks.NewVerifier(lh, rc, n.table, n.relay, n.storage, n.tasks)
	forVMs := vms.Parts{Local: lh, Records: rc, Cache: n.cache, Finder: n.finder, Reporter: n.reporter, Sampler: n.sampler, Relay: n.relay,
		Catalog: n.catalog, Transfer: n.transfer, Scheduler: n.scheduler, Filler: n.filler, Changer: n.changer, Room: n.tasks.Room}
	n.creator, n.editor = vms.NewCreator(forVMs), vms.NewEditor(forVMs)
	n.arrivals = archives.NewArrivals(lh, rc, n.table)
	n.archives, n.shipper = archives.NewCatalog(rc), archives.NewShipper(lh, rc, n.table, n.transfer, n.arrivals)
	n.hosts = hosts.NewHosts(rc, ps, n.forks, n.rotation, n.catalog, n.tasks)
	n.rescuer = &rescue.Rescuer{Advisor: advisor, Forks: n.forks, Hosts: n.hosts, Storage: n.storage, Drives: n.drives}
	n.fences = fencing.NewDevices(lh, rc, ps, n.tasks)
	n.ties = tiebreakcontroller.NewController(tiebreakcontroller.Parts{Local: lh, Records: rc, Peers: ps, Table: n.table, Health: n.health, Devices: n.fences, Forks: n.forks})
	n.executor = processes.NewExecutor(lh, rc, n.cache, n.health, n.table, n.ties)
	n.addresses = addresses.NewController(lh, rc, n.table)
	n.agents = &addresses.Agents{Records: rc, Peers: ps, Controller: n.addresses}
	n.gate = access.NewGate(lh, rc, ps)
	n.trail = auditing.NewTrail(lh, rc, ps)
	n.notifier = notifications.NewNotifier(lh, rc, n.health, n.reporter)
	n.succession = archives.NewSuccession(lh, rc)
	n.rewinder = archives.NewRewinder(archives.Parts{Local: lh, Records: rc, Table: n.table, Snapshots: n.catalog, Tasks: n.tasks, Scheduler: n.scheduler,
		Filler: n.filler, Verifier: n.verifier, Creator: n.creator, Relay: n.relay, Arrivals: n.arrivals,
		Secrets: archives.SecretSetters{Target: n.notifier.PutNotification, Check: n.editor.SetSecret, Agent: n.agents.Restore}})
	n.power = power.NewManager(lh, rc, n.health, n.table, n.planner, n.relay, n.tasks, n.ties)
	return n, nil
}

// TaskKinds lists the kinds of task that the parts have registered.
func (n *Node) TaskKinds() []client.TaskKind { return n.tasks.Kinds() }

// Run serves until ctx ends. VMs run on after it.
func (n *Node) Run(ctx context.Context) (failure error) {
	ctx, cancel := context.WithCancel(ctx)
	defer n.local.Wait()
	defer cancel()
	release, err := n.local.Alone(ctx)
	if err != nil {
		return err
	}
	defer release()
	storedRelease, err := n.checkOwnReleases()
	if err != nil {
		return err
	}
	if err := n.local.FinishLeaving(); err != nil {
		return err
	}
	set, err := local.LoadSettings(n.local.State)
	if err != nil {
		return err
	}
	n.records.SetSettings(set)
	if err := n.member.Load(); err != nil {
		return err
	}
	if err := n.checkPeerReleases(ctx, storedRelease); err != nil {
		return err
	}
	if err := n.forks.Load(ctx); err != nil {
		return err
	}
	if !n.local.Witness {
		if err := n.local.UseAccount(); err != nil {
			return err
		}
		if err := n.ties.Load(); err != nil {
			return err
		}
		n.addresses.Load()
		n.storage.RemoveUnfinished()
		n.storage.Recall()
		n.table.TakeOver()
		n.table.WatchEvents(ctx)
		n.local.Go(func() { n.table.WatchCPUs(ctx) })
	}
	n.transfer.ClearStaging()
	endAPI, err := n.serveAPI(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = n.trail.Save(ctx) }() // the log has the last entries in any case
	defer func() {
		byItself := n.leaving.Load() || ctx.Err() == nil // A request may have ended this run, and its answer says what has happened.
		cancel()
		endAPI(byItself)
	}()
	n.local.StartWork(ctx)
	n.local.Go(func() { n.evidence.Reflect(ctx) })
	metrics, err := n.serveMetrics(ctx)
	if err != nil {
		return err
	}
	if metrics != nil {
		defer metrics.Close()
	}
	daemon.SdNotify(false, daemon.SdNotifyReady)
	defer func() {
		if !n.leaving.Load() && !local.IsFull(failure) {
			_, _ = daemon.SdNotify(false, daemon.SdNotifyStopping) // the daemon ends in any case
		}
	}()
	defer n.member.Close()
	entered := make(chan error, 1)
	if set != nil { // a member waits for the others, and the daemon answers meanwhile
		n.local.Go(func() { entered <- n.member.Rejoin(ctx, set, n.forks) })
	} else {
		n.local.Log.Info("this host is not in a cluster yet: run tandem cluster init or tandem cluster join")
	}
	all := n.newControllers()
	n.local.Go(func() { all.run(ctx) })
	return n.supervise(ctx, all, entered)
}

// supervise enters the cluster again whenever this host has to, and tells systemd that the daemon works.
func (n *Node) supervise(ctx context.Context, all *controllers, entered chan error) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case err := <-entered:
			if errors.Is(err, member.ErrOtherCluster) {
				n.leaving.Store(true)
			}
			if err != nil && ctx.Err() == nil {
				return err
			}
		case <-controller.Next(local.Tick):
		}
		if all.hanging() == "" {
			_, _ = daemon.SdNotify(false, daemon.SdNotifyWatchdog) // systemd notices a failure by itself
		}
		switch left, err := n.member.Supervise(); {
		case err != nil:
			return err
		case left:
			n.local.Go(func() { entered <- n.member.Rejoin(ctx, n.records.Settings(), n.forks) })
		}
	}
}
