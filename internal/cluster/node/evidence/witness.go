// SPDX-License-Identifier: Apache-2.0

package evidence

import (
	"net/netip"
	"slices"
	"time"

	"tandem/internal/cluster/probe"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
)

// confirmedTime is the longest time between two probes of a witness, if one probe is lost.
const confirmedTime = 10 * time.Second

// askWitness finds out whether a witness reaches a routed guest. A witness publishes no evidence, but like every machine it
// confirms each answer to its probes, and the primary reports that.
func (ec *Collector) askWitness(q probe.Question) probe.Outcome {
	var witnesses []netip.Addr
	for _, h := range ec.records.Last().Nodes {
		if ip, err := netip.ParseAddr(h.Address); err == nil && h.Witness && ec.records.Votes().Up[h.Name] {
			witnesses = append(witnesses, ip)
			for _, link := range h.Links {
				witnesses = append(witnesses, link.Addr())
			}
		}
	}
	p, _ := ec.table.ReplicaOf(q.VM)
	if len(witnesses) == 0 || time.Since(p.Heard) > confirmedTime {
		return probe.Outcome{Impossible: true}
	}
	confirmed := func(a control.Arrival) bool {
		asked := slices.Contains(q.Stations, registry.Station{IP: a.Address})
		return asked && slices.ContainsFunc(witnesses, func(ip netip.Addr) bool {
			age, has := a.Confirmed[ip]
			return has && age < confirmedTime.Seconds()
		})
	}
	if slices.ContainsFunc(p.Status.Arrivals, confirmed) {
		return probe.Outcome{Answering: q.Stations}
	}
	return probe.Outcome{}
}
