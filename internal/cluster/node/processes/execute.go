// SPDX-License-Identifier: Apache-2.0

package processes

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/base/release"
	"tandem/internal/cluster"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/bootfiles"
	"tandem/internal/cluster/node/health"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
	"tandem/internal/host/control"
	"tandem/internal/machine/event"
)

// Executor carries out the planned actions that fall to this host, and reports on its replicas. Only the controller of
// the replicas uses it, apart from Alive.
type Executor struct {
	local   *local.Host
	records *records.Records
	cache   *bootfiles.Cache
	health  *health.Monitor
	table   *Table
	ties    TieBreaker

	Doing   map[string]observe.Doing
	answers chan commandResult
}

// TieBreaker is what a handover needs of package tiebreakcontroller.
type TieBreaker interface {
	// PrepareHandover lets the backup of a VM claim it.
	PrepareHandover(vm string) error
}

// NewExecutor connects an Executor to the parts that it uses.
func NewExecutor(lh *local.Host, rc *records.Records, cache *bootfiles.Cache, hm *health.Monitor, table *Table, ties TieBreaker) *Executor {
	return &Executor{local: lh, records: rc, cache: cache, health: hm, table: table, ties: ties, Doing: map[string]observe.Doing{}, answers: make(chan commandResult, 1000)}
}

const (
	// brief is the life after which the end of a copy counts as a failure of what
	// started it.
	brief = time.Minute
	// reachTime is how long an ordered backup may take to reach its primary.
	reachTime = 30 * time.Second
	// lastWords is how long a copy that a newer epoch left behind may take to notice.
	lastWords = 5 * time.Second
	// doneTime is how long what was asked of a process may take to show.
	doneTime = 2 * time.Second
)

// ReportCopies saves the state of this host's replicas in etcd, wherever the records differ from it.
func (ex *Executor) ReportCopies(ctx context.Context, c *etcd.Client, s *registry.Snapshot) {
	for vm, p := range ex.table.procs {
		was, cl := s.Copies[vm][ex.records.Self()], s.Claims[vm]
		if _, exists := s.VM(vm); !exists || was.Token != p.Token && (!p.alive || was.Token == cl.Owner && isOutdated(p, cl)) {
			continue // this host has written a later record, for example when it filled the VM's disks
		}
		p.noteSurvival(s)
		ex.table.mu.Lock()
		now := p.copyRecord()
		now.CPUKnown = p.meter.HasVerdict() && s.Noted.Holds(vm, condition.PrimaryStarved) // otherwise it would only cost a write
		ex.table.mu.Unlock()
		now.Guest = cmp.Or(now.Guest, observe.GuestOf(s, vm, ex.records.Self()))
		if !etcd.HasCopy(s, vm, ex.records.Self(), now) {
			if err := c.SaveCopy(ctx, vm, ex.records.Self(), now); err != nil {
				continue
			}
			if !now.Alive && was.Alive {
				ex.records.Event(ctx, c, vm, "process", p.Epoch, "the %s on %s has ended (%s) %s", p.Role, ex.records.Self(), now.End, now.Why)
			}
			put(s, vm, ex.records.Self(), now)
		}
	}
	ex.reportGone(ctx, c, s)
}

func put(s *registry.Snapshot, vm, node string, c registry.Copy) {
	if s.Copies[vm] == nil {
		s.Copies[vm] = map[string]registry.Copy{}
	}
	s.Copies[vm][node] = c
}

// ClearDeadMark removes an operator's confirmation that this host is dead. If the host falls silent again, that confirmation
// must not count.
func (ex *Executor) ClearDeadMark(ctx context.Context, c *etcd.Client, s *registry.Snapshot) {
	if me, ok := s.Node(ex.records.Self()); ok && me.Dead != "" {
		me.Dead = ""
		if err := c.SaveNode(ctx, s, me); err == nil {
			ex.local.Log.Info("this host was declared dead, and has returned")
		}
	}
}

