// SPDX-License-Identifier: Apache-2.0

package processes

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/cpushare"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/core/ft"
	"tandem/internal/host/control"
)

// A VM has one order (registry.Backup) for each backup. The daemon of the epoch's owner keeps the list. With several backups, a
// backup outlives epochs and even its primary: a claim names the backups that remain, and the daemon of the claim's winner takes
// over their orders.

// regrouping reports whether a primary is dropping one of its backups, or is waiting for one to reconnect.
func regrouping(primary control.Status) bool {
	return slices.ContainsFunc(primary.Backups, func(f control.Follower) bool { return f.State == control.Claiming || f.State == control.Rejoining })
}

func sameBackups(a, b control.Status) bool {
	return slices.EqualFunc(a.Backups, b.Backups, func(x, y control.Follower) bool { return x.Owner == y.Owner && x.State == y.State })
}

// reviewOrders updates the orders of a VM from what its primary and the backups' hosts report, and returns what has happened.
// It forgets lost backups while another one remains.
func reviewOrders(st registry.State, cl registry.Claim, p *process, copies map[string]registry.Copy, now time.Time) (_ registry.State, text string) {
	var all []registry.Backup
	for _, b := range st.Orders() {
		if b.Stands(cl) {
			if b.Owner != cl.Owner {
				text = client.Joined(text, fmt.Sprintf("the backup on %s now follows the new primary", b.Host))
			}
			b.Owner, b.Epoch, b.Dial = cl.Owner, cl.Epoch, p.Address
		}
		if b.Owner != cl.Owner {
			continue
		}
		state, elapsed := p.status.State, now.Sub(p.since)
		if b.Additional || len(st.More) > 0 {
			state, elapsed = reviewOneOfSeveral(&b, cl, p.status), reachTime+1
		}
		if l := p.status.Laggard; l != nil && l.Owner == b.Token && !b.Lagged {
			blameLaggard(&st, &b, fmt.Sprintf("%.200s", l.Why), now)
			text = client.Joined(text, fmt.Sprintf("the backup on %s is lost: %s", b.Host, b.Over))
		}
		one := st
		one.SetOrders([]registry.Backup{b})
		one, said := judgeBackup(one, cl, state, elapsed, copies[b.Host], now)
		st.Failures, st.FailedAt, st.FailedOn = one.Failures, one.FailedAt, one.FailedOn
		all, text = append(all, *one.Backup), client.Joined(text, said)
	}
	if len(all) == 0 {
		return st, text
	}
	st.SetOrders(all)
	if standing := st.Standing(cl); len(standing) > 0 {
		st.SetOrders(standing)
	}
	return st, text
}

// stateDropped stands for a primary that had begun to make a backup, and no longer lists it.
const stateDropped = "Dropped"

// reviewOneOfSeveral returns the state that the primary would have if b were its only backup. It also notes when b has connected
// to the primary.
func reviewOneOfSeveral(b *registry.Backup, cl registry.Claim, primary control.Status) string {
	switch state := observe.FollowerState(primary, b.Token); {
	case primary.Role != observe.RolePrimary || primary.Epoch != cl.Epoch || regrouping(primary):
		return control.Claiming
	case state != "":
		b.Reached = true
		return state
	case b.Reached && !cl.Names(b.Token):
		return stateDropped
	}
	return control.Solo
}

// wasDismissed reports whether a copy was a ready backup that its primary has ended on purpose, as it does
// to change a replicated disk. The copy's host may say so only after the loss has been counted as a failure.
func wasDismissed(st registry.State, c registry.Copy) bool {
	return !c.Alive && ft.Cause(c.Cause) == ft.LetGo &&
		slices.ContainsFunc(st.Orders(), func(b registry.Backup) bool { return b.Token == c.Token && b.Ready && !b.Lagged })
}

func sameOrders(a, b registry.State) bool { return reflect.DeepEqual(a.Orders(), b.Orders()) }

// orderBackup orders a backup on another host.
func (ex *Executor) orderBackup(ctx context.Context, c *etcd.Client, s *registry.Snapshot, a cluster.Action, p *process) error {
	cl, st := s.Claims[a.VM], s.States[a.VM]
	for _, b := range st.Orders() {
		if observe.BackupOf(cl, st, b, s.Copies[a.VM]).State == cluster.PoweredOff {
			return etcd.ErrChanged // the VM has ended, and its primary will say so in a moment
		}
	}
	var kept []registry.Backup
	if a.Kind == cluster.AddBackup {
		kept = st.Standing(cl)
	}
	st.SetOrders(append(kept, registry.Backup{Host: a.To, Token: NewToken(), Owner: p.Token, Epoch: cl.Epoch, Dial: p.Address,
		Since: time.Now().Unix(), Additional: a.Kind == cluster.AddBackup}))
	return c.SaveState(ctx, s, a.VM, st)
}

