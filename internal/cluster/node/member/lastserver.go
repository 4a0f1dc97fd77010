// SPDX-License-Identifier: Apache-2.0

package member

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"tandem/client"
	"tandem/internal/base/atomicfile"
	"tandem/internal/cluster"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
	"tandem/internal/cluster/split"
	"tandem/internal/host/control"
)

// This file lets a server that has lost etcd's quorum continue alone. The server becomes the only voter, so the copies that wait
// for a claim get their answer. This begins a new history, which the other machines join when they return (package split).
//
// The rule has three parts:
//
//  1. A server continues alone only if no other server can be running its VMs. An operator confirms that (assess.go), or a fence
//     device does, or the voters have lost their logs, or the other server's claims would need this server's vote (forkCause).
//  2. Before it becomes the only voter, the server distrusts each copy of a disk that no replica is using, unless the
//     other server cannot have run that VM (distrustIdleDisks).
//  3. Before its daemon connects to the new etcd, it records a registry.Fork for each VM with replicated disks (beginHistory).
//     If the daemon ends before that, the next daemon does it (pendingFork).
//
// Part 1 prevents a split brain. Parts 2 and 3 prevent a silent loss of data, although this server's records may lack the latest
// claims: by 2, no VM boots from a disk that may be stale unless an operator accepts that, and by 3, a returning server sets a
// newer copy aside instead of overwriting it. All this assumes that a machine which was confirmed to be off really is off.

const (
	// confirmationLife is how long an operator's confirmation counts while other machines are still to be confirmed.
	confirmationLife = 10 * time.Minute
	// aloneTime bounds the restart of the member.
	aloneTime = time.Minute
)

// forkCause says why a new history begins.
type forkCause uint8

const (
	byOperator forkCause = iota // an operator or a fence device has confirmed that the others are off
	byItself                    // the other voters have lost their logs
	onDemand                    // one of two servers needs to stop or start a VM that the other can't be running
)

// survivor holds this host's member of etcd, and the confirmations and orders with which the host continues alone. It passes an
// order from the request that gives it to the goroutine that starts the member.
type survivor struct {
	requestMu sync.Mutex           // is held during a request to continue alone
	confirmed map[string]time.Time // by machine: when it was confirmed to be off; guarded by requestMu
	accepted  map[string]time.Time // by machine: when the risk was accepted in a cluster with a quorum; guarded by requestMu
	unused    sync.Map             // by VM: the epoch and owner of a reservation that a fenced server has not used
	attempts  sync.Map             // by VM: the claim that a copy was waiting for at the last fork

	mu     sync.Mutex
	member etcd.Embedded // the one that was started last; it may still be waiting for a quorum
	since  time.Time     // when member was started
	order  *aloneOrder   // nil unless an order is waiting for the next start
}

// aloneOrder asks for the member to be restarted as etcd's only voter.
type aloneOrder struct {
	off      []string
	cause    forkCause
	fromDump bool // the member has no vote or no log, so a new one replaces it
	done     chan error
}

// started notes a member that has just been started. If an order has come meanwhile, it stops the member again.
func (s *survivor) started(member etcd.Embedded) {
	s.mu.Lock()
	s.member, s.since = member, time.Now()
	missed := s.order != nil
	s.mu.Unlock()
	if missed {
		member.Interrupt()
	}
}

func (s *survivor) latest() etcd.Embedded {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.member
}

// runningSince returns the member, or nil if it has stopped.
func (s *survivor) runningSince() (etcd.Embedded, time.Time) {
	s.mu.Lock()
	member, since := s.member, s.since
	s.mu.Unlock()
	if member == nil || member.Failed() != nil {
		return nil, since
	}
	return member, since
}

func (s *survivor) running() etcd.Embedded {
	member, _ := s.runningSince()
	return member
}

func (s *survivor) members() []etcd.Member {
	if member := s.latest(); member != nil {
		return member.Members()
	}
	return nil
}

// take returns the order for the next start, or nil.
func (s *survivor) take() (order *aloneOrder) {
	s.mu.Lock()
	defer s.mu.Unlock()
	order, s.order = s.order, nil
	return order
}

