// SPDX-License-Identifier: Apache-2.0

package observe

import (
	"cmp"
	"slices"
	"strings"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/machine/x86/cpumodel"
)

// KVMLabel is the label of hosts that have KVM, and of VMs that need it.
const KVMLabel = "KVM"

// modelLabel is the label of hosts that can provide a CPU model, and of VMs that need it.
func modelLabel(model string) string { return "CPU model " + model }

// kvmOf returns what a host's KVM provides.
func kvmOf(a registry.Alive) (h cpumodel.Host, ok bool) {
	model, err := cpumodel.Parse(a.CPUModel)
	return cpumodel.Host{Model: model, ScalesTSC: a.ScalesTSC}, err == nil
}

// NeedCPUModel confines a VM on KVM to the hosts that can provide its CPU model. A running guest needs the model that it has
// booted with. The model is chosen again at each boot, unless the VM's settings name one.
func NeedCPUModel(s *registry.Snapshot, v client.VM, in cluster.Instance, vm *cluster.VM, hosts []cluster.Host) {
	text := v.Spec.CPUModel
	failsOver := in.Primary.State == cluster.Dead && in.Count(cluster.Protected) > 0
	if IsThere(in.Primary) || failsOver {
		text = s.States[v.Name].CPUModel
	}
	model, err := cpumodel.Parse(text)
	if v.Spec.Engine != vmspec.EngineKVM || err != nil {
		return
	}
	label := modelLabel(text)
	vm.Labels = append(slices.Clone(vm.Labels), label)
	for i, h := range hosts {
		if has, ok := kvmOf(s.Alive[h.Name]); ok && !slices.Contains(h.Labels, label) && len(has.Lacks(model)) == 0 {
			hosts[i].Labels = append(slices.Clone(h.Labels), label)
		}
	}
}

// CPUModelFor returns the CPU model with which a VM boots on a host, or "" if it does not run on KVM.
func CPUModelFor(s *registry.Snapshot, v client.VM, host string) string {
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

// WhyNoKVM names the hosts that can't run a VM because of its engine, with what they lack.
func WhyNoKVM(s *registry.Snapshot, v client.VM) string {
	if v.Spec.Engine != vmspec.EngineKVM {
		return ""
	}
	model, err := cpumodel.Parse(cmp.Or(v.Spec.CPUModel, s.States[v.Name].CPUModel))
	var list []string
	for _, h := range s.Nodes {
		a, up := s.Alive[h.Name]
		switch has, ok := kvmOf(a); {
		case !up || h.Witness:
		case !ok:
			list = append(list, h.Name+" has no KVM, and tandem doctor there says why")
		case err == nil && len(has.Lacks(model)) > 0:
			list = append(list, h.Name+" lacks "+strings.Join(has.Lacks(model), ", ")+" for the guest's CPU model, which is chosen again when the VM boots")
		}
	}
	return strings.Join(list, "; ")
}
