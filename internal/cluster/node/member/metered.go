// SPDX-License-Identifier: Apache-2.0

package member

import (
	"os"
	"path/filepath"
	"time"
)

const (
	// meteredFile exists in STATE while the cluster has a metered witness. A member needs this setting to start, which is before
	// it can read the records.
	meteredFile = "metered"
	// turnTime keeps the restarts of two members apart.
	turnTime = 10 * time.Second
)

// isMetered returns the setting for a member that is about to start.
func (mb *Member) isMetered() bool {
	_, err := os.Stat(filepath.Join(mb.local.State, meteredFile))
	mb.metered.Store(err == nil)
	return err == nil
}

// mustRestartForMetering reports whether this host's member must be restarted now, because the setting metered-witness has
// changed its heartbeats. If so, it stores the new setting. The machines take turns, and none restarts while the quorum needs its
// vote.
func (mb *Member) mustRestartForMetering(now time.Time) bool {
	s, self := mb.records.Seen(), mb.records.Self()
	changed := s != nil && len(s.Nodes) > 0 && s.Options.MeteredWitness != mb.metered.Load()
	if !changed || mb.records.Trouble() != nil || !mb.records.Votes().Survives(self) {
		return false
	}
	turn := s.Nodes[now.UnixNano()/int64(turnTime)%int64(len(s.Nodes))]
	if turn.Name != self || now.Sub(now.Truncate(turnTime)) > turnTime/4 {
		return false
	}
	path := filepath.Join(mb.local.State, meteredFile)
	err := os.RemoveAll(path)
	if s.Options.MeteredWitness {
		err = os.WriteFile(path, nil, 0o600)
	}
	mb.local.Log.Info("this host's etcd member is restarted for the setting metered-witness", "err", err)
	return err == nil
}