// restartAlone stops the member, which the daemon then starts again, and waits for the outcome.
func (s *survivor) restartAlone(order *aloneOrder) error {
	s.mu.Lock()
	s.order = order
	member := s.member
	s.mu.Unlock()
	defer s.take()
	if member != nil {
		member.Interrupt()
	}
	select {
	case err := <-order.done:
		return err
	case <-time.After(aloneTime):
		return errors.New("this host's etcd did not restart in time: see the daemon's log, and try again")
	}
}

// confirm notes that an operator has confirmed some machines to be off, and returns all confirmations that still count.
func (s *survivor) confirm(names []string, now time.Time) (off []string) {
	if s.confirmed == nil {
		s.confirmed = map[string]time.Time{}
	}
	for _, name := range names {
		s.confirmed[name] = now
	}
	for name, at := range s.confirmed {
		if now.Sub(at) < confirmationLife {
			off = append(off, name)
		}
	}
	slices.Sort(off)
	return off
}

// withdraw ends the confirmations for machines that have been heard since.
func (s *survivor) withdraw(heard []string) {
	if s.requestMu.TryLock() { // otherwise a request is under way, which polls the machines itself
		defer s.requestMu.Unlock()
		maps.DeleteFunc(s.confirmed, func(name string, _ time.Time) bool { return slices.Contains(heard, name) })
	}
}

// ContinueAlone lets this server continue without a quorum, once an operator has confirmed that the other machines are off.
func (mb *Member) ContinueAlone(ctx context.Context, q client.ContinueRequest) (client.Continued, error) {
	s := &mb.survivor
	s.requestMu.Lock()
	defer s.requestMu.Unlock()
	p, err := mb.assess(ctx, q.Off)
	if err != nil {
		s.confirmed = nil
		return client.Continued{}, err
	}
	if p.Risk != "" && !q.AcceptRisk {
		return client.Continued{}, RiskError(p.Risk)
	}
	if p.Quorum {
		s.confirmed, s.accepted = nil, map[string]time.Time{}
		for _, name := range q.Off {
			if q.AcceptRisk {
				s.accepted[name] = time.Now()
			}
		}
		return client.Continued{Quorum: true}, mb.forkDespiteQuorum(ctx, q.AcceptRisk)
	}
	off := s.confirm(q.Off, time.Now())
	if len(p.Unconfirmed) > 0 {
		return client.Continued{Unconfirmed: p.Unconfirmed}, nil
	}
	s.confirmed = nil
	if err := mb.becomeOnlyVoter(off, byOperator); err != nil {
		return client.Continued{}, err
	}
	return client.Continued{Stale: mb.distrustedCopies(mb.awaitOwnReport(ctx))}, nil
}

// awaitOwnReport returns the records once this server is up in them, which the operator's next command needs.
func (mb *Member) awaitOwnReport(ctx context.Context) *registry.Snapshot {
	mb.records.AwaitFor(ctx, local.FindTime, func(s *registry.Snapshot) bool { _, up := s.Alive[mb.records.Self()]; return up })
	return mb.records.Last()
}

// forkDespiteQuorum begins a new history on a server that has a quorum, but has heard from a witness that another server has
// continued without it.
func (mb *Member) forkDespiteQuorum(ctx context.Context, accepted bool) error {
	if !accepted || mb.records.Split().Behind == "" {
		return nil
	}
	c, err := mb.records.Connected()
	if err == nil {
		err = mb.local.OnDrive(func() error { return mb.distrustIdleDisks(byOperator) })
	}
	if err != nil {
		return err
	}
	return mb.beginHistory(ctx, c, mb.planFork(byOperator))
}

// BranchOff begins a new history if this server is the only voter. It is called when an operator continues from records that were
// restored from a backup. The quorum of an only voter proves nothing, because another server may have become the only voter later
// in the same history.
func (mb *Member) BranchOff(ctx context.Context) error {
	if self := mb.standing(); !self.IsOnlyVoter() {
		return nil
	}
	c, err := mb.records.Connected()
	if err != nil {
		return err
	}
	return mb.beginHistory(ctx, c, mb.planFork(byOperator))
}

