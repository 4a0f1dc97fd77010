// SPDX-License-Identifier: Apache-2.0

package member

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"tandem/internal/cluster"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/rollcall"
	"tandem/internal/cluster/split"
)

// This file checks an operator's claim that some machines are off. It changes nothing.
//
// The rule: a server may continue without a quorum only if the operator has named every silent member of etcd, and none of the
// named machines answers, either as a member or on the LAN. That is enough because every machine that could run a VM is then
// either reachable or confirmed to be off. It assumes that the operator is right. The checks can refute a wrong confirmation, but
// they cannot prove a correct one, so the operator must also accept the risk.

// Assessment says what would follow from an operator's confirmation that some machines are off.
type Assessment struct {
	Quorum      bool     // etcd has a quorum, or will soon have one by itself
	Unconfirmed []string // silent machines that must be named too
	Risk        string   // what happens if the confirmation is wrong; empty if that would do no harm
}

// RiskError asks an operator to accept a risk.
func RiskError(risk string) error { return api.Failf(http.StatusConflict, "%s, then add --yes", risk) }

// Assess returns the consequences of confirming that some machines are off, or an error if the confirmation would be refused.
func (mb *Member) Assess(ctx context.Context, off []string) (Assessment, error) {
	mb.survivor.requestMu.Lock()
	defer mb.survivor.requestMu.Unlock()
	return mb.assess(ctx, off)
}

// acceptanceLife is how long a risk that was accepted in ContinueAlone stays accepted for CheckDead. The CLI of release 0.9.0
// marks a host as dead in a second request, in which it does not accept the risk again.
const acceptanceLife = 15 * time.Second

// CheckDead makes the checks of ContinueAlone for a cluster that has a quorum. A risk that was just accepted there counts as accepted.
func (mb *Member) CheckDead(name string, accepted bool) error {
	mb.survivor.requestMu.Lock()
	defer mb.survivor.requestMu.Unlock()
	risk, err := mb.riskWithQuorum([]string{name})
	if err == nil && risk != "" && !accepted && time.Since(mb.survivor.accepted[name]) > acceptanceLife {
		return api.Failf(http.StatusConflict, "%s, then set accept_risk", risk)
	}
	return err
}

func (mb *Member) hasQuorum(ctx context.Context) bool {
	c, _, err := mb.records.Load(ctx)
	return c != nil && !records.Silent(err)
}

func (mb *Member) assess(ctx context.Context, named []string) (p Assessment, err error) {
	off := append(mb.survivor.confirm(nil, time.Now()), named...)
	heard := make(chan []cluster.Member, 1)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	set := mb.records.Settings()
	hasMember := set != nil && set.Embedded && !set.NoMember
	if hasMember { // pollMembers and hasQuorum each take seconds if nobody answers, so they run concurrently
		mb.local.Go(func() { heard <- mb.pollMembers(ctx, off, "") })
	}
	if !hasMember || mb.hasQuorum(ctx) {
		p.Quorum = true
		p.Risk, err = mb.riskWithQuorum(named)
		return p, err
	}
	if mb.local.Witness {
		return p, api.Refuse("there is no quorum, and a witness cannot continue alone: run this command on the last server")
	}
	self := mb.records.Self()
	for _, name := range named {
		_, isNode := mb.records.Last().Node(name)
		switch {
		case name == self:
			return p, api.Refuse("%s is this host: name the machines that are off", name)
		case name == "" || !isNode && !mb.HasSeat(name):
			return p, api.Refuse("there is no quorum, and no machine named %q: name the machines that are off, as tandem status does", name)
		}
	}
	verdict, names := cluster.MayContinue(self, <-heard)
	if verdict == cluster.AloneNeedless {
		p.Quorum = true
		p.Risk, err = mb.riskWithQuorum(named)
		return p, err
	}
	if err := aloneRefusal(verdict, names); err != nil {
		return p, err
	}
	p.Unconfirmed = names
	p.Risk = mb.overrulingRisk(named)
	if p.Risk == "" {
		p.Risk = self + " can continue alone only if every machine that it cannot reach is really off. Otherwise VMs run twice, and the other side's writes are lost. Check that"
	}
	return p, mb.CheckSilentOnLAN(off)
}

func (mb *Member) riskWithQuorum(off []string) (string, error) {
	risk := mb.overrulingRisk(off)
	if by := mb.records.Split().Behind; risk == "" && by != "" {
		risk = fmt.Sprintf("%s says that the cluster has gone on without this host. If a server there is still on, VMs run twice. Check that it is really off", by)
	}
	if risk == "" {
		return "", nil
	}
	return risk, mb.CheckSilentOnLAN(off)
}

