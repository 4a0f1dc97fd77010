// SPDX-License-Identifier: Apache-2.0

package access

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/volume"
)

// A token without console rights may manage VMs, but neither see nor change the inside of a guest.
// Every route of the role operate has one of these functions as its api.Route.Inside. The role view only reads
// the cluster's records, and the role admin always has console rights.

// guestAccess says how a request would reach the inside of a guest. It is empty if the request does not.
type guestAccess = func(*http.Request) string

// These are for routes where it depends on the request whether it reaches a guest.
var (
	ByAttachedDisk = byRequest(func(q client.AttachRequest) string {
		return unless(volume.Parse(q.Disk).IsReplicated(), "attach a disk from a store, because the guest could boot from it, or it could hold another guest's data")
	})
	ByMovedDisk = byRequest(func(q client.DiskMoveRequest) string {
		return unless(volume.Parse(q.Disk).IsNew(), "move a disk to a store, because whoever runs the store can read and change the disk")
	})
	// An image for the CD-ROM drive and another network need the role admin in any case.
	BySettings = byRequest(func(q client.VMChange) string {
		for _, name := range slices.Sorted(maps.Keys(q.Settings)) {
			if reach := vmspec.ReachOf(name); reach != vmspec.Harmless {
				return fmt.Sprintf("change the setting %.64q, because it may decide what runs in the guest", name)
			}
		}
		var s client.Spec
		_ = json.Unmarshal(q.Settings["checks"], &s.Checks) // the route refuses what is not a list of texts
		sends := func(c vmspec.ServiceCheck) bool { return c.Send != "" || c.Secret != "" }
		return unless(!slices.ContainsFunc(vmspec.Parse(s).Checks(), sends), "set a check with send or secret, because it could give the guest's service any command")
	})
)

// Never is for a route that does not reach a guest.
func Never(*http.Request) string { return "" }

// Always is for a route that always reaches a guest. how completes "This token may not".
func Always(how string) func(*http.Request) string { return func(*http.Request) string { return how } }

func unless(harmless bool, how string) string {
	if harmless {
		return ""
	}
	return how
}

// byRequest judges a body as the route will decode it, and leaves it for the route to read.
func byRequest[T any](judge func(T) string) guestAccess {
	return func(r *http.Request) string {
		q, err := api.Peek[T](r)
		if err != nil {
			return "" // the route refuses it
		}
		return judge(q)
	}
}
