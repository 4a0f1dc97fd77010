// SPDX-License-Identifier: Apache-2.0

package evidence

import (
	"slices"
	"time"

	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/probe"
)

// This file looks for signs of life on the VMs' LAN while this server has no quorum. After a boot it has no copy that could send test frames.

// callEvery is how often the other servers are called.
const callEvery = time.Second

// callServers returns the other servers that answer on the LAN.
func (ec *Collector) callServers(now time.Time) []string {
	if ec.health.Current() != nil || ec.local.Witness {
		return nil
	}
	s := ec.records.Last()
	var others []string
	for name := range s.Servers() {
		if name != ec.records.Self() {
			others = append(others, name)
		}
	}
	var lans []probe.LAN
	if now.Sub(ec.called).Abs() >= callEvery {
		ec.called = now
		for _, v := range s.VMs {
			for _, card := range v.Cards() {
				if bridge := card.Network().SignOfLife().Bridge; bridge != "" && !slices.Contains(lans, probe.LAN{Bridge: bridge, VLAN: card.VLAN}) {
					lans = append(lans, probe.LAN{Bridge: bridge, VLAN: card.VLAN})
				}
			}
		}
	}
	return ec.lan.Call(lans, others, now.Add(-reflectTime))
}

// servedElsewhere lists the VMs that answer from another host while this host has no quorum. The caller holds ec.mu.
func (ec *Collector) servedElsewhere(now time.Time) (vms []string) {
	if ec.health.Current() != nil {
		return nil
	}
	answers := func(t probe.ServiceTest) bool { return !t.Check && !t.Fails && now.Sub(t.Passed) <= t.MaxAge }
	for _, v := range ec.records.Last().VMs {
		own, has := ec.table.ReplicaOf(v.Name)
		_, routed := v.Spec.Route()
		lacksTestFrames := !has || routed && own.Status.Role == observe.RoleBackup // which the primary's host would answer
		if lacksTestFrames && slices.ContainsFunc(ec.prober.Service(v.Name), answers) {
			vms = append(vms, v.Name)
		}
	}
	return vms
}
