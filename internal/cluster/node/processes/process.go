// SPDX-License-Identifier: Apache-2.0

package processes

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"tandem/internal/base/release"
	"tandem/internal/cluster/cpushare"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host"
	"tandem/internal/host/control"
)

// process is a replica on this host. Its exported fields are saved, so that the next daemon can adopt it.
type process struct {
	VM      string    `json:"vm"`
	Token   string    `json:"token"`
	Role    string    `json:"role"`
	Epoch   uint64    `json:"epoch"` // that it claims, or would claim
	Address string    `json:"address"`
	PID     int       `json:"pid"`
	Start   uint64    `json:"start"` // clock ticks from boot, tells reused numbers apart
	Began   time.Time `json:"began"`
	Round   int       `json:"round"`         // of its certificates
	Made    time.Time `json:"made,omitzero"` // when its VM was created
	// Release is that of its program. Daemons before 0.11 did not note it.
	Release release.Number `json:"release,omitempty"`
	// Rehearses is always set, because a daemon of release 0.11 that adopts the process reads it.
	Rehearses bool `json:"rehearses,omitempty"`
	// Timeout is the one that it was started with. Daemons whose copies could not change it did not set it.
	Timeout time.Duration `json:"timeout_ns,omitempty"`
	// Watched says that a daemon which notes requests to shut down has seen it run.
	Watched bool `json:"watched,omitempty"`
	// ShutdownAsked is when its guest was last asked to shut down.
	ShutdownAsked time.Time `json:"shutdown_asked,omitzero"`
	// Holder holds its memory after its end.
	Holder memoryHolder `json:"keeper,omitzero"`

	remains  remains
	dir      string // the copy's own
	notes    string // ours
	alive    bool
	ended    time.Time
	stale    time.Time // since when a newer epoch has left it behind
	result   control.Result
	client   *control.Client
	status   control.Status
	heard    time.Time // when it gave that status, or was started or adopted
	since    time.Time // of status.State
	offset   int64     // of events that etcd has
	timedOut time.Time // when it was last seen to have taken its peer for dead after a timeout
	urgent   *bool     // as its priority was last set
	survived uint64    // see registry.Copy
	unasked  bool      // see registry.Copy
	failed   bool      // its failure was counted

	resynced, resyncLeft uint64 // bytes, as they were at progressAt
	progressAt           time.Time

	meter  cpushare.Meter
	supply cpushare.Supply

	eventsWatched bool
	settling      bool // the move of a disk is being ended
}

func (p *process) file(name string) string { return filepath.Join(p.dir, name) }

// note is a file of the daemon's about a process, which the process can't write.
func (p *process) note(name string) string { return filepath.Join(p.notes, name) }

const (
	processFile = "process.json"
	offsetFile  = "events.offset"
)

// leftProcesses returns the processes that an earlier daemon has started. Some may have ended.
func (tb *Table) leftProcesses() (left []*process) {
	list, _ := filepath.Glob(filepath.Join(tb.local.Run, local.NotesDir, "*", processFile))
	for _, path := range list {
		p := &process{notes: filepath.Dir(path)}
		p.dir = tb.local.Folder(filepath.Base(p.notes))
		b, err := os.ReadFile(path)
		if err != nil || json.Unmarshal(b, p) != nil {
			tb.local.Log.Warn("cannot read the record of a replica; if its process still runs, end it by hand", "path", path, "err", err)
			continue
		}
		p.client = control.NewClientVia(tb.local.System.DialContext, p.file("control.sock"))
		if p.PID == 0 { // the daemon ended between its start and the note of it
			p.PID = tb.local.System.FindReplica(p.Token, p.dir)
			p.Start, _ = tb.local.System.StartTime(p.PID)
		}
		left = append(left, p)
	}
	return left
}

// CheckReleases fails if a running copy is too old or too new to be adopted.
func (tb *Table) CheckReleases() error {
	for _, p := range tb.leftProcesses() {
		if !tb.exists(p) {
			continue
		}
		if err := release.Check("the running copy of "+p.VM, p.Release); err != nil {
			return fmt.Errorf("%w; with that release, replace the copy by a migration", err)
		}
	}
	return nil
}

