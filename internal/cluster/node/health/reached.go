// SPDX-License-Identifier: Apache-2.0

package health

import (
	"cmp"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/uplink"
)

// noteReached notes that a bridge's LAN, a store or a switch has answered at some time.
func (ch *checker) noteReached(kind string, at time.Time) {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	if ch.reached == nil {
		ch.reached = map[string]time.Time{}
	}
	if at.After(ch.reached[kind]) {
		ch.reached[kind] = at
	}
}

// Reached returns a time since which this host has had an answer from each kind of target that VMs use: a LAN, a store and a
// switch. One target of each kind is enough, because another may be silent for all hosts. every is the usual time between two answers.
// The time is zero if the host does not know what the VMs use.
func (hm *Monitor) Reached(now time.Time) (at time.Time, every time.Duration) {
	v := hm.View.Load()
	if v == nil {
		return time.Time{}, 0
	}
	hm.mu.Lock()
	defer hm.mu.Unlock()
	at, bridges := now, 0
	for _, t := range v.Targets {
		if client.LeadsToLAN(t.Kind) {
			t.Kind = client.KindBridge
			bridges++
		}
		if slices.Contains([]string{client.KindBridge, client.KindStore, client.KindSwitch}, t.Kind) && hm.reached[t.Kind].Before(at) {
			at = hm.reached[t.Kind]
		}
	}
	return at, uplink.AnswerGap(bridges)
}

// SetFenceOrder replaces what this server reports about its use of the other's fence device.
func (hm *Monitor) SetFenceOrder(o registry.FenceOrder) { hm.order.Store(&o) }

// FenceOrder returns what SetFenceOrder has noted.
func (hm *Monitor) FenceOrder() registry.FenceOrder {
	return *cmp.Or(hm.order.Load(), &registry.FenceOrder{})
}

// SetFencing notes whether an order to switch the other server off is under way.
func (hm *Monitor) SetFencing(is bool) { hm.fencing.Store(is) }

// IsFencing returns what SetFencing has noted.
func (hm *Monitor) IsFencing() bool { return hm.fencing.Load() }

// SeenOnLAN returns those of the given machines that answer test frames, or that may be running a guest which answers.
func (hm *Monitor) SeenOnLAN(machines []string) []string {
	running, s := hm.StillRunning(machines), hm.records.Last()
	partner, _ := s.Partner(hm.records.Self()) // even if the records are old, only the partner can run a guest that is not here
	return slices.DeleteFunc(slices.Clone(machines), func(name string) bool {
		mayServe := func(vm string) bool { return name == partner.Name || name == s.Claims[vm].Node }
		return !slices.Contains(running, name) && !slices.ContainsFunc(hm.ServedElsewhere(), mayServe)
	})
}