// reportGone reports the processes that the records list for this host, but that are gone because it has rebooted.
func (ex *Executor) reportGone(ctx context.Context, c *etcd.Client, s *registry.Snapshot) {
	me := ex.records.Self()
	for _, v := range s.VMs {
		is := s.Copies[v.Name][me]
		p := ex.table.procs[v.Name]
		cl := s.Claims[v.Name]
		_, begun := s.States[v.Name]
		owned := begun && cl.Node == me && is.Token != cl.Owner && (p == nil || !p.alive && p.Token != cl.Owner)
		switch {
		case is.Alive && (p == nil || p.Token != is.Token):
		case owned:
			is = registry.Copy{Token: cl.Owner, Role: observe.RolePrimary, Epoch: cl.Epoch}
		default:
			continue
		}
		is.Alive, is.End, is.Why = false, control.EndKilled, "the process is gone"
		if c.SaveCopy(ctx, v.Name, me, is) == nil {
			put(s, v.Name, me, is)
			ex.records.Event(ctx, c, v.Name, "process", is.Epoch, "the copy that ran on %s is gone", me)
		}
	}
}

// UpdateStates records the outcome of earlier actions for the VMs whose primary is here: a backup that is ready or has failed,
// or a start that has failed.
func (ex *Executor) UpdateStates(ctx context.Context, c *etcd.Client, s *registry.Snapshot) {
	for _, v := range s.VMs {
		st, begun := s.States[v.Name]
		p := ex.table.procs[v.Name]
		if !begun || p == nil {
			continue
		}
		next, text := ex.nextState(s, v, observe.WithoutOldFailures(st, v), p)
		if p.alive && p.Token == s.Claims[v.Name].Owner {
			var more string
			next, more = countAlarms(s, v, next, p, time.Now())
			text = client.Joined(text, more)
		}
		if text == "" && sameOrders(next, st) && next.Alarms == st.Alarms {
			continue
		}
		if err := c.SaveState(ctx, s, v.Name, next); err == nil && text != "" {
			p.failed = p.failed || !p.alive
			ex.records.Event(ctx, c, v.Name, "outcome", s.Claims[v.Name].Epoch, "%s", text)
		}
	}
}

// nextState returns the new State of a VM and what has happened, or no text.
func (ex *Executor) nextState(s *registry.Snapshot, v registry.VM, st registry.State, p *process) (registry.State, string) {
	cl := s.Claims[v.Name]
	switch {
	case p.Role == observe.RolePrimary && !p.alive && !p.failed && p.Epoch == st.Epoch && !isOutdated(p, cl) && p.result.End != control.EndOff && p.ended.Sub(p.Began) < brief:
		blame(&st, ex.records.Self())
		return st, fmt.Sprintf("the start on %s failed: %s", ex.records.Self(), p.result.Why)
	case cl.Owner != p.Token || !p.alive:
	case st.Failures > 0 && wasDismissed(st, s.Copies[v.Name][st.FailedOn]):
		st.Failures = 0
		return st, fmt.Sprintf("the primary has dismissed the backup on %s, which is no failure: a new backup is made at once", st.FailedOn)
	case st.Backup != nil && st.Backup.Owner == cl.Owner, len(st.Standing(cl)) > 0:
		return reviewOrders(st, cl, p, s.Copies[v.Name], time.Now())
	case st.Failures > 0 && !v.FT && time.Since(p.Began) > brief:
		st.Failures = 0
		return st, "the VM has been running for a while, so its failure count is reset"
	}
	return st, ""
}