// newOrder prepares this host for becoming the only voter.
func (mb *Member) newOrder(off []string, why forkCause) (*aloneOrder, error) {
	self := mb.standing()
	order := &aloneOrder{off: off, cause: why, done: make(chan error, 1)}
	order.fromDump = !slices.ContainsFunc(self.Voters(), func(s split.Seat) bool { return s.ID == self.Member })
	_, err := mb.saveDump()
	if order.fromDump && (err != nil || mb.loadDump() == nil) {
		return nil, cmp.Or(err, errNoRecords)
	}
	if err := mb.local.OnDrive(func() error { return mb.distrustIdleDisks(why) }); err != nil {
		return nil, api.Refuse("this host can't continue alone, because it can't mark the disks that may be old: %v", err)
	}
	return order, nil
}

var errNoRecords = api.Refuse("this host has never received the cluster's records: bring another server back, or run 'tandem cluster leave --yes', " +
	"tandem cluster init and tandem cluster recover here")

func (mb *Member) becomeOnlyVoter(off []string, why forkCause) error {
	order, err := mb.newOrder(off, why)
	if err != nil {
		return err
	}
	return mb.survivor.restartAlone(order)
}

// replaceLostVoters carries out split.Continue while the member runs.
func (mb *Member) replaceLostVoters() error {
	if !mb.survivor.requestMu.TryLock() { // an operator's request is under way
		return nil
	}
	defer mb.survivor.requestMu.Unlock()
	return mb.becomeOnlyVoter(nil, byItself)
}

// TakeOverRecords makes one of two servers the only voter, so that a VM can be stopped or started while the other server is lost.
// It does nothing unless this server has the VM's claim, and has been up since it last read that claim. The other server can't
// claim anything without this server's vote, so it can't be running the VM. The other server is not declared dead, and its own
// VMs wait for its return.
func (mb *Member) TakeOverRecords(ctx context.Context, vm string) error {
	mb.survivor.requestMu.Lock()
	defer mb.survivor.requestMu.Unlock()
	s, self := mb.records.Last(), mb.records.Self()
	p, _ := mb.table.ReplicaOf(vm)
	wasUp := mb.records.Seen() != nil || p.Token == s.Claims[vm].Owner
	isPair := len(s.Nodes) == 2 && len(s.Servers()) == 2
	hasClaim := s.Claims[vm].Node == self && wasUp
	if !isPair || !hasClaim || mb.hasQuorum(ctx) {
		return nil
	}
	members := mb.pollMembers(ctx, nil, "")
	verdict, _ := cluster.MayContinue(self, members)
	allVote := !slices.ContainsFunc(members, func(m cluster.Member) bool { return !m.Votes })
	if verdict != cluster.AloneUnconfirmed || !allVote {
		return nil
	}
	if err := mb.becomeOnlyVoter(nil, onDemand); err != nil {
		return err
	}
	mb.awaitOwnReport(ctx)
	return nil
}

// ContinueWithout is ContinueAlone for one of two servers that has fenced the other. A silent witness needs no proof, because it runs no VMs.
func (mb *Member) ContinueWithout(ctx context.Context, fenced string) error {
	mb.survivor.requestMu.Lock()
	defer mb.survivor.requestMu.Unlock()
	off, s := []string{fenced}, mb.records.Last()
	for _, vm := range s.ReservedBy(fenced) {
		if p, runs := mb.table.ReplicaOf(vm); runs && p.Status.State == control.Claiming {
			mb.survivor.unused.Store(vm, registry.Claim{Epoch: s.Claims[vm].Epoch, Owner: s.Claims[vm].Owner})
		}
	}
	switch verdict, names := cluster.MayContinue(mb.records.Self(), mb.pollMembers(ctx, off, fenced)); verdict {
	case cluster.AloneAllowed, cluster.AloneUnconfirmed:
		return mb.becomeOnlyVoter(off, byOperator)
	case cluster.AloneNeedless:
		c, err := mb.records.Connected()
		if err != nil {
			return err
		}
		return recordDead(ctx, c, off)
	default:
		return aloneRefusal(verdict, names)
	}
}

// distrustIdleDisks marks this host's copies of disks as possibly stale, unless a replica is using them. This host may have been
// away while another server ran the VM, and its records can't tell.
func (mb *Member) distrustIdleDisks(why forkCause) error {
	if err := local.CheckDriveMounted(mb.local.State); err != nil {
		return err
	}
	entries, err := os.ReadDir(filepath.Join(mb.local.State, local.DisksDir))
	for _, e := range entries {
		isOurs := why == onDemand && mb.records.Last().Claims[e.Name()].Node == mb.records.Self()
		isIdle := e.IsDir() && etcd.ValidName(e.Name()) && !mb.table.HasReplica(e.Name())
		if isIdle && !isOurs {
			err = errors.Join(err, mb.local.DiskDir(e.Name()).Distrust())
		}
	}
	return err
}

