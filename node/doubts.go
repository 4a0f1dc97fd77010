// SPDX-License-Identifier: Apache-2.0

package node

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"time"

	"tandem/cluster"
	"tandem/etcd"
)

// doubtsFile is in STATE. It keeps cluster.Doubts, which matter most after this host has lost power.
const doubtsFile = "doubts.json"

func loadDoubts(state string) (d cluster.Doubts) {
	if b, err := os.ReadFile(filepath.Join(state, doubtsFile)); err == nil {
		_ = json.Unmarshal(b, &d.Hosts) // it is replaced in one step
	}
	return d
}

// noteDoubts updates the doubts by one look at etcd's members, and returns the doubted hosts that are silent.
func (n *Node) noteDoubts(d *cluster.Doubts, list []etcd.Member, heard map[uint64]bool) (silent []string) {
	n.mu.Lock()
	set := n.set
	n.mu.Unlock()
	if set == nil { // this host is only joining
		return nil
	}
	var members []cluster.Member
	for _, m := range list {
		members = append(members, cluster.Member{Name: m.Name, Votes: !m.Learner, Answers: heard[m.ID]})
	}
	if d.Note(set.Name, members, ticks(time.Now())) {
		if err := saveJSON(filepath.Join(n.opt.State, doubtsFile), d.Hosts); err != nil {
			n.opt.Log.Warn("could not save which hosts depend on this host's vote", "err", err)
		}
	}
	return slices.DeleteFunc(slices.Clone(d.Hosts), func(host string) bool {
		return slices.ContainsFunc(members, func(m cluster.Member) bool { return m.Name == host && m.Answers })
	})
}

// fences reports whether a claim shuts out all copies of a VM. It does not reach a host that may have a quorum of its own.
func (v votes) fences(in cluster.Instance) bool {
	return !slices.ContainsFunc(in.Copies(), func(c cluster.Copy) bool { return slices.Contains(v.mayBeAlone, c.Host) })
}
