// SPDX-License-Identifier: Apache-2.0

// Package process is one copy of one VM as a process of this host. It gives a replica what it
// runs against, its clock, devices, channel and terminal, and turns it until it ends:
//
//	Primary, Backup   a copy of a VM that has two
//	Alone             a VM without a backup, on this terminal
//
// What the VM is has been decided before: see VM and Copy.
//
// # Why does a primary check the disk's fence but not the switch's?
//
// The store and the switch enforce their fences whether the copy knows it or not. Checking (fencedOut) only ends a
// process that has become useless. A disk's refusal is final, whereas a switch port may be lost and regained. A VM
// without a disk finds out at its next claim.
//
// # Why does booting another kernel cost the backup?
//
// The new kernel would have to travel through the log, in an entry that older peers do not know. A new backup receives
// it with its clone anyway, and until then the guest is only booting. A reset into the same kernel keeps the pair.
//
// # Why does console numbering start afresh in each boot's epoch?
//
// A diverged copy cannot know what the dead primary printed during the part of the log that the copy could not execute,
// so any number it continued from might already be taken. Giving each epoch 2^40 byte numbers needs no memory of past
// output.
package process

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"uuid"

	"tandem/internal/base/certs"
	"tandem/internal/core/ft"
	"tandem/internal/core/replica"
	"tandem/internal/core/replica/report"
	"tandem/internal/core/world"
	"tandem/internal/host"
	"tandem/internal/host/agent"
	"tandem/internal/host/claim"
	"tandem/internal/host/confine"
	"tandem/internal/host/control"
	"tandem/internal/host/control/server"
	"tandem/internal/host/feed"
	"tandem/internal/host/heir"
	"tandem/internal/host/link"
	"tandem/internal/host/ram"
	"tandem/internal/host/site"
	"tandem/internal/host/snapshot"
	"tandem/internal/host/term"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
	"tandem/internal/services/viewer"
)

// VM is a machine and the other ends of its devices.
type VM struct {
	Name    string
	Machine machine.Config
	Slots   []site.Slot
	Console event.DeviceID // that the terminal belongs to
	Loader  *Loader        // of a VM whose disk says what starts; else nil

	NoFreeze bool // snapshots do not freeze the guest's file systems
}

// agentEvents are the events for the reports about the guest agent.
var agentEvents = map[agent.Kind]report.EventKind{agent.Note: report.Operated, agent.Failure: report.Trouble, agent.StillFrozen: report.GuestFrozen}

// Copy is one copy of a VM that has two.
type Copy struct {
	VM
	// OpenEtcd opens the arbiter of a cluster, which a file describes.
	OpenEtcd func(path, vm string) (Arbiter, error)

	Replica replica.Config // but for what follows from the rest
	Engine  *Engine
	Arbiter string // folder on shared storage, or etcd:FILE
	TLS     string // folder with the certificates
	Owner   string // token of this process for its claims; made if empty
	Listen  string // HOST:PORT of this copy
	Dial    string // of the primary
	// Additional lets a backup join beside others. Without it, it waits until the primary has none.
	Additional bool
	// Urgent gives the process the highest priority. HostCPUs are those on which it runs, or empty for any.
	Urgent   bool
	HostCPUs []int
	// KeptMemory is the ram.RAM.File of an earlier copy on this host, or nil.
	KeptMemory *os.File
	// Rehearse has the copy keep testing its disk and its arbiter. With the name of its machine in TestFrames, its taps are tested too.
	Rehearse   bool
	TestFrames string
	Names      string // as in site.Config

	// Files; empty for none.
	Console, Events, Control, Result string
	Snapshots                        string // a folder
	Disks                            site.DiskDir
	Generation                       uuid.UUID // the VM generation ID; zero for the machine's own at a boot, and a new one at a resume
	Resume                           string    // snapshot whose machine a primary goes on with, in place of a boot; empty for none

	// SkipEpochs lets a primary claim further epochs at its start, for as long as a disk or a switch knows a later one, or a shared disk the same.
	SkipEpochs bool

	// Ended, if set, is told the last entry of the log when the VM has ended in order.
	Ended func(last event.Seq)
	// Confine takes from the process what it will not need again.
	Confine func(confine.Needs) error
	Log     *slog.Logger
}

