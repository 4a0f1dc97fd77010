// SPDX-License-Identifier: Apache-2.0

package member

import (
	"time"

	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/registry"
)

// slowFlush is the duration of a flush, in seconds, above which etcd's usual timeouts are too short.
const slowFlush = 0.4

// mustRestartForSlowVoter reports whether this host's member must be restarted with a longer election timeout. If so, it notes
// that timeout. A voter flushes its vote before it answers. If the flush takes longer than a candidate waits, and the third voter
// is lost, no election ever ends.
func (mb *Member) mustRestartForSlowVoter(server etcd.Embedded) bool {
	if mb.election.Load() != 0 || server.HasLeader() || !records.Silent(mb.records.Trouble()) {
		return false
	}
	votes := mb.records.Votes()
	wait := electionTime(mb.records.Newest(), mb.records.Self(), votes)
	if wait == 0 {
		return false
	}
	mb.local.Log.Warn("etcd has no leader, and needs the vote of a machine with a slow drive, so this host's member is restarted to wait longer", "wait", wait)
	mb.election.Store(int64(wait))
	return true
}

// electionTime returns a longer election timeout if a majority needs a voter whose drive is too slow for the usual timeout, and
// much slower than this host's drive. Otherwise it returns 0.
func electionTime(s *registry.Snapshot, self string, votes records.Votes) (wait time.Duration) {
	const longest = 10 // seconds
	me, _ := s.Node(self)
	prompt := 0 // the voters that can vote within the usual time
	for name := range votes.Up {
		switch h, _ := s.Node(name); {
		case h.FlushSeconds > max(slowFlush, 4*me.FlushSeconds):
			wait = max(wait, time.Duration(min(4*h.FlushSeconds, longest)*float64(time.Second)))
		case name == self || votes.Answers[name] && !votes.Stuck[name]:
			prompt++
		}
	}
	if prompt > len(votes.Up)/2 {
		return 0
	}
	return wait
}