// overrulingRisk describes the risk of taking the tie-breaker away from one of the servers in off. It is empty if none of them
// holds it.
func (mb *Member) overrulingRisk(off []string) string {
	s := mb.records.Last()
	vms := s.ReservedBy(off...)
	if len(vms) == 0 {
		return ""
	}
	return fmt.Sprintf("%s holds the tie-breaker for %s. If it was only cut off at first, it has continued alone, and the writes since then are lost. "+
		"If it is still on, VMs run twice. Check that it is really off", s.Claims[vms[0]].Node, strings.Join(vms, ", "))
}

// HasSeat reports whether a machine is a member of etcd, as far as this host knows.
func (mb *Member) HasSeat(name string) bool {
	return slices.ContainsFunc(mb.keyring.State().Seats, func(s split.Seat) bool { return s.Name == name })
}

// HasLog reports whether this host's member of etcd has a Raft log on disk.
func (mb *Member) HasLog() bool { return etcd.Begun(mb.path(local.EtcdDir)) }

// SeenOnLAN returns those of the given machines that answer test frames, or that may be running a guest which answers.
func (mb *Member) SeenOnLAN(machines []string) []string {
	running, s := mb.health.StillRunning(machines), mb.records.Last()
	partner, _ := s.Partner(mb.records.Self()) // even if the records are old, only the partner can run a guest that is not here
	return slices.DeleteFunc(slices.Clone(machines), func(name string) bool {
		mayServe := func(vm string) bool { return name == partner.Name || name == s.Claims[vm].Node }
		return !slices.Contains(running, name) && !slices.ContainsFunc(mb.health.ServedElsewhere(), mayServe)
	})
}

// CheckSilentOnLAN returns an error if one of the machines that are said to be off is seen on the LAN.
func (mb *Member) CheckSilentOnLAN(off []string) error {
	if running := mb.SeenOnLAN(off); len(running) > 0 {
		return api.Refuse("%s is not off, because it answers on the LAN. It may be serving clients, and have the only copy of their latest writes, "+
			"so leave it on, and repair the network between the machines", running[0])
	}
	return nil
}

// pollMembers finds out which machines answer, and which of them could form a quorum with this host. It includes servers that
// have no known member of etcd, because they may have been given one since. It skips a server that was just fenced, because
// clients are waiting.
func (mb *Member) pollMembers(ctx context.Context, off []string, fenced string) []cluster.Member {
	self := mb.standing()
	seats := slices.DeleteFunc(slices.Clone(self.Seats), func(s split.Seat) bool { return s.Name == "" })
	for _, h := range mb.records.Last().Nodes {
		if url, isServer := local.EtcdURLOf(h); isServer && h.Dead == "" && !slices.ContainsFunc(seats, func(s split.Seat) bool { return s.Name == h.Name }) {
			seats = append(seats, split.Seat{Name: h.Name, URL: url})
		}
	}
	members := make([]cluster.Member, len(seats))
	var wg sync.WaitGroup
	for i, seat := range seats {
		members[i] = cluster.Member{Name: seat.Name, Votes: seat.Votes, Confirmed: slices.Contains(off, seat.Name), Excluded: seat.Name == self.Name && seat.ID != self.Member}
		wg.Go(func() {
			members[i].Answers = seat.Name != fenced && mb.local.System.Etcd().Listens(ctx, etcd.Member{Client: seat.URL, Peer: local.PeerURLOf(seat.URL)})
		})
	}
	skipped := func(s rollcall.Server) bool { return s.Removed || s.Stranger || s.Older || s.Name == fenced }
	servers := slices.DeleteFunc(mb.caller.Servers(self.History), skipped)
	reports := mb.caller.Ask(ctx, self, servers)
	wg.Wait()
	mb.noteLatest(reports)
	for _, r := range reports {
		if at := slices.IndexFunc(members, func(m cluster.Member) bool { return m.Name == r.Name }); at >= 0 && r.Relation != split.Stranger {
			members[at].Excluded = r.Relation != split.Known || self.Excludes(r.Standing)
			members[at].Answers = !members[at].Excluded || !r.Witness // a witness runs no VMs, so it does no harm to name one that is up
		}
	}
	return members
}

func aloneRefusal(verdict cluster.Alone, names []string) error {
	if verdict == cluster.AloneAnswers {
		return api.Refuse("%s is still responding, so it cannot be declared dead", names[0])
	}
	return nil
}
