// SPDX-License-Identifier: Apache-2.0

// Package replica is one copy of one VM: it joins a machine, its recorder or
// replayer, the protocol of package ft and a clone in progress, against a world.
//
//	       frames, disks, console            frames, disks, console
//	             ▲ │                               ▲ (only when live)
//	    Release  │ ▼ Record                        │
//	┌────────────┴───────────┐   channel   ┌───────┴────────────────┐
//	│ primary: Recorder ─ ft ├────────────►│ ft ─ Replayer : backup │
//	└───────────┬────────────┘◄────────────┤           │            │
//	         machine            acks       └────────machine─────────┘
//
// A replica is a single loop of turns. A turn drains what arrived, lets the
// protocol decide, runs the machine for a slice of steps and hands on what the
// slice gave rise to. Turn never waits; it says when it wants to be called again.
//
// # Disks
//
// With reads=backup the log has only the location of a read (§4.2). follow.go repeats the read over a read-only connection
// (Site.Follow), as soon as either the log or the backup's guest mentions it, and Replayer.Ready waits for the data. The
// primary parks later writes to those blocks until the backup has read them (writes.go). Reads that fail on the primary, or
// that began before the backup was ready, still go through the log.
//
// In a cluster, each copy also has a write-intent bitmap (services/filedisk/intents.go), from which the two hosts agree on the
// blocks to compare (offer.go). tracked.go clears the bitmap, marks a synchronized backup as current, and fails over on a disk
// error. host/site/diskdir.go manages the files, and each daemon reports its copies to the cluster
// (cluster/node/disks/storage.go).
//
// Each sector has a checksum (services/filedisk/sums.go). A verification (verify.go) has every copy read its disk, and repairs
// those whose data is damaged. Each daemon verifies its snapshots and idle disks (cluster/node/disks/scrub.go), and a store its
// own disks (services/store/verify.go). stall.go drops a backup that holds the VM back, and gives way to one if the primary's
// disk hangs.
//
// Changes to disks reach both copies through the log:
//
//   - resize (resize.go). The disk grows first (event.DiskGrow), and then a Resize entry tells both guests.
//   - attach (medium.go). The primary opens the disk (Site.Insert). A Medium entry gives both machines its size and address,
//     which the backup notes for a failover (Site.Note).
//   - move (move.go). core/world/mirror copies the disk. One Medium entry makes the live copy write to both places, and a
//     second drops the old one.
//   - snapshot (snapshot.go). A Snapshot entry fixes the step. The backup saves memory as of that step while it keeps
//     executing (machine.Saving), and overwritten disk blocks are preserved (filedisk.Frozen) until host/snapshot has copied
//     them.
//   - I/O error (diskerror.go). The error is logged for the guest, or the machine pauses until the request is retried. A lack
//     of space always pauses it (diskfull.go).
package replica

import (
	"cmp"
	"errors"
	"fmt"

	"tandem/internal/core/checkpoint"
	"tandem/internal/core/drops"
	"tandem/internal/core/firewall"
	"tandem/internal/core/ft"
	"tandem/internal/core/migrate"
	"tandem/internal/core/replica/report"
	"tandem/internal/core/world"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
)

// Config is how a replica runs.
type Config struct {
	// FollowsTimeout has a backup take the timeout of its primary, instead of refusing one that differs.
	FollowsTimeout bool

	FT ft.Config
	// Slice is the number of steps that the machine executes in one go, at first: where
	// time passes meanwhile, it follows how fast the machine is.
	Slice event.Step
	// HashEvery is the time between two hash entries of a machine that runs. A hash write-protects up to a fixed number
	// of pages, which is most of its cost, so this bounds the share of the time that hashes take.
	HashEvery ft.Time
	// Console is the one that the terminal belongs to; what others print is dropped.
	Console event.DeviceID
	// Reads are the disks that a backup reads itself, so that the log need not carry what
	// they hold (paper §4.2): as far as both copies say so.
	Reads ft.Slots
	// FlushesWait makes the guest wait for the backups at each flush of a replicated disk, instead of its outputs.
	FlushesWait bool
	// StopOnDiskError keeps an error of a disk from the guest: its machine stops until
	// Resume or ReportDiskErrors.
	StopOnDiskError bool
	// Resumed gives the machine that NewPrimary starts with the host's date, as far as Machine.CatchUp has not.
	Resumed bool
	// ResetOnCrash resets a guest that has crashed; otherwise the crash is only reported.
	ResetOnCrash bool
	// Allow are the firewall's rules at the start. A backup gets its primary's.
	Allow []firewall.Rule
	// SettleEvery is how long a tracked disk remembers a change that is durable on both hosts.
	SettleEvery ft.Time
	// HangTimeout is how long a disk may hold the VM back before it fails over. A backup may do so for half as long.
	HangTimeout ft.Time
	// Checkpoints is for a machine that has them: see WithCheckpoints.
	Checkpoints checkpoint.Config

	// Sink, if set, is given each entry of the log: a recording.
	Sink func(event.Entry) error
	// Loaded, if set, is given the clone of a passive follower, which contains the entries up to seq.
	Loaded func(m *machine.Machine, seq event.Seq) error
	// CloneRate bounds the bytes that a clone sends in a second; 0: what the network
	// takes. CloneShare is the part of the time that it takes from a busy guest in its
	// first round, in thousandths, from 1 to 1000.
	CloneRate, CloneShare int
	// Report is told what happens.
	Report func(Event)
}

