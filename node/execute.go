// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"tandem/cluster"
	"tandem/etcd"
	"tandem/host/control"
	"tandem/machine/event"
	"tandem/registry"
)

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

// report tells etcd what our processes do, if that has changed.
func (n *Node) report(ctx context.Context, c *etcd.Client, s *registry.Snapshot) {
	for vm, p := range n.procs {
		if is := s.Copies[vm][n.set.Name]; is.Token != p.Token && is.Token == s.Claims[vm].Owner && left(p, s.Claims[vm]) {
			continue // this host has filled the VM's disks since, and its word counts
		}
		_, wanted := s.VM(vm)
		buried := wanted && p.alive && !s.Copies[vm][n.set.Name].Alive // this host was taken for dead
		n.mu.Lock()
		now := p.copyRecord()
		n.mu.Unlock()
		now.Guest = cmp.Or(now.Guest, guestOf(s, vm, n.set.Name))
		if now != p.written || buried {
			if err := c.SaveCopy(ctx, vm, n.set.Name, now); err != nil {
				continue
			}
			if !now.Alive && p.written.Alive {
				n.event(ctx, c, vm, "process", p.Epoch, "the %s on %s has ended (%s) %s", p.Role, n.set.Name, now.End, now.Why)
			}
			p.written = now
			put(s, vm, n.set.Name, now)
		}
	}
	n.reportGone(ctx, c, s)
}

// guestOf is the address of a guest that has said nothing since the copy on a host was made: what its
// primary's host knows, or what was known here before.
func guestOf(s *registry.Snapshot, vm, host string) string {
	return cmp.Or(s.Copies[vm][s.Claims[vm].Node].Guest, s.Copies[vm][host].Guest)
}

func put(s *registry.Snapshot, vm, node string, c registry.Copy) {
	if s.Copies[vm] == nil {
		s.Copies[vm] = map[string]registry.Copy{}
	}
	s.Copies[vm][node] = c
}

// revive takes back what an operator vouched for: this host is not dead, and if it falls silent again
// that must not count as proof.
func (n *Node) revive(ctx context.Context, c *etcd.Client, s *registry.Snapshot) {
	if me, ok := s.Node(n.set.Name); ok && me.Dead != "" {
		me.Dead = ""
		if err := c.SaveNode(ctx, s, me); err == nil {
			n.opt.Log.Info("this host was declared dead, and has returned")
		}
	}
}

// reportGone tells of processes that the records speak of and that are not here: the
// host was booted again.
func (n *Node) reportGone(ctx context.Context, c *etcd.Client, s *registry.Snapshot) {
	me := n.set.Name
	for _, v := range s.VMs {
		is := s.Copies[v.Name][me]
		p := n.procs[v.Name]
		cl := s.Claims[v.Name]
		_, begun := s.States[v.Name]
		owned := begun && cl.Node == me && is.Token != cl.Owner && (p == nil || !p.alive && p.Token != cl.Owner)
		switch {
		case is.Alive && (p == nil || p.Token != is.Token):
		case owned:
			is = registry.Copy{Token: cl.Owner, Role: rolePrimary, Epoch: cl.Epoch}
		default:
			continue
		}
		is.Alive, is.End, is.Why = false, control.EndKilled, "the process is gone"
		if c.SaveCopy(ctx, v.Name, me, is) == nil {
			put(s, v.Name, me, is)
			n.event(ctx, c, v.Name, "process", is.Epoch, "the copy that ran on %s is gone", me)
		}
	}
}

// settle draws the conclusions for VMs that are ours: an ordered backup that is
// ready or has failed, a start that has failed.
func (n *Node) settle(ctx context.Context, c *etcd.Client, s *registry.Snapshot) {
	for _, v := range s.VMs {
		st, begun := s.States[v.Name]
		p := n.procs[v.Name]
		if !begun || p == nil {
			continue
		}
		next, text := n.conclude(s, v, forgiven(st, v), p)
		if text == "" && sameOrders(next, st) {
			continue
		}
		if err := c.SaveState(ctx, s, v.Name, next); err == nil && text != "" {
			p.failed = p.failed || !p.alive
			n.event(ctx, c, v.Name, "outcome", s.Claims[v.Name].Epoch, "%s", text)
		}
	}
}