// adopt takes over the processes that an earlier daemon has started.
func (tb *Table) adopt() {
	for _, p := range tb.leftProcesses() {
		b, _ := os.ReadFile(p.note(offsetFile))
		p.offset, _ = strconv.ParseInt(string(b), 10, 64)
		p.alive, p.heard = true, time.Now()
		tb.procs[p.VM] = p
		if !tb.exists(p) {
			p.noteEnd()
			continue
		}
		if !p.Watched {
			p.Watched = true
			_ = local.SaveJSON(p.note(processFile), p) // without it, only a power-off while no daemon runs goes unreported
		}
		tb.local.Log.Info("adopted a replica", "vm", p.VM, "role", p.Role, "pid", p.PID)
	}
}

func (tb *Table) exists(p *process) bool {
	start, is := tb.local.System.StartTime(p.PID)
	return is && start == p.Start
}

func (p *process) noteEnd() {
	p.alive, p.ended, p.result = false, time.Now(), control.LoadResult(p.file("result.json"))
	if file, err := os.Stat(p.file("result.json")); err == nil { // its time stays, if a later daemon notes the end again
		p.unasked = p.result.End == control.EndOff && p.Watched && file.ModTime().Sub(p.ShutdownAsked) > shutdownTime
	}
}

// Poll looks at all processes, and reports whether one has ended or changed its state.
func (tb *Table) Poll() (moved bool) {
	tb.mu.Lock()
	var list []*process
	for _, p := range tb.procs {
		list = append(list, p)
	}
	tb.mu.Unlock()
	var asked sync.WaitGroup
	for _, p := range list {
		if p.alive {
			asked.Go(func() { tb.inspect(p, &moved) })
		} else { // again and again: its heir may have outlived it for a moment
			tb.limits.remove(p.VM)
		}
	}
	asked.Wait()
	return moved
}

// inspect asks one process for its status. That takes a while if the process is stopped.
func (tb *Table) inspect(p *process, moved *bool) {
	is := tb.exists(p)
	var st control.Status
	err := errors.New("not asked")
	if is {
		tb.watchEventsOf(p)
		st, err = p.client.Status()
		tb.passCrashPolicy(p, st)
		tb.passTimers(p, st)
		tb.passRules(p, st)
		tb.passRoute(p, st)
		tb.holdRemains(p, st)
	}
	tb.mu.Lock()
	defer tb.mu.Unlock()
	switch {
	case !is:
		p.noteEnd()
		tb.keepMemory(p)
		*moved = true
	case err == nil:
		if st.Timers.Timeouts > p.status.Timers.Timeouts && p.status.State != "" {
			p.timedOut = time.Now()
		}
		if st.State != p.status.State {
			p.since = time.Now()
		}
		*moved = *moved || st.State != p.status.State || st.Epoch != p.status.Epoch || CrashOf(st).Down != CrashOf(p.status).Down || !sameBackups(st, p.status) ||
			!sameVerification(st, p.status) || st.GuestFrozen != p.status.GuestFrozen || st.LinkLimits() != p.status.LinkLimits()
		if st.Agent = st.Agent.Safe(); reflect.DeepEqual(st.Agent, p.status.Agent) {
			st.Agent = p.status.Agent
		} else {
			*moved = true
		}
		p.status, p.heard = st, time.Now()
		*moved = p.noteResync() || *moved
	}
}

// noteResync takes the progress of a resynchronization, at most once a second: each change is a
// write to etcd. It reports whether there was a change.
func (p *process) noteResync() bool {
	done, left := p.status.ResyncDone, p.status.ResyncLeft
	if p.status.State != control.Syncing && !slices.ContainsFunc(p.status.Backups, func(f control.Follower) bool { return f.State == control.Syncing }) {
		done, left = 0, 0
	}
	if done == p.resynced && left == p.resyncLeft || time.Since(p.progressAt) < local.BeatEvery {
		return false
	}
	p.resynced, p.resyncLeft, p.progressAt = done, left, time.Now()
	return true
}

// shutdownTime is how long after a request to shut down a power-off counts as its answer.
const shutdownTime = time.Hour

// ExpectPowerOff notes that a copy's guest is being asked to shut down.
func (tb *Table) ExpectPowerOff(r Replica) {
	tb.mu.Lock()
	defer tb.mu.Unlock()
	if p := tb.procs[r.VM]; p != nil && p.Token == r.Token {
		p.ShutdownAsked = time.Now()
		if err := local.SaveJSON(p.note(processFile), p); err != nil {
			tb.local.Log.Warn("a request to shut down could not be saved; if this daemon restarts, the power-off is reported", "vm", r.VM, "err", err)
		}
	}
}

