// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"maps"
	"slices"

	"tandem/client"
	"tandem/internal/cluster/condition"
)

// targetRule finds the targets of notifications that take no messages.
func (y Survey) targetRule() (list []condition.Finding) {
	for _, name := range slices.Sorted(maps.Keys(y.snapshot.Failing)) {
		list = append(list, condition.Finding{Kind: condition.TargetFailing, Subject: name,
			Summary: "the notification target " + name + " takes no messages", Evidence: y.snapshot.Failing[name].Text()})
	}
	return list
}

// WhyNoHeartbeat says why the cluster must not tell the outside that it works, if that is so. The caller has just read the records
// with a quorum. targets are those of messages: if all of them fail, only the heartbeat's silence can still reach the operator.
func (y Survey) WhyNoHeartbeat(targets []client.NotifyTarget) string {
	worksOrIsMuted := func(t client.NotifyTarget) bool {
		_, fails := y.snapshot.Failing[t.Name]
		return !fails || y.snapshot.Noted.Silences(condition.TargetFailing, "", t.Name, y.now)
	}
	switch {
	case len(y.alive) == 0:
		return "no server is up"
	case len(targets) > 0 && !slices.ContainsFunc(targets, worksOrIsMuted):
		return "no other target takes messages"
	}
	return ""
}

// HeartbeatSenders names the machines that are up, and whose release sends heartbeats.
func (y Survey) HeartbeatSenders() (names []string) {
	for _, h := range y.nodes {
		if h.Release >= client.Release08 && y.Node(h).State == client.Up {
			names = append(names, h.Name)
		}
	}
	return names
}
