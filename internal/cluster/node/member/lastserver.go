// SPDX-License-Identifier: Apache-2.0

package member

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
)

// A server that has lost etcd's majority continues alone once an operator confirms that the other
// machines are off. Its member restarts as the only voter, and the copies that wait for a claim get it.
//
// The others are removed from etcd by that. A removed member stops as soon as it reaches this one,
// and its daemon then joins again with no data (member.go). The cluster's generation is raised, so
// a host that has seen the survivor never believes the old members again.

const (
	// confirmationLife is how long an operator's word counts while other machines are still to be confirmed.
	confirmationLife = 10 * time.Minute
	// aloneTime bounds the restart of the member.
	aloneTime = time.Minute
)

// survivor passes an operator's decision to the goroutine that starts this host's member.
type survivor struct {
	asking    sync.Mutex           // one request at a time
	confirmed map[string]time.Time // by machine; guarded by asking

	mu     sync.Mutex
	member etcd.Embedded // the latest, which may still be waiting for a quorum
	order  *aloneOrder   // that no start has taken yet
}

type aloneOrder struct {
	off  []string
	done chan error
}

// started notes a member that has just been started.
func (s *survivor) started(member etcd.Embedded) {
	s.mu.Lock()
	s.member = member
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
func (s *survivor) restartAlone(off []string) error {
	order := &aloneOrder{off, make(chan error, 1)}
	s.mu.Lock()
	s.order = order
	member := s.member
	s.mu.Unlock()
	defer s.take()
	member.Interrupt()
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

// ContinueAlone lets this server continue without a quorum, once an operator has confirmed that the other machines are off.
func (mb *Member) ContinueAlone(ctx context.Context, q client.ContinueRequest) (client.Continued, error) {
	s := &mb.survivor
	s.asking.Lock()
	defer s.asking.Unlock()
	list := s.members()
	if c, _, err := mb.records.Load(ctx); list == nil || c != nil && !records.Silent(err) {
		s.confirmed = nil
		return client.Continued{Quorum: true}, mb.checkOverruling(q)
	}
	if mb.local.Witness {
		return client.Continued{}, api.Refuse("etcd has no quorum, and a witness cannot continue alone: run this command on the last server")
	}
	for _, name := range q.Off {
		if name == mb.records.Self() {
			return client.Continued{}, api.Refuse("%s is this host: name the machines that are off", name)
		}
		if name == "" || !slices.ContainsFunc(list, func(m etcd.Member) bool { return m.Name == name }) {
			return client.Continued{}, api.Refuse("etcd has no quorum, and no member named %q: name the machines that are off", name)
		}
	}
	off := append(s.confirm(nil, time.Now()), q.Off...)
	verdict, names := cluster.MayContinue(mb.records.Self(), mb.hearMembers(ctx, list, off))
	if verdict == cluster.AloneNeedless {
		s.confirmed = nil
		return client.Continued{Quorum: true}, mb.checkOverruling(q)
	}
	if err := aloneRefusal(verdict, names); err != nil {
		s.confirmed = nil
		return client.Continued{}, err
	}
	if err := cmp.Or(mb.checkSilentOnLAN(off), mb.checkOverruling(q)); err != nil {
		s.confirmed = nil
		return client.Continued{}, err
	}
	if !q.AcceptRisk {
		return client.Continued{}, api.Failf(http.StatusConflict, "etcd has no quorum, and %s can continue alone only if every machine that it cannot reach is really off. "+
			"Otherwise VMs run twice, and the other side's writes are lost. Check that, then add --yes", mb.records.Self())
	}
	if off = s.confirm(q.Off, time.Now()); verdict == cluster.AloneUnconfirmed {
		return client.Continued{Unconfirmed: names}, nil
	}
	s.confirmed = nil
	if err := mb.becomeOnlyVoter(off); err != nil {
		return client.Continued{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, local.FindTime)
	defer cancel()
	var answer client.Continued
	_ = mb.records.Retry(ctx, func(_ *etcd.Client, s *registry.Snapshot) error { // also for the operator's next command
		if _, up := s.Alive[mb.records.Self()]; !up {
			return etcd.ErrChanged
		}
		answer.Stale = mb.doubtedCopies(s)
		return nil
	})
	return answer, nil
}

func (mb *Member) checkSilentOnLAN(off []string) error {
	if running := mb.health.StillRunning(off); len(running) > 0 {
		return api.Refuse("%s is not off, because it answers on the LAN: repair the network between the machines, or switch it off", running[0])
	}
	return nil
}

// checkOverruling tells an operator what it risks to take the tie-breaker from a server.
func (mb *Member) checkOverruling(q client.ContinueRequest) error {
	s := mb.records.Newest()
	vms := s.ReservedBy(q.Off...)
	if len(vms) == 0 {
		return nil
	}
	if err := mb.checkSilentOnLAN(q.Off); err != nil || q.AcceptRisk {
		return err
	}
	return api.Failf(http.StatusConflict, "%s holds the tie-breaker for %s. If it was only cut off at first, it has continued alone, and the writes since then are lost. "+
		"If it is still on, VMs run twice. Check that it is really off, then add --yes", s.Claims[vms[0]].Node, strings.Join(vms, ", "))
}

func (mb *Member) becomeOnlyVoter(off []string) error {
	if err := mb.local.OnDrive(mb.doubtIdleDisks); err != nil {
		return api.Refuse("this host can't continue alone, because it can't mark the disks that may be old: %v", err)
	}
	return mb.survivor.restartAlone(off)
}

// ContinueWithout is ContinueAlone for one of two servers that has fenced the other. A silent witness needs no proof, because it runs no VMs.
func (mb *Member) ContinueWithout(ctx context.Context, fenced string) error {
	mb.survivor.asking.Lock()
	defer mb.survivor.asking.Unlock()
	off := []string{fenced}
	switch verdict, names := cluster.MayContinue(mb.records.Self(), mb.hearMembers(ctx, mb.survivor.members(), off)); verdict {
	case cluster.AloneAllowed, cluster.AloneUnconfirmed:
		return mb.becomeOnlyVoter(off)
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

// doubtIdleDisks makes this host's copies stale unless a replica is using them. This host may have been away
// while the others ran the VM, and its records can't tell.
func (mb *Member) doubtIdleDisks() error {
	if err := local.CheckDriveMounted(mb.local.State); err != nil {
		return err
	}
	entries, err := os.ReadDir(filepath.Join(mb.local.State, local.DisksDir))
	for _, e := range entries {
		if e.IsDir() && etcd.ValidName(e.Name()) && !mb.table.HasReplica(e.Name()) {
			err = errors.Join(err, mb.local.DiskDir(e.Name()).Doubt())
		}
	}
	return err
}

// doubtedCopies lists the VMs that doubtIdleDisks keeps from starting.
func (mb *Member) doubtedCopies(s *registry.Snapshot) (list []client.StaleCopy) {
	for _, v := range s.VMs {
		dir, c := mb.local.DiskDir(v.Name), client.StaleCopy{VM: v.Name, Host: mb.records.Self()}
		if len(dir.DoubtedMark().Current) == 0 || len(specs.ReplicatedDisks(v.Spec)) == 0 {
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

// confirmRecords accepts records that may lack the latest claims, and notes that for each VM with replicated disks.
func confirmRecords(ctx context.Context, c *etcd.Client) error {
	if err := c.Confirm(ctx); err != nil {
		return err
	}
	return local.RetryWhile(ctx, func(err error) bool { return records.Silent(err) || errors.Is(err, etcd.ErrChanged) }, func() error {
		s, err := c.Load(ctx)
		if err != nil {
			return err
		}
		for _, v := range s.VMs {
			if len(specs.ReplicatedDisks(v.Spec)) > 0 {
				err = errors.Join(err, c.AddFork(ctx, s, v, []registry.Claim{s.Claims[v.Name]}))
			}
		}
		return err
	})
}

// hearMembers finds out which members answer. One that was added and has never run is left out.
func (mb *Member) hearMembers(ctx context.Context, list []etcd.Member, off []string) []cluster.Member {
	list = slices.DeleteFunc(list, func(m etcd.Member) bool { return m.Name == "" })
	members := make([]cluster.Member, len(list))
	var wg sync.WaitGroup
	for i, m := range list {
		wg.Go(func() {
			members[i] = cluster.Member{Name: m.Name, Votes: !m.Learner, Answers: mb.local.System.Etcd().Listens(ctx, m), Confirmed: slices.Contains(off, m.Name)}
		})
	}
	wg.Wait()
	return members
}

func aloneRefusal(verdict cluster.Alone, names []string) error {
	switch verdict {
	case cluster.AloneAnswers:
		return api.Refuse("%s is still responding, so it cannot be declared dead", names[0])
	case cluster.AloneHasNoVote:
		return api.Refuse("this host has no vote in etcd, so it cannot continue alone: run this command on a server that has one, or bring one back")
	}
	return nil
}

// serveAlone starts this host's member as the only voter.
func (mb *Member) serveAlone(ctx context.Context, set *local.Settings, order *aloneOrder) (server etcd.Embedded, err error) {
	defer func() { order.done <- err }()
	mb.local.Log.Warn("continuing alone, because other machines are confirmed to be off", "off", order.off)
	cfg := set.ServerConfig(mb.local.State)
	cfg.Alone, cfg.Metered, cfg.Started = true, mb.isMetered(), mb.survivor.started
	if server, err = mb.local.System.Etcd().Serve(ctx, cfg); err != nil {
		return nil, err
	}
	if err := mb.recordAlone(ctx, set, order.off); err != nil {
		server.Close()
		return nil, fmt.Errorf("continue alone: %w", err)
	}
	return server, nil
}

// recordAlone begins a new generation, and records that servers are dead. It forgets the other members' addresses first.
// Otherwise the next start would ask them, and discard this host's data without the checks of FindRival.
func (mb *Member) recordAlone(ctx context.Context, set *local.Settings, off []string) error {
	set.Learn([]string{set.ClientURL()})
	if err := set.Save(mb.local.State); err != nil {
		return err
	}
	c, err := mb.local.System.Etcd().Dial(set.EtcdConfig(mb.local.State))
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, aloneTime/2)
	defer cancel()
	if err := local.RetryWhile(ctx, records.Silent, func() error { return confirmRecords(ctx, c) }); err != nil {
		return err
	}
	return recordDead(ctx, c, off)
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