// ReportOf returns what a copy says of itself, which is hostile input.
func ReportOf(s control.Status) registry.Copy {
	c := registry.Copy{State: s.State, Program: s.Program, Machine: s.Machine, GuestFrozen: s.GuestFrozen}
	c.Trouble, c.TroubleSlot, c.DiskFull = fmt.Sprintf("%.300s", s.DiskTrouble), s.TroubleSlot, s.DiskFull
	c.Crash = fmt.Sprintf("%.100s", CrashOf(s).Down)
	c.PowerOns = s.PowerOns
	return c
}

// copyRecord returns what is reported to etcd about a process.
func (p *process) copyRecord() registry.Copy {
	c := ReportOf(p.status)
	c.Token, c.Role, c.Epoch, c.Address, c.PID, c.Alive = p.Token, p.Role, p.Epoch, p.Address, p.PID, p.alive
	c.Regrouping = regrouping(p.status)
	c.Resynced, c.ResyncLeft, c.Rehearses = p.resynced, p.resyncLeft, true
	c.LinkLimits, c.Survived = p.status.LinkLimits(), p.survived
	c.Timeout = cmp.Or(p.status.Timers.Timeout, p.Timeout)
	c.CPU, c.Agent = string(p.supply), p.status.Agent
	if ip, err := netip.ParseAddr(p.status.GuestAddress); err == nil && ip.Is4() {
		c.Guest = ip.String()
	}
	if !p.alive {
		c.End, c.Why, c.Cause, c.LastEntry = p.result.End, p.result.Why, p.result.Cause, p.result.LastEntry
		c.Unasked = p.unasked
	}
	return c
}

// start starts a replica. The registry knows of it before it runs.
func (tb *Table) start(ctx context.Context, c *etcd.Client, vm registry.VM, p *process, more ...string) error {
	p.VM, p.dir, p.Began, p.alive = vm.Name, tb.local.Folder(vm.Name), time.Now(), true
	p.Release, p.Watched = release.Current, true
	p.notes = filepath.Join(tb.local.Run, local.NotesDir, vm.Name)
	secrets, err := tb.records.Secrets(ctx, c, vm.Name, p.Role == observe.RolePrimary)
	if err != nil {
		return err
	}
	p.Round, p.Made = secrets.Round, vm.Made
	p.Rehearses, p.heard, p.Timeout = true, p.Began, vm.Spec.Timers().Timeout
	p.urgent = new(vm.Spec.Timers().Urgent)
	if last := tb.procs[vm.Name]; last != nil {
		p.survived = last.survived
	}
	tb.local.RetireConsole(vm)
	if p.Address, err = tb.freeAddress(); err != nil {
		return err
	}
	kept := tb.succeed(p)
	defer kept.Close()
	if err := p.prepare(secrets); err != nil {
		return err
	}
	if err := c.SaveCopy(ctx, vm.Name, tb.records.Self(), p.copyRecord()); err != nil {
		return err
	}
	tb.mu.Lock()
	tb.procs[vm.Name] = p
	tb.mu.Unlock()
	if err := p.run(tb, vm.WithUUID(), kept, more); err != nil {
		tb.mu.Lock()
		p.alive, p.ended, p.result = false, time.Now(), control.Result{End: control.EndFailed, Why: err.Error()}
		tb.mu.Unlock()
		return err
	}
	return nil
}

// prepare makes the directories of a process, and removes those of its predecessor.
func (p *process) prepare(s registry.Secrets) error {
	if err := p.forget(); err != nil {
		return err
	}
	if err := errors.Join(os.MkdirAll(p.file("tls"), 0o700), os.MkdirAll(p.notes, 0o700)); err != nil {
		return err
	}
	return errors.Join(p.saveSecrets(s, nil), local.SaveJSON(p.note(processFile), p))
}

// forget removes all of a process but its events in etcd.
func (p *process) forget() error { return errors.Join(os.RemoveAll(p.dir), os.RemoveAll(p.notes)) }