// Primary claims an epoch, the next one if it is 0, and runs the VM from its start. Force
// boots from replicated disks that are stale. It returns the guest's exit code.
func (d *Copy) Primary(ctx context.Context, epoch event.Epoch, force bool) (code int, err error) {
	c, err := d.open()
	if err != nil {
		return 0, err
	}
	defer c.close()
	epoch, devices, err := c.claimAndOpen(epoch, force)
	if err != nil {
		return 0, err
	}
	if epoch > 1 { // it boots again: see machine.Config
		c.Machine.Console = machine.ConsoleStart(epoch)
	}
	defer site.Close(devices)
	if err := c.Confine(c.needs()); err != nil { // before the guest's disk or snapshot is parsed
		return 0, err
	}
	m, err := c.begin()
	if err != nil {
		return 0, err
	}
	l, err := link.Listen(c.Listen, c.tls, c.waker)
	if err != nil {
		return 0, err
	}
	defer l.Close()
	c.connect(l)
	r, err := replica.NewPrimary(c.Replica, c.world, m, epoch, devices)
	if err != nil {
		return 0, err
	}
	return c.run(ctx, r)
}

// Backup follows the primary at Dial, and may become the VM. It returns the guest's exit code.
func (d *Copy) Backup(ctx context.Context) (code int, err error) {
	c, err := d.open()
	if err != nil {
		return 0, err
	}
	defer c.close()
	if err := c.site.Prepare(); err != nil {
		return 0, err
	}
	defer c.site.Release()
	c.tls.Address, c.tls.Name, c.tls.Additional = c.Listen, c.Owner, c.Additional
	c.useKept()
	l, err := link.Dial(c.Dial, c.tls, c.waker)
	if err != nil {
		return 0, err
	}
	defer l.Close()
	c.connect(l)
	r, err := replica.NewBackup(c.Replica, c.world)
	if err == nil {
		err = c.Confine(c.needs())
	}
	if err != nil {
		return 0, err
	}
	return c.run(ctx, r)
}

// Arbiter decides who holds the VM.
type Arbiter interface {
	world.Arbiter
	VariableStore
	// ID tells arbiters of a kind apart.
	ID() string
	// Needs are what a claim opens.
	Needs() confine.Needs
}

// openArbiter opens a folder, or what etcd:FILE describes; kind is part of its name
// to the peer.
func (c *Copy) openArbiter() (a Arbiter, kind string, err error) {
	if path, ok := strings.CutPrefix(c.Arbiter, "etcd:"); ok {
		a, err = c.OpenEtcd(path, c.Name)
		return a, "etcd", err
	}
	a, err = claim.Open(c.Arbiter, c.Name)
	return a, "folder", err
}

// running is a Copy with what it has opened.
type running struct {
	Copy
	clock   *host.Clock
	waker   *host.Waker
	site    *site.Site
	arbiter Arbiter
	store   Arbiter // a second one, so that no claim waits for other work
	saver   *variableSaver
	world   replica.World
	control *server.Server
	agent   *agent.Client
	tls     link.Config
	closers []io.Closer
	memory  *ram.RAM // the guest's, once it is there

	memoryWanted, halted bool // see leaveMemory
}

func (c *running) close() {
	for _, x := range c.closers {
		x.Close()
	}
	c.leaveMemory()
	if err := c.Engine.Close(os.Stderr); err != nil {
		fmt.Fprintf(os.Stderr, "tandem: %v\n", err)
	}
}