// DefaultConfig returns the values of the product but for the identities in FT.
func DefaultConfig() Config {
	return Config{FT: ft.Defaults(), Slice: 10_000, HashEvery: ft.Second, Console: event.UART, CloneShare: 500, SettleEvery: settleEvery,
		HangTimeout: ft.DefaultHangTimeout}
}

// World is what a replica runs against. Channel is nil for a VM without a backup.
type World struct {
	Clock    world.Clock
	Entropy  world.Entropy
	Channel  world.Channel
	Site     world.Site
	Terminal world.Terminal
	// Dropped, if set, counts what the networks drop. The firewall adds to it.
	Dropped *drops.Counter
	// Agent, if set, talks to the guest agent.
	Agent world.Agent
	// Archive, if set, leads to whoever archives the VM.
	Archive world.Archive
	// Viewers, if set, watch the screen of a machine that has one.
	Viewers Viewers
	// Quiet, if set, reports that nothing has come from this world since the turn began: on the
	// channel only if hurried.
	Quiet func(hurried bool) bool
	// Loaded, if set, is told whether requests keep queueing up in the guest. If they do, the world
	// should keep its own work away from the guest's thread, even if that delays it a little.
	Loaded func(bool)
	// RAM supplies zeroed guest memory, for a backup.
	RAM func(size uint64) ([]byte, error)
	// Kept, if set, is what the host has of an earlier copy of the VM. The Channel then says ft.Peer.Reuses.
	Kept *migrate.Kept
	// Engine, if set, chooses what executes a backup's machine.
	Engine func(*machine.Machine) error
	// Hardware, if set, returns what runs a machine on the host's processors.
	Hardware func(*machine.Machine) (checkpoint.Hardware, error)
	// Starts, if set, reads from the VM's disk what a machine starts that was reset.
	Starts func(machine.Config) world.Pending[Start]
	// KeepVariables, if set, is given the flash with the UEFI variables after it has changed. It must not block.
	KeepVariables func(epoch event.Epoch, flash []byte)
}

// Replica is one copy of a VM: what it has whatever its role is.
type Replica struct {
	cfg  Config
	w    World
	now  ft.Time
	role role // what only a backup has, or a primary
	side side // in the protocol; nil while no primary has spoken

	m         *machine.Machine    // nil while a backup has none
	hardware  checkpoint.Hardware // of a machine with checkpoints
	pace      pace
	pause     pause
	slice     slice
	devices   world.Devices
	tracked   [len(world.Devices{}.Disks)]tracked
	pairing   sharedPairing
	held      []heldOutput // external outputs emitted and not known to have left, and what waits behind them
	announcer announcer
	firewall  firewall.Firewall
	inflow    inflow
	outflow   *outflow // nil unless it has handed over, and still passes frames on
	button    button
	keys      keysDown
	limit     int // of the CPU share, set by the operator

	archiver *archiver
	taking   taking   // a snapshot
	freezing freezing // disks, for one
	noting   []world.Pending[bool]
	boots    uint64 // of the VM in place of a copy that had diverged
	msrs     int    // how many of the machine's unknown MSRs have been reported
	grows    uint64 // DiskGrow requests

	archiveReads uint64 // requests of all archivers so far

	claim    pendingClaim
	acting   bool    // act is under way
	lines    []*line // the first is World.Channel
	outgoing []byte  // where the next packet is made
	exit     *event.Exit
	done     error // why the replica ended; nil while it runs
	stats    Stats
}