// distrustedCopies lists the VMs that distrustIdleDisks keeps from starting.
func (mb *Member) distrustedCopies(s *registry.Snapshot) (list []client.StaleCopy) {
	for _, v := range s.VMs {
		dir, c := mb.local.DiskDir(v.Name), client.StaleCopy{VM: v.Name, Host: mb.records.Self()}
		if len(dir.DistrustedMark().Current) == 0 || !specs.MayFork(v.Spec) {
			continue
		}
		files, _ := dir.List()
		for _, info := range files {
			if info.ModTime().After(c.Written) {
				c.Written = info.ModTime().UTC()
			}
		}
		list = append(list, c)
	}
	return list
}

// forkPlan is what is fixed about a new history before it begins.
type forkPlan struct {
	Above   uint64    `json:"above"` // the new generation is higher than this one
	Decided time.Time `json:"decided,omitzero"`
	// Claims are those from before this server became the only voter, by VM. They are nil if it has had a quorum all along.
	Claims map[string]registry.Claim `json:"claims,omitempty"`
}

func (mb *Member) planFork(why forkCause) forkPlan {
	latest := mb.latestHistory()
	plan := forkPlan{Above: latest.Generation, Decided: latest.Decided}
	if why == byOperator {
		plan.Decided = decidedAfter(plan.Decided)
	}
	return plan
}

// claimsAtFork returns the current claims without those that copies on this host have won since the plan was made.
//
// A copy that waits gets its claim as soon as the member is the only voter, which may be before the fork is recorded. A lost
// server may have won the same epoch in the old history. A registry.Fork with the new claim would say that it has not, and
// that server's disks would be overwritten.
func (mb *Member) claimsAtFork(plan forkPlan, current map[string]registry.Claim) map[string]registry.Claim {
	claims := maps.Clone(current)
	for vm, before := range plan.Claims {
		now := current[vm]
		if now.Epoch <= before.Epoch || now.Node != mb.records.Self() {
			continue
		}
		claims[vm] = before
		if now.Owner != before.Owner {
			mb.survivor.attempts.Store(vm, registry.Claim{Epoch: now.Epoch, Owner: now.Owner})
		}
	}
	return claims
}

// beginHistory begins a new history from records that may lack the latest claims. It records a registry.Fork for each VM with
// replicated disks.
func (mb *Member) beginHistory(ctx context.Context, c *etcd.Client, plan forkPlan) error {
	if err := c.BeginGeneration(ctx, plan.Above, plan.Decided); err != nil {
		return err
	}
	return local.RetryWhile(ctx, func(err error) bool { return records.Silent(err) || errors.Is(err, etcd.ErrChanged) }, func() error {
		s, err := c.Load(ctx)
		if err != nil {
			return err
		}
		s.Claims = mb.claimsAtFork(plan, s.Claims)
		for _, v := range s.VMs {
			if specs.MayFork(v.Spec) {
				err = errors.Join(err, c.AddFork(ctx, s, v, registry.Fork{Claims: mb.SurvivingClaims(v.Name, s.Claims[v.Name])}))
			}
		}
		mb.DumpNow()
		return errors.Join(err, mb.noteRecords(s))
	})
}

// SurvivingClaims returns the claims for a VM's registry.Fork. They include the claim that a copy on this host is waiting for,
// because that copy has either written nothing, or its disks have become the surviving data.
func (mb *Member) SurvivingClaims(vm string, cl registry.Claim) []registry.Claim {
	if p, runs := mb.table.ReplicaOf(vm); runs && p.Status.State == control.Claiming && p.Token != cl.Owner {
		mb.survivor.attempts.Store(vm, registry.Claim{Epoch: cl.Epoch + 1, Owner: p.Token})
	}
	claims := []registry.Claim{mb.survivingClaim(vm, cl)}
	found, _ := mb.survivor.attempts.Load(vm)
	if tried, _ := found.(registry.Claim); tried.Epoch == cl.Epoch+1 {
		claims = append(claims, tried)
	}
	return claims
}