// judgeBackup decides what has become of an ordered backup, from the state of its primary and from what its own host reports.
func judgeBackup(st registry.State, cl registry.Claim, primary string, while time.Duration, c registry.Copy, now time.Time) (registry.State, string) {
	b := *st.Backup
	st.Backup = &b
	age := now.Sub(time.Unix(b.Since, 0))
	ours := c.Token == b.Token
	switch {
	case b.Over != "", ours && !c.Alive && c.End == control.EndOff: // with its VM: nobody has failed
		return st, ""
	case cl.Epoch > b.Epoch && cl.Backups != "":
		b.Over = "the primary lost contact with it and continues with its other backups"
	case cl.Epoch > b.Epoch:
		b.Over = "the primary lost contact with it and continues alone"
	case ours && !c.Alive:
		b.Over = "its process has exited: " + c.End + " " + c.Why
	case primary == stateDropped:
		b.Over = "the primary has dropped it"
	case primary == control.Protected && ours && c.State == control.Replaying && !b.Ready:
		b.Ready, st.Failures = true, 0
		return st, fmt.Sprintf("protected: the backup on %s is ready to take over, %d s after it was requested", b.Host, int(age.Seconds()))
	case primary == control.Solo && min(age, while) > reachTime && !b.Ready:
		b.Over = fmt.Sprintf("it did not reach the primary within %v", reachTime)
	default:
		return st, ""
	}
	if !b.Ready || age < brief {
		blame(&st, b.Host)
	}
	return st, fmt.Sprintf("the backup on %s is lost: %s", b.Host, b.Over)
}

func blame(st *registry.State, host string) {
	st.Failures++
	st.FailedAt, st.FailedOn = time.Now().Unix(), host
}

// Execute carries out an action that falls to this host.
func (ex *Executor) Execute(ctx context.Context, c *etcd.Client, s *registry.Snapshot, a cluster.Action) {
	err := ex.do(ctx, c, s, a)
	switch {
	case err == nil:
		ex.records.ForgetComplaint(a.VM)
		e := client.Event{Kind: "action", Epoch: uint64(a.Epoch), Text: a.String()}
		if a.Kind == cluster.ColdRestart {
			e.Cause = records.CauseColdRestart
		}
		ex.records.RecordEvent(ctx, c, a.VM, e)
		ex.local.Kick()
		return
	case errors.Is(err, etcd.ErrChanged): // stale; the next plan knows better
	default:
		ex.records.Complain(ctx, c, a.VM, fmt.Sprintf("%s: %v", a, err))
	}
	time.AfterFunc(local.Tick/2, ex.local.Kick) // at once, the same plan would fail in the same way
}

func (ex *Executor) do(ctx context.Context, c *etcd.Client, s *registry.Snapshot, a cluster.Action) error {
	v, ok := s.VM(a.VM)
	p := ex.table.procs[a.VM]
	if !ok || event.Epoch(s.Claims[a.VM].Epoch) != a.Epoch || cluster.Revision(v.Revision) != a.Revision {
		return etcd.ErrChanged
	}
	switch a.Kind {
	case cluster.StartPrimary, cluster.ColdRestart:
		return ex.startPrimary(ctx, c, s, a, v)
	case cluster.Delete:
		return ex.deleteVM(ctx, c, s, a, v)
	}
	if p == nil || !p.alive || p.Token != s.Claims[a.VM].Owner {
		return fmt.Errorf("the primary does not run here: %w", etcd.ErrChanged)
	}
	switch a.Kind {
	case cluster.CloneBackup, cluster.MigratePrimary, cluster.AddBackup:
		if change, pending := v.PendingChange(); pending && change.SwapsDisk() { // a new backup needs the disks that the primary has
			return etcd.ErrChanged
		}
		if ex.health.IsFencing() { // the primary would lose that backup, perhaps before it has the tie-breaker
			return etcd.ErrChanged
		}
		return ex.orderBackup(ctx, c, s, a, p)
	case cluster.StopBackup:
		return ex.withdrawOrder(ctx, c, s, a, p)
	case cluster.SwapRoles:
		return ex.handOver(s, a, p)
	case cluster.PowerOff:
		ex.table.ExpectPowerOff(Replica{VM: p.VM, Token: p.Token})
		ex.command(a, p.client.PowerOff)
		return nil
	}
	return fmt.Errorf("unknown action %v", a.Kind)
}