// withdrawOrder takes an order back. The primary detaches that backup, and the backup's host ends its process.
func (ex *Executor) withdrawOrder(ctx context.Context, c *etcd.Client, s *registry.Snapshot, a cluster.Action, p *process) error {
	st := s.States[a.VM]
	b, _ := observe.OrderOn(s, a.VM, a.From)
	rest := slices.DeleteFunc(st.Standing(s.Claims[a.VM]), func(other registry.Backup) bool { return other.Token == b.Token })
	if v, _ := s.VM(a.VM); v.FT && a.Cause != cluster.HostShared && !allProtected(p, rest) {
		return etcd.ErrChanged // a backup that should remain has just been lost
	}
	st.SetOrders(rest)
	switch err := c.SaveState(ctx, s, a.VM, st); {
	case err != nil:
		return err
	case len(rest) == 0 && (p.status.State == control.Protected || p.status.State == control.Syncing):
		ex.command(a, p.client.Detach)
	case len(rest) > 0 && observe.FollowerState(p.status, b.Token) != "":
		ex.command(a, func() error { return p.client.DetachBackup(b.Token) })
	}
	return nil
}

// handOver tells the primary to hand the VM over to the backup on a host.
func (ex *Executor) handOver(s *registry.Snapshot, a cluster.Action, p *process) error {
	standing := s.States[a.VM].Standing(s.Claims[a.VM])
	handOver := p.client.Switch
	switch b, _ := observe.OrderOn(s, a.VM, a.To); {
	case len(standing) < 2 && len(p.status.Backups) < 2:
	case !allProtected(p, standing) && a.Cause != cluster.HostUnfit:
		return etcd.ErrChanged
	default:
		handOver = func() error { return p.client.SwitchTo(b.Token) }
	}
	v, _ := s.VM(a.VM)
	starved := cpushare.Supply(s.Copies[a.VM][ex.records.Self()].CPU) == cpushare.Starved
	ex.command(a, func() error {
		if err := ex.ties.PrepareHandover(a.VM); err != nil {
			return err
		}
		if starved && a.Cause == cluster.HostUnfit { // a handover needs CPU time
			return p.client.Yield("the primary on " + ex.records.Self() + " " + judge.StarvedText)
		}
		err := handOver() // it waits for the disks, so it fails if they hang
		if why := ex.health.WhyUnfit(v.Spec); err != nil && why != "" && a.Cause == cluster.HostUnfit {
			return p.client.Yield("this host can't serve the VM: " + why)
		}
		return err
	})
	return nil
}

func allProtected(primary *process, orders []registry.Backup) bool {
	return !slices.ContainsFunc(orders, func(b registry.Backup) bool {
		return observe.FollowerState(primary.status, b.Token) != control.Protected
	})
}

// wanted reports whether the order for a process still stands.
func (p *process) wanted(s *registry.Snapshot) bool {
	return slices.ContainsFunc(s.States[p.VM].Standing(s.Claims[p.VM]), func(b registry.Backup) bool { return b.Token == p.Token })
}

// followerEvent is the text of a primary's event about one follower, with its host instead of its token.
func followerEvent(s *registry.Snapshot, vm string, r control.Record) string {
	if host, rest, ok := cutToken(s, vm, r.Text); ok {
		return fmt.Sprintf("the backup on %s is now %s%s", host, r.To, rest)
	}
	return r.To + ": " + r.Text
}

// withHost names the host in a text that begins with the token of a copy.
func withHost(s *registry.Snapshot, vm, text string) string {
	if host, rest, ok := cutToken(s, vm, text); ok {
		return "the copy on " + host + rest
	}
	return text
}

// cutToken finds the host of the copy with whose token a text begins.
func cutToken(s *registry.Snapshot, vm, text string) (host, rest string, ok bool) {
	for host, c := range s.Copies[vm] {
		if rest, is := strings.CutPrefix(text, c.Token); is && c.Token != "" {
			return host, rest, true
		}
	}
	return "", text, false
}

// laggardMemory is how long a backup that held its primary back counts against the next one.
const laggardMemory = 30 * time.Minute

// blameLaggard counts a failure for a backup that its primary has dropped because it lagged. Each new backup on a slow host costs
// the clients some seconds, so the wait before the next backup grows faster than after other failures.
func blameLaggard(st *registry.State, b *registry.Backup, why string, now time.Time) {
	if now.Sub(time.Unix(st.FailedAt, 0)) > laggardMemory {
		st.Laggards = 0
	}
	b.Over, b.Lagged = "it held the VM back, because "+why, true
	st.Failures, st.FailedAt, st.FailedOn = 1+2*st.Laggards, now.Unix(), b.Host
	st.Laggards++
}
