// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/fence"
)

// Device is the fence device of a machine. The zero value is on a network of its own, and cuts the power after switchTime.
type Device struct {
	Login  time.Duration // that an agent takes before it gives its order
	Delay  time.Duration // that the device takes to switch off. It does so even if the agent has ended meanwhile
	Shared bool          // it is on the cluster's network, so the agent of a machine that is cut off waits for the repair
	Port   bool          // it only cuts the machine off from the cluster's network
}

const switchTime = 2 * time.Second

// Uptime counts from an instant before every simulation, because no daemon can tell when its machine has booted.
func (d *daemon) Uptime() time.Duration { return time.Since(time.Unix(0, 0)) }

var errNoDevice = errors.New("the device does not answer")

// Fence runs an agent, whose option plug names the machine that it controls.
func (d *daemon) Fence(ctx context.Context, device client.FenceDevice, action fence.Action) (off bool, _ error) {
	var m *Machine
	var login, delay time.Duration
	d.locked(func() {
		if at := slices.IndexFunc(d.Machines, func(m *Machine) bool { return m.Name == device.Options["plug"] }); at >= 0 {
			m, login = d.Machines[at], d.Machines[at].Device.Login
		}
	})
	if m == nil || !sleep(ctx, login) {
		return false, errNoDevice
	}
	for reached := false; !reached; {
		d.locked(func() {
			if reached = ctx.Err() == nil && !m.DeadBMC && (!m.Device.Shared || !d.machine.cut); reached {
				off, delay = d.obey(m, action)
			}
		})
		if !sleep(ctx, Tick+delay) {
			return false, errNoDevice
		}
	}
	return off, nil
}

// obey is what the device of a machine does.
func (d *daemon) obey(m *Machine, action fence.Action) (off bool, delay time.Duration) {
	if action == fence.Status {
		return m.Off || m.Device.Port && m.cut, 0
	}
	d.world.Logf("%s switches %s %s", d.machine.Name, m.Name, action)
	if delay = switchTime; action == fence.Off {
		delay = cmp.Or(m.Device.Delay, delay)
	}
	time.AfterFunc(delay, func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		switch {
		case m.Device.Port:
			m.Cut(action == fence.Off)
		case action == fence.On:
			m.PowerOn()
		case !m.Off:
			m.Fenced++
			m.PowerOff()
		}
	})
	return false, delay
}

func sleep(ctx context.Context, d time.Duration) (slept bool) {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