// commandResult is the outcome of a command to a replica.
type commandResult struct {
	action cluster.Action
	err    error
}

// command gives a replica a command that may take a while. The controller continues, and nothing else is planned for the VM
// meanwhile.
func (ex *Executor) command(a cluster.Action, f func() error) {
	ex.Doing[a.VM] = observe.Doing{Kind: a.Kind, Until: time.Now().Add(time.Minute)}
	ex.local.Go(func() {
		err := f()
		if err != nil {
			time.Sleep(local.Tick) // or a refused command is repeated without a pause
		}
		ex.answers <- commandResult{a, err}
		ex.local.Kick()
	})
}

// CollectResults takes the outcomes of the commands that have finished.
func (ex *Executor) CollectResults(ctx context.Context, c *etcd.Client) {
	for {
		select {
		case r := <-ex.answers:
			ex.Doing[r.action.VM] = observe.Doing{Kind: r.action.Kind, Until: time.Now().Add(doneTime)}
			if r.err != nil {
				delete(ex.Doing, r.action.VM)
			}
			if r.err != nil && !ex.handedOver(r.action) {
				ex.records.Complain(ctx, c, r.action.VM, fmt.Sprintf("%s: %v", r.action, r.err))
			}
		default:
			return
		}
	}
}

// handedOver reports whether a handover has happened although the old primary did not answer. Without a store to fence it, it
// may still be asking the arbiter when it is ended.
func (ex *Executor) handedOver(a cluster.Action) bool {
	cl := ex.records.Seen().Claims[a.VM]
	return a.Kind == cluster.SwapRoles && cl.Node == a.To && event.Epoch(cl.Epoch) > a.Epoch
}

func NewToken() string { return rand.Text() }

// startPrimary starts the copy that claims the next epoch. It writes the State first, which only one of two hosts can do.
func (ex *Executor) startPrimary(ctx context.Context, c *etcd.Client, s *registry.Snapshot, a cluster.Action, v registry.VM) error {
	if err := ex.makeRoom(s, v.Name); err != nil {
		return err
	}
	st := s.States[v.Name]
	st.Epoch, st.Revision, st.Version = uint64(a.Epoch)+1, int64(a.Revision), uint32(a.Version)
	v.Spec.CPUModel = observe.CPUModelFor(s, v, ex.records.Self())
	st.CPUs, st.Memory, st.CPUModel = v.Spec.CPUs, v.Spec.Memory, v.Spec.CPUModel
	st.StartedOn, st.StartedIn, st.StartedAt = ex.records.Self(), ex.local.Boot, time.Now().Unix()
	st.SetOrders(nil)
	if err := c.SaveState(ctx, s, v.Name, st); err != nil {
		return err
	}
	p := &process{Token: NewToken(), Role: observe.RolePrimary, Epoch: st.Epoch}
	more := append(ex.versionFlags(st.Version), "--epoch", fmt.Sprint(st.Epoch))
	// The records may lack epochs that a lost server has used. An only server may have been restored, and has nobody to learn them from.
	if len(s.Servers()) == 1 || slices.ContainsFunc(s.Nodes, func(h client.Node) bool { return h.Dead != "" }) {
		more = append(more, "--skip-epochs")
	}
	if v.GenerationID != "" {
		more = append(more, "--generation-id", v.GenerationID)
	}
	switch snap, at := s.Resume(v); {
	case snap != "" && at == ex.records.Self():
		more = append(more, "--resume", filepath.Join(ex.local.SnapshotsOf(v.Name), snap))
	case snap != "":
		ex.records.Event(ctx, c, v.Name, "trouble", st.Epoch, "the VM boots from its disks instead of resuming, because it starts on %s and the memory of the snapshot %s is on %s", ex.records.Self(), snap, at)
	}
	err := ex.table.start(ctx, c, v, p, more...)
	if s.Provisionings[v.Name].Whole { // it counts for one start, and no more in the next epoch
		_ = c.SaveSide[registry.Provisioning](ctx, s, v, nil)
	}
	if err != nil && ex.table.procs[v.Name] != p { // not even begun: nothing will end and tell
		blame(&st, ex.records.Self())
		return errors.Join(err, c.SaveState(ctx, s, v.Name, st))
	}
	return err
}