func (d *Copy) open() (c *running, err error) {
	d.settle()
	c = &running{Copy: *d, clock: host.NewClock()}
	if c.Owner == "" {
		c.Owner = newOwner()
	}
	if c.waker, err = host.NewWaker(); err != nil {
		return nil, err
	}
	var kind string
	if c.arbiter, kind, err = c.openArbiter(); err != nil {
		return nil, err
	}
	if c.tls.Certificate, c.tls.Peers, err = certs.Load(c.TLS, certs.Replica); err != nil {
		return nil, err
	}
	c.tls.Log, c.tls.Offload, c.tls.Work = c.Log, c.waker.Offload(), c.waker.Work
	c.tls.Timeout = new(atomic.Int64)
	c.tls.Timeout.Store(int64(c.Replica.FT.Timeout))
	if c.Snapshots != "" {
		if err := os.MkdirAll(c.Snapshots, 0o700); err != nil {
			return nil, fmt.Errorf("--snapshots: %w", err)
		}
	}
	c.site = site.New(site.Config{VM: c.Name, Owner: c.Owner, Arbiter: c.arbiter, Slots: c.Slots, Snapshots: c.Snapshots, Disks: c.Disks, Wake: c.waker.Wake, Loop: c.waker,
		TestFrames: c.TestFrames, Names: c.Names, Certificates: c.TLS})
	if c.Loader != nil {
		c.Loader.site = c.site
	}
	console, err := c.openConsole()
	if err != nil {
		return nil, err
	}
	events, err := server.OpenLog(c.Events)
	if err != nil {
		return nil, err
	}
	c.agent = agent.New(c.waker.Wake, func(kind agent.Kind, text string) { events.Report(replica.Event{Kind: agentEvents[kind], Text: text}) })
	c.closers = append(c.closers, c.agent, events)
	if c.store, _, err = c.openArbiter(); err != nil {
		return nil, err
	}
	c.saver = startSaver(c.store, func(text string) { events.Report(replica.Event{Kind: report.Trouble, Text: text}) })
	c.identify(kind)
	c.Replica.Report = func(e replica.Event) {
		events.Report(e)
		if e.Kind == report.CloneSent || e.To == ft.Replaying {
			go c.Engine.ReturnMemory() // the parts of the clone
		}
		if e.To == ft.Replaying { // a claim finds the way to the arbiter open
			go func() { _, _ = c.arbiter.Read() }()
		}
	}
	hub, viewers := term.NewHub(console, c.waker.Wake), viewer.NewHub(c.waker.Wake)
	c.world = replica.World{Dropped: c.site.Dropped(), Clock: c.clock, Quiet: c.waker.Quiet, Loaded: c.waker.Offload().Activate,
		Entropy: host.Entropy{}, Site: c.site, Terminal: hub, Agent: c.agent, Viewers: viewers, RAM: c.newRAM,
		Engine:   func(m *machine.Machine) error { c.sizeTestFrames(m); return c.Engine.Use(m, c.memory) },
		Hardware: c.Engine.Hardware(c.waker.Wake),
		Starts:   c.restarts(c.site, c.Engine, c.waker.Wake), KeepVariables: c.saver.keep}
	archive := feed.NewPort(c.waker.Wake)
	c.world.Archive, c.closers = archive, append(c.closers, archive)
	if c.Control != "" {
		if c.control, err = server.Listen(c.Control, c.waker.Wake, hub.Join); err != nil {
			return nil, err
		}
		c.control.OnScreen(viewers.Join)
		c.control.OnArchive(archive.Serve)
		c.control.OnOrigin(c.site.Origins.Serve)
		c.control.UseAgent(c.agent, !c.NoFreeze)
		c.closers = append(c.closers, c.control)
	}
	return c, c.Replica.FT.Validate()
}

// settle makes this process one that others can rely on.
func (d *Copy) settle() {
	// A terminal's interrupt goes to all processes; a replica ends by its
	// control socket, or with its VM.
	signal.Ignore(os.Interrupt)
	host.LeanHeap()
	host.LeanScheduler()
	if err := host.Prioritize(); err != nil {
		d.Log.Info("can't raise this replica's priority: other work on the host may delay its heartbeats", "err", err)
	}
	if d.Urgent {
		if err := host.PrioritizeFully(); err != nil {
			d.Log.Warn("--failover-time: can't give this copy the highest priority, so other work on the host may cause a failover", "err", err)
		}
	}
	if err := host.Pin(d.HostCPUs); err != nil { // a VM that runs on other CPUs is better than none
		d.Log.Warn("--host-cpus: this host does not offer those CPUs, so the copy runs on any", "err", err)
	}
	if err := heir.Make(); err != nil {
		d.Log.Info("failover will be slower if this copy dies", "err", err)
	}
}

func newOwner() string {
	token := make([]byte, 16)
	rand.Read(token)
	name, _ := os.Hostname()
	return hex.EncodeToString(token) + "@" + strings.Map(printable, name[:min(len(name), 64)])
}

// printable keeps what an owner's name may have.
func printable(r rune) rune {
	if r > ' ' && r < 0x7f {
		return r
	}
	return -1
}

