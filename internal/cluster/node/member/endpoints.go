// SPDX-License-Identifier: Apache-2.0

package member

import (
	"context"
	"slices"

	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/records"
)

// chooseEndpoints points the daemon's client at the members of etcd that work. Those are the members that are heard or, if retest
// is set, the members that answer a read.
func (mb *Member) chooseEndpoints(ctx context.Context, c *etcd.Client, h *etcd.Hearing, members []etcd.Member, heard map[uint64]bool, retest bool) {
	works := heard
	if retest {
		if serving := h.Serving(ctx); len(serving) > 0 {
			works = serving
		}
	}
	if set := mb.records.Settings(); set != nil {
		c.SetEndpoints(endpoints(set.Name, members, works, h.Stuck(), set.EtcdURLs()))
	}
}

// endpoints returns where the daemon sends its requests. A request to a host that has just died is lost, so the daemon prefers
// this host's own member, if that is a voter that works. Otherwise it uses the other voters that work. If no voter works, it uses
// all known addresses except those of stuck members.
func endpoints(self string, members []etcd.Member, works, stuck map[uint64]bool, known []string) []string {
	var others, avoided []string
	for _, m := range records.Voters(members) {
		switch {
		case stuck[m.ID]:
			avoided = append(avoided, m.Client)
		case !works[m.ID]:
		case m.Name == self:
			return []string{m.Client}
		default:
			others = append(others, m.Client)
		}
	}
	if others != nil {
		return others
	}
	return slices.DeleteFunc(slices.Clone(known), func(url string) bool { return slices.Contains(avoided, url) })
}
