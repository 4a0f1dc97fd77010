// SPDX-License-Identifier: Apache-2.0

package vmspec

import (
	"fmt"

	"tandem/image"
	"tandem/machine"
	"tandem/machine/core"
	"tandem/registry"
)

// Bus returns the model of disk that a value of bus= stands for.
func Bus(name string) (machine.Model, error) {
	model, ok := machine.ModelNamed(machine.DiskDevice, name)
	if !ok {
		return model, fmt.Errorf("%.40q is not a bus: choose virtio, nvme or sata", name)
	}
	return model, nil
}

// NeedsHardware reports whether a VM has something that machine versions before machine.HardwareVersion lack. pcOnly
// says that a RISC-V guest can't have it either.
func NeedsHardware(s registry.Spec) (needs, pcOnly bool) {
	pcOnly = s.IgnoreMSRs || s.Arch == string(image.AMD64) && Slots(s)-FreeSlots(s) > core.Slots
	for _, d := range s.Disks {
		model, _ := Bus(d.Bus())
		pcOnly = pcOnly || model != machine.Virtio
	}
	for _, c := range Cards(s) {
		model, _ := machine.ModelNamed(machine.NetDevice, c.Model)
		pcOnly, needs = pcOnly || model != machine.Virtio, needs || c.Down
	}
	return needs || pcOnly, pcOnly
}