// maxConsoleLog is the most bytes that the log of a console has.
const maxConsoleLog = 8 << 20

func (c *running) openConsole() (io.Writer, error) {
	if c.Console == "" {
		return io.Discard, nil
	}
	file, err := host.OpenLogFile(c.Console, 0o600, maxConsoleLog, maxConsoleLog/2)
	if err != nil {
		return nil, err
	}
	behind := host.NewBehind(file)
	c.closers = append(c.closers, behind, file)
	return behind, nil
}

// identify says which VM this is, so that a peer of another one is refused.
func (c *running) identify(arbiterKind string) {
	cfg := &c.Replica
	cfg.FT.VM, cfg.FT.Name = vmID(c.Name), c.Owner
	cfg.FT.Machine = machine.Version
	cfg.FT.Arbiter = arbiterKind + " " + c.arbiter.ID()
	cfg.Console = c.VM.Console
	for i, s := range c.Slots {
		cfg.FlushesWait = cfg.FlushesWait || s.FlushesWait
		if s.Reads {
			cfg.Reads = cfg.Reads.With(event.DeviceID(i))
		}
	}
}

func vmID(name string) ft.VM {
	id := sha256.Sum256([]byte(name))
	return ft.VM(id[:16])
}

// newRAM maps the guest's memory, for the life of the process.
func (c *running) newRAM(size uint64) (b []byte, err error) {
	if c.memory, err = ram.New(size); err != nil {
		return nil, err
	}
	return c.memory.Bytes(), nil
}

// switchOn chooses what the machine starts, once its disk is this copy's.
func (c *running) switchOn() {
	name, err := c.SwitchOn()
	switch {
	case err != nil:
		c.Replica.Report(replica.Event{Kind: report.Trouble, Text: err.Error()})
	case name != "":
		c.Replica.Report(replica.Event{Kind: report.Operated, Text: "the VM is powered on and boots " + name})
	}
}

// begin goes on with the machine of a snapshot if there is one that fits, or boots.
func (c *running) begin() (*machine.Machine, error) {
	if c.Resume != "" {
		m, err := c.resume()
		if err == nil {
			c.agent.SetClock()
			c.Replica.Resumed = true
			c.Replica.Report(replica.Event{Kind: report.Operated, Text: "the VM resumes from the snapshot " + filepath.Base(c.Resume)})
			return m, nil
		}
		c.Replica.Report(replica.Event{Kind: report.Trouble, Text: fmt.Sprintf("the VM boots, because it can't resume from the snapshot %s: %v", filepath.Base(c.Resume), err)})
	}
	c.switchOn()
	if err := c.CheckCommandLine(); err != nil {
		return nil, err
	}
	if err := c.LoadVariables(c.arbiter, c.Disks); err != nil {
		return nil, err
	}
	return c.boot()
}

func (c *running) resume() (*machine.Machine, error) {
	in, err := snapshot.Open(c.Resume)
	if err != nil {
		return nil, err
	}
	defer in.Close()
	m, err := machine.Restore(in, c.newRAM)
	if err == nil {
		err = sameHardware(m.Config(), c.Machine)
	}
	if err == nil {
		err = m.Reconnect(c.Machine)
	}
	if err == nil {
		m.BeginGeneration(cmp.Or(c.Generation, uuid.New()))
		err = m.CatchUp(c.clock.Wall())
	}
	if err == nil {
		err = c.world.Engine(m)
	}
	if err != nil {
		if c.memory != nil {
			c.memory.Close()
		}
		return nil, err
	}
	c.Machine = m.Config()
	c.Engine.returnMemoryLater()
	return m, nil
}

// sameHardware refuses a machine whose devices have other ends by now.
func sameHardware(was, is machine.Config) error {
	same := func(a, b machine.Device) bool {
		return a.Kind == b.Kind && a.Model == b.Model && (a.Capacity == b.Capacity || a.Kind == machine.CDROMDevice) && a.MAC == b.MAC
	}
	switch {
	case was.Arch != is.Arch || was.Harts != is.Harts || was.RAM != is.RAM:
		return fmt.Errorf("the snapshot has %d vCPUs and %d MiB, but the VM now has %d vCPUs and %d MiB", was.Harts, was.RAM>>20, is.Harts, is.RAM>>20)
	case !slices.EqualFunc(was.Devices, is.Devices, same):
		return errors.New("the VM's disks, their sizes or its network device have changed since the snapshot")
	}
	return nil
}