// versionFlags makes a primary boot an older machine version than its program would choose, while most hosts cannot run the
// newer one. A backup gets its version with the clone.
func (ex *Executor) versionFlags(version uint32) []string {
	if newest := ex.local.Versions[len(ex.local.Versions)-1]; version == 0 || version == newest {
		return nil
	}
	return []string{"--machine-version", fmt.Sprint(version)}
}

// makeRoom ends this host's copy of a VM if it is from an older epoch, and fails if any other copy is in the way.
func (ex *Executor) makeRoom(s *registry.Snapshot, vm string) error {
	p := ex.table.procs[vm]
	if p == nil || !p.alive {
		return nil
	}
	if !isOutdated(p, s.Claims[vm]) || p.wanted(s) {
		return errors.New("a copy of the VM is already running on this host")
	}
	if err := ex.table.kill(p); err != nil {
		return err
	}
	return fmt.Errorf("an older copy of the VM is still being stopped on this host: %w", etcd.ErrChanged)
}

// isOutdated reports whether a process is from an older epoch. It can never continue, unless it is a backup whose order still
// stands.
func isOutdated(p *process, cl registry.Claim) bool {
	return p.Token != cl.Owner && cl.Epoch >= p.Epoch
}

// deleteVM removes a VM from the records. Without proof that its copies have ended, it first claims the next epoch, so that
// none of them can continue. The claim stays.
func (ex *Executor) deleteVM(ctx context.Context, c *etcd.Client, s *registry.Snapshot, a cluster.Action, v registry.VM) error {
	if a.Evidence != cluster.ProvenDead {
		if err := c.TakeEpoch(ctx, v.Name, uint64(a.Epoch)+1, NewToken()); err != nil {
			return err
		}
	}
	return c.ForgetVM(ctx, s, v.Name)
}

// FollowOrders starts the backups that other hosts have ordered here, and ends the copies that are no longer needed.
func (ex *Executor) FollowOrders(ctx context.Context, c *etcd.Client, s *registry.Snapshot) {
	ex.table.freeKeptMemory(s, ex.Alive().Free)
	for vm, p := range ex.table.procs {
		ex.endStale(s, p)
		if _, wanted := s.VM(vm); !wanted && !p.alive && time.Since(p.ended) > lastWords {
			_, _ = p.forget(), ex.local.RemoveVMKey(vm)
			ex.table.mu.Lock()
			delete(ex.table.procs, vm)
			delete(ex.table.counts, vm)
			delete(ex.Doing, vm)
			ex.table.mu.Unlock()
		}
	}
	for _, v := range s.VMs {
		if !ordered(s, v, ex.records.Self()) || s.MayBeNewer(v, ex.records.Self()) || !ex.cache.NeedBootFiles(ctx, s, v.Spec).Ready {
			continue
		}
		b, _ := observe.OrderOn(s, v.Name, ex.records.Self())
		if err := ex.startBackup(ctx, c, s, v, b); err != nil && !errors.Is(err, etcd.ErrChanged) {
			ex.records.Complain(ctx, c, v.Name, "the backup on "+ex.records.Self()+": "+err.Error())
		}
	}
}