// role is what a copy is for its VM. A backup that goes live leaves its place to a primary.
type role interface {
	Role() ft.Role
	// poll takes what the world has answered.
	poll()
	// turn gives the machine its turn, and returns when the next one is due.
	turn() (next ft.Time)
	// flush hands on what is to leave now.
	flush()
	// do carries out what the protocol asks of this role alone.
	do(ft.Action)
	// changed follows the protocol's state.
	changed(ft.Changed)
	// claimed takes the arbiter's answer.
	claimed(event.Epoch, ft.Outcome, world.Record)
	connected(*line, ft.Peer)
	disconnected(*line)
	// detector returns nil if nobody is at the other end of a line.
	detector(*line) detector
	message(*line, ft.Message) error
	// packet takes what else the peer sent: parts of a machine or a disk.
	packet(l *line, kind byte, b []byte) error
	// frozen goes on with a snapshot once this copy's disks keep what they hold, or can't.
	frozen(error)
}

// side is what both sides of the protocol are told.
type side interface {
	Actions() []ft.Action
	State() ft.State
	Status() ft.Status
	Share() int
	Timers() ft.Timers
	Deadline() ft.Time
	Fail(now ft.Time, why string)
}

// ErrEnded is returned by Err once the VM has ended by itself.
var ErrEnded = errors.New("the VM has ended")

// ErrHalted is wrapped by Err once this copy has ended and another may go on.
var ErrHalted = errors.New("this copy has halted")

// NewPrimary returns the replica of a machine that starts, or was restored, as
// the owner of an epoch whose devices are open.
func NewPrimary(cfg Config, w World, m *machine.Machine, owned event.Epoch, devices world.Devices) (*Replica, error) {
	cfg.FT.Machine = uint64(m.Config().Version)
	r := newReplica(cfg, w)
	r.m, r.devices = m, devices
	r.findTracked()
	if err := r.prepare(m); err != nil {
		return nil, err
	}
	side, err := ft.NewPrimary(r.now, cfg.FT, owned, 0, replayed(m).Step(), m.LastOutput())
	if err != nil {
		return nil, err
	}
	p := r.lead(side)
	r.pace.start(m, r.now)
	if m.Time() == 0 || cfg.Resumed { // a new machine's date is from when it was put together, which may have taken seconds
		p.catchUpWall()
	}
	if cfg.Resumed {
		r.firewall.Join()
	}
	if err := p.startEngine(0); err != nil {
		return nil, err
	}
	p.reissue(&follower{})
	return r, nil
}

// NewBackup returns a replica that waits for its primary to connect and to send
// its machine.
func NewBackup(cfg Config, w World) (*Replica, error) {
	if err := cfg.FT.Validate(); err != nil {
		return nil, err
	}
	r := newReplica(cfg, w)
	r.role = &backup{Replica: r, follower: follower{opening: w.Site.Follow()}}
	return r, nil
}

func newReplica(cfg Config, w World) *Replica {
	r := &Replica{cfg: cfg, w: w, slice: slice{steps: cfg.Slice}, announcer: announcer{next: ft.Never}, limit: ft.FullShare}
	if w.Channel != nil {
		r.lines = []*line{{Channel: w.Channel}}
	}
	r.w.Dropped = cmp.Or(w.Dropped, new(drops.Counter))
	r.firewall.SetRules(cfg.Allow)
	r.now = r.clock()
	return r
}

func (r *Replica) clock() ft.Time { return r.w.Clock.Now() }

// Err returns why the replica has ended: ErrEnded, an error that wraps
// ErrHalted, or nil while it runs.
func (r *Replica) Err() error { return r.done }

// ExitCode is the guest's, once it has left by ErrEnded.
func (r *Replica) ExitCode() int {
	if r.exit == nil {
		return 0
	}
	return r.exit.Code
}

// Machine returns the copy's machine, nil while a backup has none.
func (r *Replica) Machine() *machine.Machine { return r.m }

// MachineVersion returns the version of the copy's machine, 0 while a backup has none.
func (r *Replica) MachineVersion() uint32 {
	if r.m == nil {
		return 0
	}
	return r.m.Config().Version
}