// survivingClaim returns the first claim for a VM's registry.Fork. If the lost server can't have won the next epoch, the claim
// has that epoch, so that the disks of a copy which has only tried to claim it are not set aside. The lost server can't have won
// if the primary runs here with the tie-breaker, or if that server was fenced while it was bound by a promise.
func (mb *Member) survivingClaim(vm string, cl registry.Claim) registry.Claim {
	if p, runs := mb.table.ReplicaOf(vm); runs && cl.Reserved && p.Token == cl.Owner {
		return cl.Alone()
	}
	if unused, _ := mb.survivor.unused.Load(vm); unused == (registry.Claim{Epoch: cl.Epoch, Owner: cl.Owner}) {
		return registry.Claim{Epoch: cl.Epoch + 1, Node: mb.records.Self()}
	}
	return cl
}

// fillingFile exists in STATE while a new member is being filled from the dump.
const fillingFile = "etcd.filling"

// discardUnfilled removes a member that a crash has left half filled.
func (mb *Member) discardUnfilled() error {
	if _, err := os.Stat(mb.path(fillingFile)); err != nil {
		return nil
	}
	if err := mb.discardLog(); err != nil {
		return err
	}
	return errors.Join(os.Remove(mb.path(fillingFile)), atomicfile.SyncDir(mb.local.State))
}

// serveAlone starts this host's member as the only voter.
func (mb *Member) serveAlone(ctx context.Context, set *local.Settings, order *aloneOrder) (server etcd.Embedded, err error) {
	defer func() { order.done <- err }()
	mb.local.Log.Warn("continuing as etcd's only voter", "off", order.off)
	mb.rollCalls.forkMu.Lock()
	defer mb.rollCalls.forkMu.Unlock()
	mb.rollCalls.takePending()
	plan := mb.planFork(order.cause)
	plan.Claims = cmp.Or(mb.records.Remembered(), mb.records.Last()).Claims // newOrder has just saved the dump
	mb.noteTrusted()
	cfg := set.ServerConfig(mb.local.State)
	cfg.Alone, cfg.Metered, cfg.Started = !order.fromDump, mb.isMetered(), mb.survivor.started
	if order.fromDump { // etcd can't make a learner its only voter. The new token gives the member a new ID.
		cfg.Members, cfg.Joins, cfg.Cluster = set.Name+"="+set.PeerURL(), false, set.Cluster+rand.Text()
		if err := etcd.WriteFile(mb.path(fillingFile), nil, 0o600); err != nil {
			return nil, err
		}
		if err := mb.discardLog(); err != nil {
			return nil, err
		}
	} else if err := local.SaveJSON(mb.pendingForkPath(), pendingFork{plan, order.off, order.cause}); err != nil {
		return nil, err
	}
	if server, err = mb.local.System.Etcd().Serve(ctx, cfg); err != nil {
		return nil, err
	}
	if err := mb.recordAlone(ctx, set, order, plan); err != nil {
		server.Close()
		return nil, fmt.Errorf("continue alone: %w", err)
	}
	return server, nil
}

// pendingFork is stored from before the member becomes the only voter until the fork is recorded. etcd keeps the new list of
// voters through a crash, so without this note the next daemon would have a quorum, and know of no fork.
type pendingFork struct {
	forkPlan
	Off   []string  `json:"off,omitempty"`
	Cause forkCause `json:"cause"`
}

// pendingForkPath is in the member's directory, so that the note is discarded together with the log.
func (mb *Member) pendingForkPath() string {
	return filepath.Join(mb.path(local.EtcdDir), "fork.json")
}

func (mb *Member) forgetPendingFork() error {
	return errors.Join(os.RemoveAll(mb.pendingForkPath()), atomicfile.SyncDir(mb.path(local.EtcdDir)))
}

