// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"tandem/cluster"
	"tandem/etcd"
)

// votes are the members of the embedded etcd that have a vote, by the names of their
// hosts, and whether each was heard lately. An external etcd is its operator's
// business: of it nothing is known.
type votes struct {
	external bool
	up       map[string]bool
	present  map[string]bool // members that are heard, spares too
	answers  map[string]bool // members that answer, even if they have no leader
	stuck    map[string]bool // members that answer, but store nothing new
	refuses  error           // why etcd takes no writes, though it answers

	mayBeAlone []string // silent hosts that may have been told to continue without this one
}

// arbiterVoters is how many members etcd needs to outlive any one host: with fewer,
// the loss of one may silence the arbiter together with a copy.
const arbiterVoters = 3

// enough reports that etcd can take a claim, and is made to outlive a host.
func (v votes) enough() bool {
	return v.refuses == nil && (v.external || len(v.up) >= arbiterVoters)
}

// outlive reports that a majority is heard even without any one of the hosts: one that
// is down already counts as such, so with three members and one of them lost, the
// next host takes the arbiter with it.
func (v votes) outlive(hosts ...string) bool {
	if v.external {
		return true
	}
	for _, lost := range hosts {
		left := 0
		for name, up := range v.up {
			if up && name != lost {
				left++
			}
		}
		if left <= len(v.up)/2 {
			return false
		}
	}
	return true
}

// String says how many there are and who is silent.
func (v votes) String() string {
	if v.refuses != nil {
		return v.refusal()
	}
	if v.external {
		return "the cluster uses an external etcd"
	}
	var silent []string
	for _, name := range slices.Sorted(maps.Keys(v.up)) {
		if !v.up[name] && !v.answers[name] || v.stuck[name] {
			silent = append(silent, name)
		}
	}
	text := fmt.Sprintf("%d of %d voting etcd members are reachable", len(v.up)-len(silent), len(v.up))
	if len(silent) > 0 {
		text += ", not " + strings.Join(silent, " and ")
	}
	switch at := slices.IndexFunc(silent, func(name string) bool { return v.stuck[name] }); {
	case at >= 0:
		text += ": the member on " + silent[at] + " stores nothing new, so check the drive that holds its state directory"
	case len(silent) > 1:
		text += ": bring them back"
	case len(silent) > 0:
		text += ": bring that host back, or replace it"
	case len(v.up) < arbiterVoters:
		text += ": add a host or a witness"
	}
	return text
}

// refusal says what to do if etcd takes no writes.
func (v votes) refusal() string {
	text := v.refuses.Error() + ", so no copy could claim its VM"
	switch {
	case !errors.Is(v.refuses, etcd.ErrFull):
		return text + ": give this cluster's hosts write permission in etcd"
	case v.external:
		return text + ": compact and defragment it, or raise its quota, then run etcdctl alarm disarm"
	}
	return text + ": space is freed automatically within a minute; if not, see the diagnostics of the daemon on etcd's leader"
}

func (v votes) trouble() error {
	if v.refuses == nil {
		return nil
	}
	return errors.New(v.refusal())
}

// explain says what to do if etcd is silent.
func (v votes) explain(err error) error {
	switch {
	case !errors.Is(err, etcd.ErrSilent):
		return err
	case v.external:
		return fmt.Errorf("%w: check that etcd is running and that this host can reach it; meanwhile a VM that loses a copy answers nobody", etcd.ErrSilent)
	}
	return fmt.Errorf("%w: %s; meanwhile a VM that loses a copy answers nobody", etcd.ErrSilent, v)
}

// endangered reports a VM that could not go on if the host of one of its copies were
// lost, since that host's vote would be missed.
func (v votes) endangered(in cluster.Instance) bool {
	var hosts []string
	for _, c := range append(in.Backups(), in.Primary) {
		if c.Host != "" {
			hosts = append(hosts, c.Host)
		}
	}
	return !v.outlive(hosts...)
}

// hearVotes keeps the votes up to date until ctx ends.
func (n *Node) hearVotes(ctx context.Context, c *etcd.Client, embedded bool) {
	h := c.Hearing()
	defer h.Close()
	t := time.NewTicker(beatEvery)
	defer t.Stop()
	var members []etcd.Member
	avoiding := false
	doubts := loadDoubts(n.opt.State)
	b, p := &bench{silent: map[uint64]time.Time{}}, &prober{}
	for {
		if !embedded {
			n.setVotes(ctx, votes{external: true, refuses: p.ask(ctx, c, false)}, nil)
		} else {
			if list, err := c.Members(ctx); err == nil {
				members = list
			}
			asked := time.Now()
			heard := h.Ask(ctx, members)
			if ctx.Err() == nil {
				n.health.hear(members, h.Answered(), h.Stuck(), asked)
			}
			now := count(members, heard, p.ask(ctx, c, h.Full()))
			now.answers = count(members, h.Answered(), nil).present
			now.stuck = count(members, h.Stuck(), nil).present
			if ctx.Err() == nil {
				now.mayBeAlone = n.noteDoubts(&doubts, members, heard)
			}
			if some := slices.Contains(slices.Collect(maps.Values(now.stuck)), true); some || avoiding {
				avoiding = some
				avoidStuck(c, members, now.stuck)
			}
			n.setVotes(ctx, now, members)
			n.tidy(ctx, c, p, members)
			n.preside(ctx, c, b, b.seats(members, heard, time.Now()))
		}
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
	}
}

// avoidStuck has a client ask only the voters that are not stuck, which would let each request time out.
func avoidStuck(c *etcd.Client, members []etcd.Member, stuck map[string]bool) {
	var urls []string
	for _, m := range voters(members) {
		if !stuck[m.Name] {
			urls = append(urls, m.Client)
		}
	}
	if len(urls) > 0 {
		c.SetEndpoints(urls)
	}
}

// count makes votes of who is heard.
func count(members []etcd.Member, heard map[uint64]bool, refuses error) votes {
	v := votes{up: map[string]bool{}, present: map[string]bool{}, refuses: refuses}
	for _, m := range members {
		v.present[m.Name] = heard[m.ID]
	}
	for _, m := range voters(members) {
		v.up[m.Name] = heard[m.ID]
	}
	return v
}

// setVotes makes a look the newest one, unless this host has left meanwhile.
func (n *Node) setVotes(ctx context.Context, now votes, members []etcd.Member) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if ctx.Err() != nil {
		return
	}
	if !now.external && !maps.Equal(n.votes.up, now.up) || (now.refuses == nil) != (n.votes.refuses == nil) {
		n.opt.Log.Info(now.String())
	}
	n.votes, n.members = now, members
}

// voters are those of a list that have a vote.
func voters(list []etcd.Member) (out []etcd.Member) {
	for _, m := range list {
		if !m.Learner && m.Name != "" {
			out = append(out, m)
		}
	}
	return out
}

// count is how many have a vote, and how many of them are heard.
func (v votes) count() (all, heard int) {
	for _, up := range v.up {
		if up {
			heard++
		}
	}
	return len(v.up), heard
}

// tooFewVoters warns a VM with two backups if etcd would lose its quorum with two hosts.
func (n *Node) tooFewVoters() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	if all, _ := n.votes.count(); !n.votes.external && all < 5 {
		return fmt.Sprintf("etcd has %d voters, and needs 5 to survive the loss of any two hosts: add witnesses", all)
	}
	return ""
}

// voice says what is the matter with the arbiter.
func (n *Node) voice() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.votes.String()
}