// Status returns the protocol's view.
func (r *Replica) Status() ft.Status {
	if r.side == nil {
		return ft.Status{State: ft.Receiving}
	}
	return r.side.Status()
}

// Role returns what this copy is now.
func (r *Replica) Role() ft.Role { return r.role.Role() }

// Stats returns the counts so far.
func (r *Replica) Stats() Stats {
	s := r.stats
	if r.hardware != nil {
		s.Ran += r.hardware.CPUTime()
	}
	return s
}

// Turn does what there is to do now and returns when it wants to be called again
// at the latest, at once if that is not in the future.
func (r *Replica) Turn() (at world.Time, ended bool) {
	var next ft.Time
	r.now = r.clock()
	if r.outflow != nil {
		return r.relay()
	}
	inflowDue := r.expireInflow()
	more := r.drainChannel()
	r.poll()
	r.role.flush() // what that gave rise to, acknowledgements and released outputs, does not wait for a slice
	if r.done == nil {
		next = r.role.turn()
	}
	r.act()
	r.role.flush()
	next = min(next, inflowDue, r.archiver.send())
	if more || r.outflow != nil {
		next = r.now
	}
	return next, r.done != nil && r.outflow == nil
}

// poll takes what the world has answered.
func (r *Replica) poll() {
	r.role.poll()
	r.pollNoting()
	r.pollClaim()
	r.pollArchive()
}

func (r *Replica) flush() {
	for _, n := range r.devices.Networks {
		if n != nil {
			n.Flush()
		}
	}
	for _, l := range r.lines {
		l.Flush()
	}
}

// act carries out what the protocol decided, until it has nothing more to say. What
// an action gives rise to comes after those that were decided with it.
func (r *Replica) act() {
	if r.acting {
		return
	}
	r.acting = true
	defer func() { r.acting = false }()
	for r.done == nil && r.side != nil {
		list := r.side.Actions()
		if len(list) == 0 {
			return
		}
		for _, a := range list {
			r.do(a)
		}
	}
}

func (r *Replica) do(a ft.Action) {
	switch a := a.(type) {
	case *ft.Send:
		r.sendMessage(r.lineOf(a.To), a.Message)
		if bye, ok := a.Message.(ft.Bye); ok && bye.Why == ft.Succeeded {
			r.inflow.open(r.lineOf(a.To), r.now)
		}
	case ft.Beat:
		l := r.lineOf(a.To)
		a.Heartbeat.Counter *= ft.SpareBeats + 1
		l.Beat(ft.AppendHeartbeat(nil, a.Heartbeat, l.key))
	case ft.Hangup:
		r.hangup(r.lineOf(a.To))
	case ft.Dial:
		r.lineOf(a.To).Redial()
	case ft.Claim:
		r.claim = pendingClaim{a.Epoch, r.w.Site.Claim(a.Epoch, a.Backups...)}
	case ft.Changed:
		r.changed(a)
	default:
		r.role.do(a)
	}
}

func (r *Replica) changed(c ft.Changed) {
	r.report(Event{Kind: report.StateChanged, From: c.From, To: c.To, Cause: c.Cause, Epoch: c.Epoch, Text: c.Why, Pause: r.pause.follow(c, r.now)})
	r.role.changed(c)
	switch c.To {
	case ft.Off:
		r.done = ErrEnded
	case ft.Halted:
		r.done = HaltError{c.Cause, c.Why}
	}
}

// fail ends this copy: something that it depends on has failed.
func (r *Replica) fail(err error) {
	r.report(Event{Kind: report.Trouble, Text: err.Error()})
	if r.side == nil {
		r.done = fmt.Errorf("%w: %w", ErrHalted, err)
		return
	}
	r.side.Fail(r.now, err.Error())
}

// pendingClaim is one that the arbiter is busy with.
type pendingClaim struct {
	epoch event.Epoch
	won   world.Pending[world.Verdict]
}

func (r *Replica) pollClaim() {
	q := r.claim
	if q.won == nil {
		return
	}
	verdict, err, ok := q.won.Poll()
	if !ok {
		return
	}
	r.claim = pendingClaim{}
	outcome := ft.Lost
	switch {
	case err != nil:
		outcome = ft.Unknown
		r.report(Event{Kind: report.Trouble, Text: "the arbiter can't be reached: " + err.Error()})
	case verdict.Won:
		outcome = ft.Won
	}
	r.role.claimed(q.epoch, outcome, verdict.Record)
}
