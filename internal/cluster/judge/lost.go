// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"tandem/client"
	"tandem/internal/cluster"
)

// MarkLost shows the new backups of silent hosts as lost. A host counts as up for some seconds after a power cut, so it may get an
// order for a backup, and the planner takes that order for a clone until it gives up on it.
func (sv Survey) MarkLost(backups []*client.CopyInfo) {
	for _, b := range backups {
		member := sv.withState(client.Component{}, client.Subject(client.KindMember, b.Node))
		if b.State == cluster.Cloning.String() && (!sv.alive[b.Node] || member.Failed()) {
			b.State = cluster.Lost.String()
		}
	}
}
