// SPDX-License-Identifier: Apache-2.0

package records

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"tandem/internal/cluster"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/registry"
)

// Votes says which members of the embedded etcd have a vote, and which of them work. The maps are keyed by the names of the
// hosts. Nothing is known about the members of an external etcd.
type Votes struct {
	External bool
	Up       map[string]bool // all voters, and whether each was heard lately
	Present  map[string]bool // members that are heard, spares too
	Answers  map[string]bool // members that answer, even if they have no leader
	Stuck    map[string]bool // members that answer, but store nothing new
	Narrow   map[string]bool // members whose link loses large packets
	Refuses  error           // why etcd takes no writes, though it answers

	TwoSuffice bool     // the cluster has a tie-breaker, so a backup is useful without a third vote
	MayBeAlone []string // silent hosts that may have been told to continue without this one
}

// Enough reports whether etcd can take a claim now, and has enough voters for VMs to get backups.
func (v Votes) Enough() bool {
	return v.Refuses == nil && (v.External || v.TwoSuffice || len(v.Up) >= registry.ArbiterVoters)
}

// Survives reports whether a majority of the voters would still answer after the loss of any single one of the given hosts. With
// three voters of which one is down, it would not.
func (v Votes) Survives(hosts ...string) bool {
	if v.External {
		return true
	}
	for _, lost := range hosts {
		left := 0
		for name, up := range v.Up {
			if up && name != lost {
				left++
			}
		}
		if left <= len(v.Up)/2 {
			return false
		}
	}
	return true
}

// String says how many voters there are, which of them are silent, and what to do about that.
func (v Votes) String() string {
	if v.Refuses != nil {
		return v.refusal()
	}
	if v.External {
		return "the cluster uses an external etcd"
	}
	silent := v.silent()
	text := fmt.Sprintf("%d of %d voting etcd members are reachable", len(v.Up)-len(silent), len(v.Up))
	if len(silent) > 0 {
		text += ", not " + strings.Join(silent, " and ")
	}
	switch at := slices.IndexFunc(silent, func(name string) bool { return v.Stuck[name] }); {
	case slices.ContainsFunc(silent, func(name string) bool { return v.Narrow[name] }):
		text += ": large packets are lost on the way, so check the MTU of the link"
	case at >= 0:
		text += ": the member on " + silent[at] + " stores nothing new, so check the drive that holds its state directory"
	case len(silent) > 1:
		text += ": bring them back"
	case len(silent) > 0:
		text += ": bring that host back, or replace it"

	case len(v.Up) < registry.ArbiterVoters:
		text += ": add a host or a witness"
	}
	return text
}

// silent lists the voters that are known not to work.
func (v Votes) silent() []string {
	var silent []string
	for _, name := range slices.Sorted(maps.Keys(v.Up)) {
		if !v.Up[name] && !v.Answers[name] || v.Stuck[name] {
			silent = append(silent, name)
		}
	}
	return silent
}

// refusal says what to do if etcd takes no writes.
func (v Votes) refusal() string {
	text := v.Refuses.Error() + ", so no copy could claim its VM"
	switch {
	case !errors.Is(v.Refuses, etcd.ErrFull):
		return text + ": give this cluster's hosts write permission in etcd"
	case v.External:
		return text + ": compact and defragment it, or raise its quota, then run etcdctl alarm disarm"
	}
	return text + ": space is freed automatically within a minute; if not, see the diagnostics of the daemon on etcd's leader"
}

// Trouble returns why etcd takes no writes, with the remedy, or nil.
func (v Votes) Trouble() error {
	if v.Refuses == nil {
		return nil
	}
	return errors.New(v.refusal())
}

