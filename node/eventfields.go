// SPDX-License-Identifier: Apache-2.0

package node

import (
	"fmt"
	"strings"

	"tandem/ft"
	"tandem/host/control"
	"tandem/registry"
)

// Causes of the daemon's own events. Those of a copy's events are ft.Cause.
const (
	causeMove           = "move"
	causePowerOn        = "power-on"
	causePowerOff       = "power-off"
	causeSnapshotFailed = "snapshot-failed"
)

// eventOf turns what a copy on this host has reported into an event of its VM.
func (n *Node) eventOf(vm string, r control.Record) registry.Event {
	e := registry.Event{Time: r.Time.UTC(), Node: n.set.Name, Kind: r.Kind, Text: r.Text, Epoch: r.Epoch, From: r.From, To: r.To, Cause: string(r.Cause)}
	switch r.Kind {
	case "state":
		e.Detail = withHost(n.snap, vm, r.Text)
		e.Text = fmt.Sprintf("%s → %s: %s", r.From, r.To, e.Detail)
	case "follower":
		e.Text = followerEvent(n.snap, vm, r)
		e.Peer, _, _ = cutToken(n.snap, vm, r.Text)
		_, e.Detail, _ = strings.Cut(r.Text, ": ")
	case "live":
		e.Text = fmt.Sprintf("the copy on %s is the VM now, from step %d", n.set.Name, r.Step)
	}
	if e.Cause == "" && e.To != "" {
		e.Cause = string(olderCause(e.Detail))
	}
	return e
}

// olderCause reads the cause from the words of a copy that runs an older release, and reports none.
func olderCause(why string) ft.Cause {
	switch {
	case strings.HasSuffix(why, "it hands over"):
		return ft.HandedOver
	case strings.HasPrefix(why, "backup lost: "):
		return ft.BackupLost
	case strings.Contains(why, "dismissed by the primary"):
		return ft.LetGo
	}
	return ""
}
