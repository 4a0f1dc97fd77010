// SPDX-License-Identifier: Apache-2.0

package vmspec

import (
	"fmt"

	"tandem/machine"
)

// Bus returns the model of disk that a value of bus= stands for.
func Bus(name string) (machine.Model, error) {
	model, ok := machine.ModelNamed(machine.DiskDevice, name)
	if !ok {
		return model, fmt.Errorf("%.40q is not a bus: choose virtio, nvme or sata", name)
	}
	return model, nil
}
