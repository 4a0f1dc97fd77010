// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"testing"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/registry"
)

// A warning that only one copy or daemon could know of stays after a failover or a restart, whose successor knows nothing yet.
// It ends only with a proof.
func TestWarningsNeedProofToEnd(t *testing.T) {
	type change func(*registry.VMInfo, *Facts)
	space := func(free int64) change {
		return func(i *registry.VMInfo, _ *Facts) {
			i.Agent = &client.GuestInfo{FileSystems: []client.GuestFileSystem{{MountPoint: "/var/my data", Total: 100, Free: free}}}
		}
	}
	archive := func(a client.ArchiveStatus) change { return func(i *registry.VMInfo, _ *Facts) { i.Archive = &a } }
	frozen := func(_ *registry.VMInfo, f *Facts) { f.Primary.GuestFrozen = true }
	off := func(i *registry.VMInfo, _ *Facts) { i.Power = false }
	damaged := archive(client.ArchiveStatus{Risks: []client.ArchiveRisk{{Kind: client.RiskDamage}}})
	nothing := func(*registry.VMInfo, *Facts) {}
	for name, c := range map[string]struct {
		kind                   client.ConditionKind
		found, unknown, proven change
	}{
		"the agent answers": {condition.GuestFrozen, frozen, nothing, space(50)},
		"a reset":           {condition.GuestFrozen, frozen, nothing, func(_ *registry.VMInfo, f *Facts) { f.Primary.PowerOns++ }},
		"a start":           {condition.GuestFrozen, frozen, nothing, func(_ *registry.VMInfo, f *Facts) { f.started++ }},
		"room in the guest": {condition.GuestLowSpace, space(5), nothing, space(50)},
		"a stop":            {condition.GuestFrozen, frozen, nothing, off},
		"a verification": {condition.ArchiveAtRisk, damaged, func(i *registry.VMInfo, _ *Facts) { i.Power, i.Archive = false, &client.ArchiveStatus{} },
			archive(client.ArchiveStatus{Verified: noon})},
		"a namesake": {condition.GuestLowSpace, space(5), nothing, func(i *registry.VMInfo, _ *Facts) { i.Made = noon }},
		"enough CPU time": {condition.PrimaryStarved, func(_ *registry.VMInfo, f *Facts) { f.Primary.CPU = "starved" }, nothing,
			func(_ *registry.VMInfo, f *Facts) { f.Primary.CPUKnown = true }},
		"an upload": {condition.ArchiveBehind, archive(client.ArchiveStatus{Behind: true}), archive(client.ArchiveStatus{Trouble: "no route"}),
			archive(client.ArchiveStatus{Saved: noon})},
		"a rehearsal": {condition.ArchiveAtRisk, damaged, archive(client.ArchiveStatus{}),
			archive(client.ArchiveStatus{Proven: noon})},
	} {
		s := &registry.Snapshot{}
		warns := func(with change) bool {
			i := registry.VMInfo{VM: registry.VM{Name: "db", Power: true}, Primary: &client.CopyInfo{Node: "a", State: "running"}}
			f := Facts{Plan: cluster.Status{Word: cluster.Disabled}, Primary: registry.Copy{Alive: true}, noted: s.Noted}
			with(&i, &f)
			SurveyOf(s, noon).Describe(&i, f)
			view := View{VMs: []registry.VMInfo{i}, Facts: map[string]Facts{"db": f}, Noted: s.Noted}
			s.Noted, _ = s.Noted.Holding(view.Held())
			return i.Conditions.Has(c.kind)
		}
		got := [...]bool{warns(c.unknown), warns(c.found), warns(c.unknown), warns(c.unknown), warns(c.proven), warns(c.unknown)}
		if want := [...]bool{false, true, true, true, false, false}; got != want {
			t.Errorf("%s: %s is %v, want %v", name, c.kind, got, want)
		}
		if c.kind == condition.GuestLowSpace && (!warns(c.found) || warns(off) || !warns(c.unknown)) {
			t.Errorf("%s: %s must rest while the VM is off, and return at its start", name, c.kind)
		}
	}
}
