// SPDX-License-Identifier: Apache-2.0

package observe

import (
	"cmp"
	"slices"
	"strings"

	"tandem/internal/cluster"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/machine/x86/cpumodel"
)

// kvmOf returns what a host's KVM provides.
func kvmOf(a registry.Alive) (h cpumodel.Host, ok bool) {
	model, err := cpumodel.Parse(a.CPUModel)
	return cpumodel.Host{Model: model, ScalesTSC: a.ScalesTSC}, err == nil
}

// NeedCPUModel confines a VM on KVM to the hosts that can provide its CPU model. A running guest needs the model that it has
// booted with. The model is chosen again at each boot, unless the VM's settings name one.
func NeedCPUModel(s *registry.Snapshot, v registry.VM, in cluster.Instance, vm *cluster.VM, hosts []cluster.Host) {
	text := v.Spec.CPUModel
	failsOver := in.Primary.State == cluster.Dead && in.Count(cluster.Protected) > 0
	if IsThere(in.Primary) || failsOver {
		text = s.States[v.Name].CPUModel
	}
	model, err := cpumodel.Parse(text)
	if v.Spec.Engine != vmspec.EngineKVM || err != nil {
		return
	}
	feature := cluster.Feature{Kind: cluster.CPUModel, Name: text}
	vm.Needs = append(vm.Needs, feature)
	for i, h := range hosts {
		if has, ok := kvmOf(s.Alive[h.Name]); ok && !slices.Contains(h.Features, feature) && len(has.Lacks(model)) == 0 {
			hosts[i].Features = append(h.Features, feature)
		}
	}
}

// CPUModelFor returns the CPU model with which a VM boots on a host, or "" if it does not run on KVM.
func CPUModelFor(s *registry.Snapshot, v registry.VM, host string) string {
	own, ok := kvmOf(s.Alive[host])
	switch {
	case v.Spec.Engine != vmspec.EngineKVM:
		return ""
	case v.Spec.CPUModel != "" || !ok:
		return v.Spec.CPUModel
	}
	var others []cpumodel.Host
	for _, h := range s.Nodes {
		if other, ok := kvmOf(s.Alive[h.Name]); ok && !h.Witness {
			others = append(others, other)
		}
	}
	return own.Common(others).String()
}

// lacksForCPUModel names what a host's KVM lacks for the CPU model of a VM.
func lacksForCPUModel(s *registry.Snapshot, v registry.VM, host string) []string {
	model, err := cpumodel.Parse(cmp.Or(v.Spec.CPUModel, s.States[v.Name].CPUModel))
	has, ok := kvmOf(s.Alive[host])
	if v.Spec.Engine != vmspec.EngineKVM || err != nil || !ok || len(has.Lacks(model)) == 0 {
		return nil
	}
	return []string{host + " lacks " + strings.Join(has.Lacks(model), ", ") + " for the guest's CPU model, which is chosen again when the VM boots"}
}
