// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"tandem/api"
	"tandem/cluster"
	"tandem/etcd"
	"tandem/host/control"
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

// ContinueRequest confirms that machines are off, so that this host can continue without a quorum.
type ContinueRequest struct {
	Off        []string `json:"off"`
	AcceptRisk bool     `json:"accept_risk,omitempty"` // without it, the answer describes the risk
}

// Continued is the answer. If it is empty, this host is now etcd's only voter.
type Continued struct {
	Quorum      bool     `json:"quorum,omitempty"`      // etcd needs no help, and nothing was done
	Unconfirmed []string `json:"unconfirmed,omitempty"` // silent machines that must be confirmed too
}

// Continue confirms that machines are off, to a host that may have lost its quorum.
func (c *Client) Continue(ctx context.Context, q ContinueRequest) (a Continued, err error) {
	return a, c.call(ctx, "POST", "/cluster/continue", q, &a)
}

// survivor passes an operator's decision to the goroutine that starts this host's member.
type survivor struct {
	asking    sync.Mutex           // one request at a time
	confirmed map[string]time.Time // by machine; guarded by asking

	mu     sync.Mutex
	member *etcd.Server // the latest, which may still be waiting for a quorum
	order  *aloneOrder  // that no start has taken yet
}

type aloneOrder struct {
	off  []string
	done chan error
}

// started notes a member that has just been started.
func (s *survivor) started(member *etcd.Server) {
	s.mu.Lock()
	s.member = member
	missed := s.order != nil
	s.mu.Unlock()
	if missed {
		member.Interrupt()
	}
}

func (s *survivor) members() []etcd.Member {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.member == nil {
		return nil
	}
	return s.member.Members()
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

// confirm adds an operator's word, and returns all machines for which it still counts.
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

func (n *Node) postContinue(r *http.Request) (any, error) {
	q, err := api.Read[ContinueRequest](r)
	if err != nil {
		return nil, err
	}
	s := &n.survivor
	s.asking.Lock()
	defer s.asking.Unlock()
	list := s.members()
	if c, _, err := n.look(r.Context()); list == nil || c != nil && !silent(err) {
		s.confirmed = nil
		return Continued{Quorum: true}, nil
	}
	if n.opt.Witness {
		return nil, refuse("etcd has no quorum, and a witness cannot continue alone: run this command on the last server")
	}
	for _, name := range q.Off {
		if name == n.set.Name {
			return nil, refuse("%s is this host: name the machines that are off", name)
		}
		if name == "" || !slices.ContainsFunc(list, func(m etcd.Member) bool { return m.Name == name }) {
			return nil, refuse("etcd has no quorum, and no member named %q: name the machines that are off", name)
		}
	}
	off := append(s.confirm(nil, time.Now()), q.Off...)
	verdict, names := cluster.MayContinue(n.set.Name, hearMembers(r.Context(), list, off))
	if verdict == cluster.AloneNeedless {
		s.confirmed = nil
		return Continued{Quorum: true}, nil
	}
	if err := aloneRefusal(verdict, names); err != nil {
		s.confirmed = nil
		return nil, err
	}
	if !q.AcceptRisk {
		return nil, api.Failf(http.StatusConflict, "etcd has no quorum, and %s can continue alone only if every machine that it cannot reach is really off. "+
			"Otherwise VMs run twice, and the other side's writes are lost. Check that, then add --yes", n.set.Name)
	}
	if off = s.confirm(q.Off, time.Now()); verdict == cluster.AloneUnconfirmed {
		return Continued{Unconfirmed: names}, nil
	}
	s.confirmed = nil
	if err := s.restartAlone(off); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), findTime)
	defer cancel()
	_ = insist(ctx, func(error) bool { return true }, func() error { _, _, err := n.look(ctx); return err }) // for the operator's next command
	return Continued{}, nil
}

// hearMembers finds out which members answer. One that was added and has never run is left out.
func hearMembers(ctx context.Context, list []etcd.Member, off []string) []cluster.Member {
	list = slices.DeleteFunc(list, func(m etcd.Member) bool { return m.Name == "" })
	members := make([]cluster.Member, len(list))
	var wg sync.WaitGroup
	for i, m := range list {
		wg.Go(func() {
			members[i] = cluster.Member{Name: m.Name, Votes: !m.Learner, Answers: m.Listens(ctx), Confirmed: slices.Contains(off, m.Name)}
		})
	}
	wg.Wait()
	return members
}

func aloneRefusal(verdict cluster.Alone, names []string) error {
	switch verdict {
	case cluster.AloneAnswers:
		return refuse("%s is still responding, so it cannot be declared dead", names[0])
	case cluster.AloneHasNoVote:
		return refuse("this host has no vote in etcd, so it cannot continue alone: run this command on a server that has one, or bring one back")
	}
	return nil
}

// serveAlone starts this host's member as the only voter.
func (n *Node) serveAlone(ctx context.Context, set *settings, order *aloneOrder) (server *etcd.Server, err error) {
	defer func() { order.done <- err }()
	n.opt.Log.Warn("continuing alone, because an operator has confirmed that the other machines are off", "off", order.off)
	cfg := set.server(n.opt.State)
	cfg.Alone, cfg.Started = true, n.survivor.started
	if server, err = etcd.Serve(ctx, cfg); err != nil {
		return nil, err
	}
	if err := n.recordAlone(ctx, set, order.off); err != nil {
		server.Close()
		return nil, fmt.Errorf("continue alone: %w", err)
	}
	return server, nil
}

// recordAlone begins a new generation, and records that servers are dead.
func (n *Node) recordAlone(ctx context.Context, set *settings, off []string) error {
	c, err := etcd.Dial(set.etcd(n.opt.State))
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, aloneTime/2)
	defer cancel()
	if err := insist(ctx, silent, func() error { return c.Confirm(ctx) }); err != nil {
		return err
	}
	return insist(ctx, func(error) bool { return true }, func() error {
		s, err := c.Load(ctx)
		if err != nil {
			return err
		}
		for _, h := range s.Nodes {
			if !h.Witness && h.Dead == "" && slices.Contains(off, h.Name) {
				h.Dead = "confirmed at " + time.Now().UTC().Format(time.RFC3339)
				err = errors.Join(err, c.SaveNode(ctx, s, h))
			}
		}
		return err
	})
}

// waitsForClaim reports whether a copy has lost its peer, and may send nothing until etcd answers.
func (p *process) waitsForClaim() bool {
	return p.status.State == control.Claiming || p.status.State == control.Draining
}

// waitingDetail describes a VM that waits for a claim, and the remedy. n.mu is held.
func (n *Node) waitingDetail(vm string) string {
	text := vm + " answers nobody: it has lost its other copy, and is waiting for etcd's permission to continue"
	var lost []string
	for _, m := range n.survivor.members() {
		if m.Name != "" && m.Name != n.set.Name && !n.votes.answers[m.Name] {
			lost = append(lost, m.Name)
		}
	}
	if len(lost) == 0 {
		return text
	}
	slices.Sort(lost)
	return fmt.Sprintf("%s. Bring back %s; if that is impossible, make sure that they are off and run 'tandem cluster dead %s --yes' here",
		text, strings.Join(lost, " or "), strings.Join(lost, " "))
}
