// SPDX-License-Identifier: Apache-2.0

// Package older translates what the daemons and replicas of earlier releases say into today's types, and back. They keep running
// beside newer ones during an upgrade. Their messages can no longer change, so this package may match on the text.
package older

import (
	"cmp"
	"maps"
	"net/url"
	"strings"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/core/ft"
)

// Cause derives the cause of a change from its text, for a copy of an older release that reports no cause.
func Cause(why string) ft.Cause {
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

// Unsupported reports whether a peer has refused a request because it lacks the route or one of the fields.
func Unsupported(err error) bool {
	if err == nil {
		return false
	}
	lacksRoute := client.Missing(err) && strings.Contains(err.Error(), "no command")
	return lacksRoute || client.UnknownField.MatchString(err.Error())
}

// ArgumentsForPeer adds to the arguments of an order the only two numbers that early daemons read.
func ArgumentsForPeer(q url.Values) url.Values {
	all := url.Values{"slot": {cmp.Or(q.Get("drive"), q.Get("card"), "0")}, "bytes": {cmp.Or(q.Get("number"), "0")}}
	maps.Copy(all, q)
	return all
}

// ArgumentsFromPeer adds the number of a snapshot, which such a daemon sends as bytes.
func ArgumentsFromPeer(q url.Values) url.Values {
	all := url.Values{"number": q["bytes"]}
	maps.Copy(all, q)
	return all
}

// Filled reports whether a daemon up to 0.5, which has no tasks, has filled a VM's disks. Until then it calls progress.
func Filled(s *registry.Snapshot, vm string, progress func(client.Progress)) (bool, error) {
	v, exists := s.VM(vm)
	switch f := cmp.Or(s.Filling(v), s.FailedRestore(v)); {
	case !exists:
		return false, api.Refuse("%s is gone, and its disks were not filled: see tandem events %s", vm, vm)
	case f == nil:
		return true, nil
	case f.Over != "":
		return false, api.Refuse("%s: %s", vm, observe.FillingState(f))
	default:
		progress(client.Progress{Done: f.Done, Total: f.Size})
		return false, nil
	}
}
