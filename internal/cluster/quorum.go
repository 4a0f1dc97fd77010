// SPDX-License-Identifier: Apache-2.0

package cluster

import "slices"

// This file makes the decisions about the members of the embedded etcd that etcd cannot make itself. Raft keeps claims unique as
// long as there is only one quorum, and no member forgets its log. Each decision protects one of those assumptions:
//
//   - A server becomes the only voter only if every silent member is confirmed to be off (MayContinue).
//   - A member that has lost its log gets a new identity (Returning).
//   - A host that returns does not rely on its quorum while a server that may have continued alone is silent (Dependents).
//
// They assume that an operator's confirmation is true.

// Member is a member of etcd, as a host without a quorum sees it.
type Member struct {
	Name      string
	Votes     bool
	Answers   bool // its machine accepts connections to it
	Confirmed bool // an operator has confirmed that its machine is off
	Excluded  bool // its machine is up, but has lost this member's log or can't talk to this host's
}

// Alone says whether a host may continue without the other members.
type Alone uint8

// The verdicts of MayContinue.
const (
	AloneAllowed     Alone = iota
	AloneUnconfirmed       // the named members are silent, and may still be running
	AloneAnswers           // the named member was confirmed to be off, but answers
	AloneNeedless          // a majority of the voters answers, and will elect a leader
)

// MayContinue decides whether the member self may become etcd's only voter. Silence proves nothing:
// the others may have a quorum behind a broken link. So an operator must vouch for each silent member.
func MayContinue(self string, members []Member) (verdict Alone, names []string) {
	voters, heard := 0, 0
	for _, m := range members {
		here := m.Name == self
		switch {
		case here:
		case m.Answers && m.Confirmed:
			return AloneAnswers, []string{m.Name}
		case !m.Answers && !m.Confirmed && !m.Excluded:
			names = append(names, m.Name)
		}
		if m.Votes {
			voters++
			if (here || m.Answers) && !m.Excluded {
				heard++
			}
		}
	}
	switch {
	case heard > voters/2:
		return AloneNeedless, nil
	case len(names) > 0:
		return AloneUnconfirmed, names
	}
	return AloneAllowed, nil
}

// Returning is what is known about a host's member before it starts, if the others have a quorum.
type Returning struct {
	HasLog  bool // it has a data directory
	Failed  bool // its last start never finished
	Known   bool // the others list it as a member that has run
	Awaited bool // the others list a member at its address that has not run yet
}

// Replace reports whether the member must be removed, and added again with no data. Raft assumes
// that a member never forgets what it has acknowledged, so one that has lost its log needs a new identity.
func (r Returning) Replace() bool {
	if r.HasLog {
		return !r.Known || r.Failed
	}
	return !r.Awaited
}

// DependentAfter is how long a host's vote must have been indispensable before the other voters count as its dependents. In a
// power cut, all machines fail within a shorter time than that.
const DependentAfter Tick = 3

// Dependents are the voters that would be left without a quorum if one host were lost. An operator may then tell one of them to
// continue alone. So if the host returns and finds a dependent silent, a quorum with other returning machines proves nothing: the
// dependent may be running the VMs under a quorum of its own.
type Dependents struct {
	Hosts []string // sorted
	since Tick     // since when the vote has been indispensable; 0 if it is not
}

// Note updates the dependents of the host self from one poll of the members, and reports whether Hosts has changed. A voter stops
// being a dependent only when it is heard in a quorum that could do without self.
func (d *Dependents) Note(self string, members []Member, now Tick) (changed bool) {
	voters, others := 0, []string{}
	for _, m := range members {
		if m.Votes {
			voters++
			if m.Answers && m.Name != self {
				others = append(others, m.Name)
			}
		}
	}
	hosts := slices.Clone(d.Hosts)
	switch {
	case len(others) > voters/2:
		d.since, hosts = 0, slices.DeleteFunc(hosts, func(h string) bool { return slices.Contains(others, h) })
	case d.since == 0 || d.since > now:
		d.since = now
	case now-d.since >= DependentAfter:
		hosts = slices.Compact(slices.Sorted(slices.Values(append(hosts, others...))))
	}
	changed = !slices.Equal(hosts, d.Hosts)
	d.Hosts = hosts
	return changed
}
