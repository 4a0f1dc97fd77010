// SPDX-License-Identifier: Apache-2.0

package cluster

// Decisions about the members of the embedded etcd that etcd cannot make itself.

// Member is a member of etcd, as a host without a quorum sees it.
type Member struct {
	Name      string
	Votes     bool
	Answers   bool // its machine accepts connections to it
	Confirmed bool // an operator has confirmed that its machine is off
}

// Alone says whether a host may continue without the other members.
type Alone uint8

// The verdicts of MayContinue.
const (
	AloneAllowed     Alone = iota
	AloneUnconfirmed       // the named members are silent, and may still be running
	AloneAnswers           // the named member was confirmed to be off, but answers
	AloneNeedless          // a majority of the voters answers, and will elect a leader
	AloneHasNoVote         // this host's member cannot become the only voter
)

// MayContinue decides whether the member self may become etcd's only voter. Silence proves nothing:
// the others may have a quorum behind a broken link. So an operator must vouch for each silent member.
func MayContinue(self string, members []Member) (verdict Alone, names []string) {
	voters, heard, votes := 0, 0, false
	for _, m := range members {
		here := m.Name == self
		switch {
		case here:
			votes = m.Votes
		case m.Answers && m.Confirmed:
			return AloneAnswers, []string{m.Name}
		case !m.Answers && !m.Confirmed:
			names = append(names, m.Name)
		}
		if m.Votes {
			voters++
			if here || m.Answers {
				heard++
			}
		}
	}
	switch {
	case heard > voters/2:
		return AloneNeedless, nil
	case !votes:
		return AloneHasNoVote, nil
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
