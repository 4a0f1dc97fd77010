// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"maps"
	"slices"

	"tandem/client"
	"tandem/internal/cluster/condition"
)

// targetRule finds the targets of notifications that take no messages.
func (sv Survey) targetRule() (list []condition.Finding) {
	for _, name := range slices.Sorted(maps.Keys(sv.snapshot.Failing)) {
		list = append(list, condition.Finding{Kind: condition.TargetFailing, Subject: name,
			Summary: "the notification target " + name + " takes no messages", Evidence: sv.snapshot.Failing[name].Text()})
	}
	return list
}

// WhyNoHeartbeat says why the cluster must not tell the outside that it works, if that is so. The caller has just read the records
// with a quorum. targets are the targets of messages. If all of them fail, only the heartbeat's silence can still reach the operator.
func (sv Survey) WhyNoHeartbeat(targets []client.NotifyTarget) string {
	worksOrIsMuted := func(t client.NotifyTarget) bool {
		_, fails := sv.snapshot.Failing[t.Name]
		return !fails || sv.snapshot.Noted.Silences(condition.TargetFailing, "", t.Name, sv.now)
	}
	switch {
	case len(sv.alive) == 0:
		return "no server is up"
	case len(targets) > 0 && !slices.ContainsFunc(targets, worksOrIsMuted):
		return "no other target takes messages"
	}
	return ""
}

// HeartbeatSenders names the machines that are up.
func (sv Survey) HeartbeatSenders() (names []string) {
	for _, h := range sv.nodes {
		if sv.Node(h).State == client.Up {
			names = append(names, h.Name)
		}
	}
	return names
}