// run starts the process, in a session of its own: it outlives the daemon.
func (p *process) run(tb *Table, spec vmspec.Spec, kept *os.File, more []string) error {
	log, err := os.Create(p.file("log"))
	if err != nil {
		return err
	}
	defer log.Close()
	cmd, err := tb.replicaCommand(p, spec, more)
	if err != nil {
		return fmt.Errorf("start the %s: %w", p.Role, err)
	}
	cmd.Stdout, cmd.Stderr = log, log
	if kept != nil {
		cmd.ExtraFiles, cmd.Args = []*os.File{kept}, append(cmd.Args, "--kept-memory", "3")
	}
	group, err := tb.limits.open(p.VM, memoryOf(spec))
	if err != nil {
		tb.local.Log.Warn("cannot limit the replica's memory, so it runs without a limit", "vm", p.VM, "err", err)
	}
	defer group.Close()
	user, err := tb.equip(p, spec)
	if err != nil {
		return fmt.Errorf("start the %s: %w", p.Role, err)
	}
	cmd.SysProcAttr = user.Attributes(group, spec)
	pid, err := tb.local.System.Start(cmd, tb.local.Kick)
	if err != nil {
		return fmt.Errorf("start the %s: %w", p.Role, err)
	}
	tb.mu.Lock()
	p.PID = pid
	p.Start, _ = tb.local.System.StartTime(p.PID)
	p.client = control.NewClientVia(tb.local.System.DialContext, p.file("control.sock"))
	tb.mu.Unlock()
	return local.SaveJSON(p.note(processFile), p)
}

// freeAddress finds a port of this host for a copy's channel and heartbeats.
func (tb *Table) freeAddress() (string, error) {
	const ports = local.LastReplicaPort - local.FirstReplicaPort + 1
	for i, at := 0, rand.IntN(ports); i < ports; i++ {
		addr := net.JoinHostPort(tb.records.Settings().Address, strconv.Itoa(local.FirstReplicaPort+(at+i)%ports))
		err := tb.local.System.TryPort(addr)
		if errors.Is(err, syscall.EADDRNOTAVAIL) {
			return "", local.Lacks(tb.records.Settings().Address)
		}
		if err == nil {
			return addr, nil
		}
	}
	return "", fmt.Errorf("no port on %s from %d to %d is free for a replica: stop the programs that use these ports", tb.records.Settings().Address, local.FirstReplicaPort, local.LastReplicaPort)
}

// kill ends a process at once.
func (tb *Table) kill(p *process) error {
	if !tb.exists(p) {
		return nil
	}
	return tb.local.System.Kill(p.PID)
}

// maxEvents are the bytes of a replica's events that are read at a time.
const maxEvents = 1 << 20

// SaveEvents copies new events of the replicas to etcd. The offset is saved afterwards, and an event that is copied twice is
// stored once.
func (tb *Table) SaveEvents(ctx context.Context, c *etcd.Client) {
	for _, p := range tb.procs {
		f, err := host.OpenPlain(p.file("events.jsonl"))
		if err != nil {
			continue
		}
		if st, err := f.Stat(); err == nil && st.Size() < p.offset { // the replica has dropped its older events
			p.offset = 0
		}
		_, _ = f.Seek(p.offset, 0)
		in := bufio.NewReader(io.LimitReader(f, maxEvents))
		before := p.offset
		for range 50 { // the rest next time
			line, err := in.ReadBytes('\n')
			if err != nil {
				break
			}
			var r control.Record
			if json.Unmarshal(line, &r) == nil && records.IsKept(r.Kind) && !p.outlived(tb.records.Seen()) {
				if tb.saveEvent(ctx, c, p.VM, r) != nil {
					break
				}
			}
			p.offset += int64(len(line))
		}
		f.Close()
		if p.offset != before {
			_ = os.WriteFile(p.note(offsetFile), strconv.AppendInt(nil, p.offset, 10), 0o600)
		}
	}
}

// sameVerification reports whether two statuses have the same verification in the same phase.
func sameVerification(a, b control.Status) bool {
	x, y := cmp.Or(a.Verification, &control.Verification{}), cmp.Or(b.Verification, &control.Verification{})
	return x.Number == y.Number && x.Running == y.Running
}

// outlived reports whether a process is a copy of a deleted VM whose name another one has now.
func (p *process) outlived(s *registry.Snapshot) bool {
	if s == nil {
		return false
	}
	v, exists := s.VM(p.VM)
	return exists && v.Made.After(p.Made)
}
