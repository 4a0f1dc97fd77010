// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"context"
	"errors"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/fence"
)

// switchTime is how long a fence device takes to carry out an order. It does so even if the sender has lost power meanwhile.
const switchTime = 2 * time.Second

// Fence is a device on a network of its own, whose option plug names the machine that it controls.
func (d *daemon) Fence(ctx context.Context, device client.FenceDevice, action fence.Action) (off bool, err error) {
	took := Tick
	d.locked(func() {
		at := slices.IndexFunc(d.Machines, func(m *Machine) bool { return m.Name == device.Options["plug"] })
		if at < 0 || d.Machines[at].DeadBMC || ctx.Err() != nil {
			took, err = time.Minute, errors.New("the device does not answer")
			return
		}
		m := d.Machines[at]
		if off = action == fence.Status && m.Off; action == fence.Status {
			return
		}
		d.world.Logf("%s switches %s %s", d.machine.Name, m.Name, action)
		took += switchTime
		time.AfterFunc(switchTime, func() {
			d.mu.Lock()
			defer d.mu.Unlock()
			if action == fence.On {
				m.PowerOn()
			} else if !m.Off {
				m.Fenced++
				m.PowerOff()
			}
		})
	})
	select {
	case <-ctx.Done():
		return false, ctx.Err()
	case <-time.After(took):
		return off, err
	}
}