// Explain says what to do if etcd is silent.
func (v Votes) Explain(err error) error {
	switch {
	case !errors.Is(err, etcd.ErrSilent):
		return err
	case v.External:
		return fmt.Errorf("%w: check that etcd is running and that this host can reach it; meanwhile a copy on this host that loses its peer answers nobody", etcd.ErrSilent)
	case len(v.silent()) == 0:
		return fmt.Errorf("%w: its members are electing a leader, or one has only just been lost: try again in a few seconds, "+
			"and check the load and the drives of the machines if this lasts", etcd.ErrSilent)
	}
	if v.TwoSuffice {
		return fmt.Errorf("%w: %s; meanwhile only primaries that hold the tie-breaker continue alone; tandem status says what to do", etcd.ErrSilent, v)
	}
	return fmt.Errorf("%w: %s; meanwhile a copy on this host that loses its peer answers nobody", etcd.ErrSilent, v)
}

// Endangered reports whether etcd would lose its quorum together with the host of one of a VM's copies.
func (v Votes) Endangered(in cluster.Instance) bool {
	var hosts []string
	for _, c := range append(in.Backups(), in.Primary) {
		if c.Host != "" {
			hosts = append(hosts, c.Host)
		}
	}
	return !v.Survives(hosts...)
}

// Count builds Votes from the members of etcd and the IDs of those that were heard.
func Count(members []etcd.Member, heard map[uint64]bool, refuses error) Votes {
	v := Votes{Up: map[string]bool{}, Present: map[string]bool{}, Refuses: refuses}
	for _, m := range members {
		v.Present[m.Name] = heard[m.ID]
	}
	for _, m := range Voters(members) {
		v.Up[m.Name] = heard[m.ID]
	}
	return v
}

// SetVotes notes the current voters, unless this host has left its cluster meanwhile.
func (rc *Records) SetVotes(ctx context.Context, now Votes, members []etcd.Member) {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	if ctx.Err() != nil {
		return
	}
	votersChanged := !now.External && !maps.Equal(rc.votes.Up, now.Up)
	refusalChanged := (now.Refuses == nil) != (rc.votes.Refuses == nil)
	if votersChanged || refusalChanged {
		rc.local.Log.Info(now.String())
		defer rc.Changed.Raise()
		defer rc.local.Kick()
	}
	rc.votes, rc.members = now, members
}

// Voters returns those of some members that have a vote.
func Voters(list []etcd.Member) (out []etcd.Member) {
	for _, m := range list {
		if !m.Learner && m.Name != "" {
			out = append(out, m)
		}
	}
	return out
}

// Count returns the number of voters, and how many of them answer.
func (v Votes) Count() (all, heard int) {
	for _, up := range v.Up {
		if up {
			heard++
		}
	}
	return len(v.Up), heard
}

// TooFewVoters warns a VM with two backups if etcd would lose its quorum with two hosts.
func (rc *Records) TooFewVoters() string {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	if all, _ := rc.votes.Count(); !rc.votes.External && all < 5 {
		return fmt.Sprintf("etcd has %d voters, and needs 5 to survive the loss of any two hosts: add witnesses", all)
	}
	return ""
}

// ArbiterProblem explains why etcd would not survive the loss of a host.
func (rc *Records) ArbiterProblem() string {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	if rc.votes.TwoSuffice && len(rc.votes.silent()) == 0 {
		return "only the servers have votes in etcd"
	}
	return rc.votes.String()
}

// Fences reports whether a claim shuts out all copies of a VM. A claim has no effect on a host that may have a quorum of its own.
func (v Votes) Fences(in cluster.Instance) bool {
	return !slices.ContainsFunc(in.Copies(), func(c cluster.Copy) bool { return slices.Contains(v.MayBeAlone, c.Host) })
}

// EtcdRoleOf says whether a host's member of the embedded etcd is a voter or a spare.
func (rc *Records) EtcdRoleOf(host string) string {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	for _, m := range rc.members {
		switch {
		case m.Name != host:
		case m.Learner:
			return "spare"
		default:
			return "voter"
		}
	}
	return ""
}
