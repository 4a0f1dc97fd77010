// SPDX-License-Identifier: Apache-2.0

package replica

import "tandem/internal/core/ft"

// pause measures how long no output can leave when a peer is lost or hands over.
type pause struct {
	since ft.Time // the peer's last sign of life
	open  bool
}

// follow returns the length of the pause that a change ends, or 0.
func (p *pause) follow(c ft.Changed, now ft.Time) ft.Time {
	switch {
	case c.To == ft.Draining || c.To == ft.Claiming || c.To == ft.Fencing:
		if !p.open && (c.Silence > 0 || c.Cause == ft.HandedOver) {
			*p = pause{since: now - c.Silence, open: true}
		}
	case p.open:
		if p.open = false; c.To == ft.Live || c.To == ft.Solo || c.To == ft.Syncing {
			return max(1, now-p.since)
		}
	}
	return 0
}

// followBackup does the same for one of several backups. While another one protects the VM, its loss does not change the primary's state.
func (p *pause) followBackup(c ft.FollowerChanged, primary ft.State, now ft.Time) ft.Time {
	switch {
	case c.To == ft.Claiming:
		return p.follow(ft.Changed{To: ft.Claiming, Silence: c.Silence}, now)
	case c.From == ft.Claiming && primary == ft.Protected:
		return p.follow(ft.Changed{To: ft.Solo}, now)
	}
	return 0
}