// conclude returns the new State of a VM and what happened, or no text.
func (n *Node) conclude(s *registry.Snapshot, v registry.VM, st registry.State, p *process) (registry.State, string) {
	cl := s.Claims[v.Name]
	switch {
	case p.Role == rolePrimary && !p.alive && !p.failed && p.Epoch == st.Epoch && !left(p, cl) && p.result.End != control.EndOff && p.ended.Sub(p.Began) < brief:
		blame(&st, n.set.Name)
		return st, fmt.Sprintf("the start on %s failed: %s", n.set.Name, p.result.Why)
	case cl.Owner != p.Token || !p.alive:
	case st.Failures > 0 && wasDismissed(st, s.Copies[v.Name][st.FailedOn]):
		st.Failures = 0
		return st, fmt.Sprintf("the primary has dismissed the backup on %s, which is no failure: a new backup is made at once", st.FailedOn)
	case st.Backup != nil && st.Backup.Owner == cl.Owner, len(st.Standing(cl)) > 0:
		return review(st, cl, p, s.Copies[v.Name], time.Now())
	case st.Failures > 0 && !v.FT && time.Since(p.Began) > brief:
		st.Failures = 0
		return st, "the VM has been running for a while, so its failure count is reset"
	}
	return st, ""
}

// judge looks at the backup that the owner of the epoch ordered, with the state of the
// primary, which it has had for a while, and what the backup's node says.
func judge(st registry.State, cl registry.Claim, primary string, while time.Duration, c registry.Copy, now time.Time) (registry.State, string) {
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

// forgiven is a State without failures from before the operator's last word.
func forgiven(st registry.State, v registry.VM) registry.State {
	if st.FailedAt <= v.Told {
		st.Failures = 0
	}
	return st
}

func blame(st *registry.State, host string) {
	st.Failures++
	st.FailedAt, st.FailedOn = time.Now().Unix(), host
}

// execute does an action whose executor we are.
func (n *Node) execute(ctx context.Context, c *etcd.Client, s *registry.Snapshot, a cluster.Action) {
	err := n.do(ctx, c, s, a)
	switch {
	case err == nil:
		n.said[a.VM] = ""
		n.event(ctx, c, a.VM, "action", uint64(a.Epoch), "%s", a)
	case errors.Is(err, etcd.ErrChanged): // stale; the next plan knows better
	default:
		n.complain(ctx, c, a.VM, fmt.Sprintf("%s: %v", a, err))
	}
	n.kick()
}

func (n *Node) do(ctx context.Context, c *etcd.Client, s *registry.Snapshot, a cluster.Action) error {
	v, ok := s.VM(a.VM)
	p := n.procs[a.VM]
	if !ok || event.Epoch(s.Claims[a.VM].Epoch) != a.Epoch || cluster.Revision(v.Revision) != a.Revision {
		return etcd.ErrChanged
	}
	switch a.Kind {
	case cluster.StartPrimary, cluster.ColdRestart:
		return n.startPrimary(ctx, c, s, a, v)
	case cluster.Delete:
		return n.forget(ctx, c, s, a, v)
	}
	if p == nil || !p.alive || p.Token != s.Claims[a.VM].Owner {
		return fmt.Errorf("the primary does not run here: %w", etcd.ErrChanged)
	}
	switch a.Kind {
	case cluster.CloneBackup, cluster.MigratePrimary, cluster.AddBackup:
		return n.order(ctx, c, s, a, p)
	case cluster.StopBackup, cluster.MigrateBackup:
		return n.withdraw(ctx, c, s, a, p)
	case cluster.SwapRoles:
		return n.handOver(s, a, p)
	case cluster.PowerOff:
		n.command(a, p.client.PowerOff)
		return nil
	}
	return fmt.Errorf("unknown action %v", a.Kind)
}

// answered is what came of a command to a replica.
type answered struct {
	action cluster.Action
	err    error
}

// command tells a replica to do something that may take a while; the loop goes on, and
// Plan asks for nothing else meanwhile.
func (n *Node) command(a cluster.Action, f func() error) {
	n.doing[a.VM] = doing{a.Kind, time.Now().Add(time.Minute)}
	n.wg.Go(func() {
		n.answers <- answered{a, f()}
		n.kick()
	})
}

// hear takes the answers of commands. What was done shows in a copy after a moment.
func (n *Node) hear(ctx context.Context, c *etcd.Client) {
	for {
		select {
		case r := <-n.answers:
			n.doing[r.action.VM] = doing{r.action.Kind, time.Now().Add(doneTime)}
			if r.err != nil || r.action.Kind == cluster.MigrateBackup { // whose order was taken back: that shows already
				delete(n.doing, r.action.VM)
			}
			if r.err != nil && !n.handedOver(r.action) {
				n.complain(ctx, c, r.action.VM, fmt.Sprintf("%s: %v", r.action, r.err))
			}
		default:
			return
		}
	}
}

// handedOver reports a change of roles that has happened although the old primary could not answer:
// without a store to fence it, it may still be asking the arbiter when it is ended.
func (n *Node) handedOver(a cluster.Action) bool {
	cl := n.snap.Claims[a.VM]
	return a.Kind == cluster.SwapRoles && cl.Node == a.To && event.Epoch(cl.Epoch) > a.Epoch
}

func newToken() string { return rand.Text() }

// startPrimary starts the copy that will claim the epoch after the action's. The
// State comes first: of two nodes only one can write it.
func (n *Node) startPrimary(ctx context.Context, c *etcd.Client, s *registry.Snapshot, a cluster.Action, v registry.VM) error {
	if err := n.clear(s, v.Name); err != nil {
		return err
	}
	st := s.States[v.Name]
	st.Epoch, st.Revision, st.Version = uint64(a.Epoch)+1, int64(a.Revision), versionFor(v.Spec, uint32(a.Version))
	st.CPUs, st.Memory = v.Spec.CPUs, v.Spec.Memory
	st.SetOrders(nil)
	if err := c.SaveState(ctx, s, v.Name, st); err != nil {
		return err
	}
	p := &process{Token: newToken(), Role: rolePrimary, Epoch: st.Epoch}
	more := append(n.boots(st.Version), "--epoch", fmt.Sprint(st.Epoch))
	switch snap, at := s.Resume(v); {
	case snap != "" && at == n.set.Name:
		more = append(more, "--resume", filepath.Join(n.snapshotsOf(v.Name), snap))
	case snap != "":
		n.event(ctx, c, v.Name, "trouble", st.Epoch, "the VM boots from its disks instead of resuming, because it starts on %s and the memory of the snapshot %s is on %s", n.set.Name, snap, at)
	}
	err := n.start(ctx, c, v, p, more...)
	if s.Fillings[v.Name].Whole { // it counts for one start, and no more in the next epoch
		_ = c.SaveFilling(ctx, s, v.Name, nil)
	}
	if err != nil && n.procs[v.Name] != p { // not even begun: nothing will end and tell
		blame(&st, n.set.Name)
		return errors.Join(err, c.SaveState(ctx, s, v.Name, st))
	}
	return err
}

// boots has a primary boot a machine of an older version than its program would choose, since most
// hosts can't run a newer one yet. A backup gets its version with the clone.
func (n *Node) boots(version uint32) []string {
	if newest := n.opt.Versions[len(n.opt.Versions)-1]; version == 0 || version == newest {
		return nil
	}
	return []string{"--machine-version", fmt.Sprint(version)}
}

// clear makes room for a new copy of a VM: one that a newer epoch has left behind is
// ended, any other one is in the way.
func (n *Node) clear(s *registry.Snapshot, vm string) error {
	p := n.procs[vm]
	if p == nil || !p.alive {
		return nil
	}
	if !left(p, s.Claims[vm]) || p.wanted(s) {
		return errors.New("a copy of the VM is already running on this host")
	}
	if err := p.kill(); err != nil {
		return err
	}
	return fmt.Errorf("an older copy of the VM is still being stopped on this host: %w", etcd.ErrChanged)
}

// left reports a process that a newer epoch has left behind. It can never go on, unless it is a
// backup whose order still stands.
func left(p *process, cl registry.Claim) bool { return p.Token != cl.Owner && cl.Epoch >= p.Epoch }

// forget removes a VM. Without proof that its copies have ended the next epoch is
// claimed first, so that none of them can ever go on; its claim stays.
func (n *Node) forget(ctx context.Context, c *etcd.Client, s *registry.Snapshot, a cluster.Action, v registry.VM) error {
	if a.Evidence != cluster.ProvenDead {
		if err := c.TakeEpoch(ctx, v.Name, uint64(a.Epoch)+1, newToken()); err != nil {
			return err
		}
	}
	return c.ForgetVM(ctx, s, v.Name)
}

// obey starts the backups that others ordered here, and ends copies that nobody needs.
func (n *Node) obey(ctx context.Context, c *etcd.Client, s *registry.Snapshot) {
	for vm, p := range n.procs {
		n.endStale(s, p)
		if _, wanted := s.VM(vm); !wanted && !p.alive && time.Since(p.ended) > lastWords {
			p.forget()
			n.mu.Lock()
			delete(n.procs, vm)
			n.mu.Unlock()
		}
	}
	for _, v := range s.VMs {
		if !ordered(s, v, n.set.Name) || !n.needBootFiles(ctx, s, v.Spec).ready {
			continue
		}
		b, _ := orderOn(s, v.Name, n.set.Name)
		if err := n.startBackup(ctx, c, s, v, b); err != nil && !errors.Is(err, etcd.ErrChanged) {
			n.complain(ctx, c, v.Name, "the backup on "+n.set.Name+": "+err.Error())
		}
	}
}

// ordered reports whether a host is to start the backup of a VM. One that is to be off may have an order from before.
func ordered(s *registry.Snapshot, v registry.VM, host string) bool {
	b, stands := orderOn(s, v.Name, host)
	return stands && v.Power && !b.Reached && !s.Claims[v.Name].Names(b.Token) && s.Copies[v.Name][host].Token != b.Token
}

func (n *Node) startBackup(ctx context.Context, c *etcd.Client, s *registry.Snapshot, v registry.VM, b registry.Backup) error {
	if err := n.clear(s, v.Name); err != nil {
		return err
	}
	p := &process{Token: b.Token, Role: roleBackup, Epoch: b.Epoch + 1}
	if a := n.alive(); s.States[v.Name].Memory+cluster.DefaultPolicy().Overhead > a.Free {
		// Two owners chose this host at the same moment.
		refused := p.copyRecord()
		refused.End, refused.Why = control.EndFailed, fmt.Sprintf("%s has only %d MiB of memory left", n.set.Name, a.Free>>20)
		return c.SaveCopy(ctx, v.Name, n.set.Name, refused)
	}
	flags := []string{"--dial", b.Dial}
	if b.Additional {
		flags = append(flags, "--additional")
	}
	if err := n.start(ctx, c, asItRuns(v, s.States[v.Name]), p, flags...); err != nil {
		return err
	}
	n.event(ctx, c, v.Name, "process", p.Epoch, "the backup starts on %s and connects to %s", n.set.Name, b.Dial)
	return nil
}

// endStale ends a copy that can't go on and does not notice (it may have been stopped).
func (n *Node) endStale(s *registry.Snapshot, p *process) {
	switch now := time.Now(); {
	case !p.alive || !useless(s, p):
		p.stale = time.Time{}
	case p.stale.IsZero():
		p.stale = now
	case now.Sub(p.stale) > lastWords:
		if err := p.kill(); err != nil {
			n.opt.Log.Warn("could not stop a replica", "vm", p.VM, "pid", p.PID, "err", err)
		}
	}
}

// useless reports a copy that a newer epoch has left behind, a backup whose order was
// taken back, and one that could not go on yet when its primary went.
func useless(s *registry.Snapshot, p *process) bool {
	cl := s.Claims[p.VM]
	if !p.wanted(s) {
		return left(p, cl) || p.Role == roleBackup && p.Token != cl.Owner && cl.Epoch+1 == p.Epoch
	}
	primary := s.Copies[p.VM][cl.Node]
	_, heard := s.Alive[cl.Node]
	gone := !heard || primary.Token == cl.Owner && !primary.Alive
	return gone && (p.status.State == "" || p.status.State == control.Receiving)
}