func (c *running) boot() (*machine.Machine, error) {
	memory, err := c.newRAM(c.Machine.RAM)
	if err != nil {
		return nil, err
	}
	m, err := machine.New(c.Machine, memory)
	if err != nil {
		return nil, err
	}
	if c.Generation != uuid.Nil() {
		m.SetGeneration(c.Generation)
	}
	if err := c.world.Engine(m); err != nil {
		return nil, err
	}
	c.Engine.returnMemoryLater()
	return m, nil
}

// connect gives the copy its channel, and the channel new certificates as they come.
func (c *running) connect(l *link.Link) {
	c.world.Channel = l
	c.control.OnIdentity(func(i control.Identity) error {
		own, peers, err := certs.Read(i.CA, i.Cert, i.Key)
		if err == nil {
			l.Identify(own, peers)
		}
		return err
	})
}

// needs is what the copy may yet need: to claim, to fence and to open devices at a failover,
// and to say how it ended.
func (c *running) needs() confine.Needs {
	n := c.Engine.Needs()
	n.Also(c.arbiter.Needs())
	n.Also(c.site.Needs())
	n.Also(c.waker.Needs())
	n.Address(c.Dial)
	n.Address(c.Listen)
	if c.Resume != "" {
		n.Read = append(n.Read, filepath.Dir(c.Resume))
	}
	for _, path := range []string{c.Control, c.Result} {
		if path != "" {
			n.Write = append(n.Write, filepath.Dir(path))
		}
	}
	return n
}

// run turns the replica until it ends.
func (c *running) run(ctx context.Context, r *replica.Replica) (code int, err error) {
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGTERM)
	defer stop()
	if c.Rehearse && c.control != nil {
		c.rehearse(ctx)
	}
	if c.control != nil {
		c.control.OnRemains(func() (control.Remains, error) { return c.remains(r) })
	}
	err = c.Engine.Loop(ctx, c.clock, c.waker, func() (world.Time, bool) {
		c.control.Serve(r)
		defer c.control.Settle(r)
		if timeout := int64(r.Timers().Timeout); timeout != c.tls.Timeout.Load() {
			c.tls.Timeout.Store(timeout)
		}
		return r.Turn()
	})
	c.halted = errors.Is(r.Err(), replica.ErrHalted)
	c.saver.close(r, reachedEnd(r))
	if err != nil {
		return 0, err
	}
	if err := r.Err(); !errors.Is(err, replica.ErrEnded) {
		return 0, err
	}
	if c.Ended != nil {
		c.Ended(r.Status().Last)
	}
	return r.ExitCode(), nil
}

// claimNext opens the VM's next epoch for this process: the one that it was planned
// for, if that was said.
func (c *running) claimNext(epoch event.Epoch, force bool) (event.Epoch, error) {
	rec, err := c.arbiter.Read()
	if err != nil {
		return 0, err
	}
	if err := c.site.CheckDisks(rec); err != nil && !force {
		return 0, err
	} else if err != nil {
		c.Log.Warn("continuing despite the error", "err", err)
	}
	if epoch == 0 {
		epoch = rec.Epoch + 1
	}
	won, cur, err := c.site.ClaimNow(epoch)
	if err != nil {
		return 0, err
	}
	if !won {
		return 0, fmt.Errorf("epoch %d of this VM belongs to another process (%s): stop that process first", cur.Epoch, cur.Owner)
	}
	return epoch, nil
}

// claimAndOpen claims the epoch of a boot, and opens the devices in it.
func (c *running) claimAndOpen(epoch event.Epoch, force bool) (_ event.Epoch, devices world.Devices, err error) {
	for skipped := 0; ; skipped++ {
		if epoch, err = c.claimNext(epoch, force); err != nil {
			return 0, devices, err
		}
		isBehind := false
		if c.SkipEpochs {
			devices, isBehind, err = c.site.OpenForBoot(epoch)
		} else {
			devices, err = c.site.OpenNow(epoch)
		}
		if !isBehind || skipped == site.MaxSkipped {
			return epoch, devices, err
		}
		epoch++
	}
}