// ordered reports whether a host should start the backup of a VM. A VM that is switched off may still have an old order.
func ordered(s *registry.Snapshot, v registry.VM, host string) bool {
	b, stands := observe.OrderOn(s, v.Name, host)
	return stands && v.Power && !b.Reached && !s.Claims[v.Name].Names(b.Token) && s.Copies[v.Name][host].Token != b.Token
}

func (ex *Executor) startBackup(ctx context.Context, c *etcd.Client, s *registry.Snapshot, v registry.VM, b registry.Backup) error {
	if last := ex.table.procs[v.Name]; last != nil && last.alive && last.remains.conn != nil && !last.stale.IsZero() {
		return etcd.ErrChanged // it may be passing frames on, or leaving its memory; endStale sets the limit
	}
	if err := ex.makeRoom(s, v.Name); err != nil {
		return err
	}
	p := &process{Token: b.Token, Role: observe.RoleBackup, Epoch: b.Epoch + 1}
	if a := ex.Alive(); s.States[v.Name].Memory+cluster.DefaultPolicy().Overhead > a.Free {
		// Two owners chose this host at the same moment.
		refused := p.copyRecord()
		refused.End, refused.Why = control.EndFailed, fmt.Sprintf("%s has only %d MiB of memory left", ex.records.Self(), a.Free>>20)
		return c.SaveCopy(ctx, v.Name, ex.records.Self(), refused)
	}
	flags := []string{"--dial", b.Dial, "--follow-timeout"}
	if b.Additional {
		flags = append(flags, "--additional")
	}
	if err := ex.table.start(ctx, c, specs.AsItRuns(v, s.States[v.Name]), p, flags...); err != nil {
		return err
	}
	ex.records.Event(ctx, c, v.Name, "process", p.Epoch, "the backup starts on %s and connects to %s", ex.records.Self(), b.Dial)
	return nil
}

// endStale ends a copy that can never continue, but has not noticed, for example because it was stopped.
func (ex *Executor) endStale(s *registry.Snapshot, p *process) {
	switch now := time.Now(); {
	case !p.alive || !useless(s, p):
		p.stale = time.Time{}
	case p.stale.IsZero():
		p.stale = now
	case now.Sub(p.stale) > lastWords+time.Duration(s.States[p.VM].Memory>>30)*time.Second: // to leave its memory
		if err := ex.table.kill(p); err != nil {
			ex.local.Log.Warn("could not stop a replica", "vm", p.VM, "pid", p.PID, "err", err)
		}
	}
}

// useless reports whether a copy is from an older epoch, is a backup whose order was withdrawn, or was not ready when its
// primary was lost.
func useless(s *registry.Snapshot, p *process) bool {
	cl := s.Claims[p.VM]
	if !p.wanted(s) {
		return isOutdated(p, cl) || p.Role == observe.RoleBackup && p.Token != cl.Owner && cl.Epoch+1 == p.Epoch
	}
	primary := s.Copies[p.VM][cl.Node]
	_, heard := s.Alive[cl.Node]
	gone := !heard || primary.Token == cl.Owner && !primary.Alive
	return gone && (p.status.State == "" || p.status.State == control.Receiving)
}

// Alive is what this host offers.
func (ex *Executor) Alive() registry.Alive {
	ex.table.mu.Lock()
	defer ex.table.mu.Unlock()
	free := ex.local.Memory
	for vm, p := range ex.table.procs {
		if p.alive {
			free -= ex.records.Newest().States[vm].Memory + cluster.DefaultPolicy().Overhead
		}
	}
	return registry.Alive{Release: release.Current, Boot: ex.local.Boot, HostBoot: ex.local.HostBoot, CPUs: cmp.Or(ex.local.CPUs, runtime.NumCPU()), Memory: ex.local.Memory, Free: max(0, free), Versions: ex.local.Versions, Guests: ex.local.Guests, Health: ex.health.Report(),
		Lacks: ex.cache.Lacking(), CPUModel: ex.local.CPUModel, ScalesTSC: ex.local.ScalesTSC}
}
