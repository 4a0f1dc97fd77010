// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/notify"
	"tandem/internal/cluster/registry"
)

// A file system is short of space below the first of these percentages, until it is back at the second.
const lowSpace, enoughSpace = 10, 15

// storeSpaceOf returns the space of each store by its address, as the first live host that knows it reports it.
func storeSpaceOf(s *registry.Snapshot) map[string]diskSpace {
	all := map[string]diskSpace{}
	for _, host := range slices.Backward(slices.Sorted(maps.Keys(s.Alive))) {
		if report := s.Alive[host].Health; report != nil {
			for address, space := range report.Stores {
				all[address] = diskSpace{space.Free, space.Size}
			}
		}
	}
	return all
}

// shortOfSpace lists the hosts and stores whose file system for disks is filling up. One that is down stays as it was told.
func (v *View) shortOfSpace(open []notify.Item, now time.Time) (list []notify.Item) {
	const gib = 1 << 30
	weigh := func(subject string, space diskSpace, use string) {
		limit := float64(lowSpace)
		told := slices.IndexFunc(open, func(i notify.Item) bool { return i.Kind == notify.LowSpace && i.Subject == subject })
		if told >= 0 {
			limit = enoughSpace
		}
		if free, size := float64(space.Free), float64(space.Size); 100*free < limit*size {
			list = append(list, notify.ItemOf(notify.LowSpace, subject, fmt.Sprintf("%s has %.1f of %.1f GiB (%d %%) free for %s: "+
				"delete snapshots or old disks, or enlarge the file system", subject, free/gib, size/gib, int(100*free/size), use), now))
		} else if space.Size == 0 && told >= 0 {
			list = append(list, open[told])
		}
	}
	for _, h := range v.Nodes {
		weigh(client.Subject(client.KindHost, h.Name), v.Space[h.Name], "replicated disks")
	}
	for _, subject := range slices.Sorted(maps.Keys(v.Targets)) {
		if t := v.Targets[subject]; t.Kind == client.KindStore {
			weigh(subject, v.StoreSpace[t.Name], "its disks")
		}
	}
	return list
}