// finishPendingFork records a fork that an earlier daemon has begun, once the member has started. If the member has not
// become the only voter, the order is dropped, because the other machines may have come back since it was given.
//
// After an error the note stays, and the daemon must not go on, because it would overwrite the disks of a server that returns.
func (mb *Member) finishPendingFork(ctx context.Context, set *local.Settings, server etcd.Embedded) error {
	text, err := os.ReadFile(mb.pendingForkPath())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if voters := records.Voters(server.Members()); len(voters) != 1 || voters[0].ID != server.ID() {
		return mb.forgetPendingFork()
	}
	var pending pendingFork
	if err == nil {
		err = json.Unmarshal(text, &pending)
	}
	if err == nil {
		mb.local.Log.Warn("continuing as etcd's only voter", "off", pending.Off)
		mb.rollCalls.forkMu.Lock()
		defer mb.rollCalls.forkMu.Unlock()
		err = mb.recordAlone(ctx, set, &aloneOrder{off: pending.Off, cause: pending.Cause}, pending.forkPlan)
	}
	if err != nil {
		return fmt.Errorf("record that this host has continued alone: %w; remove the cause, or else delete %s and copy the other servers' disks before they rejoin",
			err, mb.pendingForkPath())
	}
	return nil
}

// recordAlone begins a new history, and records that the servers which are off are dead. It first forgets the addresses of the
// other members, because those members may still form a quorum in the old history.
func (mb *Member) recordAlone(ctx context.Context, set *local.Settings, order *aloneOrder, plan forkPlan) error {
	set.Learn([]string{set.ClientURL()})
	if err := errors.Join(set.Save(mb.local.State), mb.setRemoved(false), mb.noteSeats()); err != nil {
		return err
	}
	c, err := mb.local.System.Etcd().Dial(set.EtcdConfig(mb.local.State))
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, aloneTime/2)
	defer cancel()
	if order.fromDump {
		d := mb.loadDump()
		if d == nil {
			return errNoRecords
		}
		if err := local.RetryWhile(ctx, records.Silent, func() error { return c.Fill(ctx, d) }); err != nil {
			return err
		}
	}
	if err := local.RetryWhile(ctx, records.Silent, func() error { return mb.beginHistory(ctx, c, plan) }); err != nil {
		return err
	}
	if err := errors.Join(os.RemoveAll(mb.path(fillingFile)), atomicfile.SyncDir(mb.local.State)); err != nil {
		return err
	}
	if order.cause == onDemand {
		return errors.Join(mb.recordOwnCA(ctx, c), mb.endPartnersReport(ctx, c), mb.forgetPendingFork())
	}
	return errors.Join(mb.recordOwnCA(ctx, c), recordDead(ctx, c, order.off), mb.forgetPendingFork())
}

// endPartnersReport shows the other server as down at once. That is needed because the restart of etcd has renewed all leases,
// including that server's.
func (mb *Member) endPartnersReport(ctx context.Context, c *etcd.Client) error {
	return local.RetryWhile(ctx, records.Silent, func() error {
		s, err := c.Load(ctx)
		if err != nil {
			return err
		}
		if h, has := s.Partner(mb.records.Self()); has {
			return c.SaveDeadNode(ctx, s, h)
		}
		return nil
	})
}

// recordOwnCA makes this host's CA the cluster's CA, if only the lost servers have the key of the CA in the records.
func (mb *Member) recordOwnCA(ctx context.Context, c *etcd.Client) error {
	return local.RetryWhile(ctx, func(err error) bool { return records.Silent(err) || errors.Is(err, etcd.ErrChanged) }, func() error {
		s, err := c.Load(ctx)
		if err != nil {
			return err
		}
		if _, lacking := mb.keys.authority(s.Trust); lacking == nil || len(s.Trust.CA) == 0 {
			return nil
		}
		t, err := mb.ownTrust()
		if err != nil {
			return err
		}
		t.Round, t.SealKey = max(t.Round, s.Trust.Round)+1, s.Trust.SealKey
		return c.SaveTrust(ctx, s, t)
	})
}

func recordDead(ctx context.Context, c *etcd.Client, off []string) error {
	return local.RetryWhile(ctx, func(error) bool { return true }, func() error {
		s, err := c.Load(ctx)
		if err != nil {
			return err
		}
		for _, h := range s.Nodes {
			if !h.Witness && h.Dead == "" && slices.Contains(off, h.Name) {
				h.Dead = "confirmed at " + time.Now().UTC().Format(time.RFC3339)
				err = errors.Join(err, c.SaveDeadNode(ctx, s, h))
			}
		}
		return err
	})
}
