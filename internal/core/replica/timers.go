// SPDX-License-Identifier: Apache-2.0

package replica

import "tandem/internal/core/ft"

// SetTimers changes the timeout and the greatest lag of a primary and its backups.
func (r *Replica) SetTimers(t ft.Timers) error {
	p, err := r.running()
	if err != nil {
		return err
	}
	if err := p.ft.SetTimers(t); err != nil {
		return refused("%v", err)
	}
	r.cfg.FT = r.cfg.FT.WithTimers(t)
	return nil
}

// Timers returns those that this copy runs with.
func (r *Replica) Timers() ft.Timers {
	if r.side == nil {
		return r.cfg.FT.Timers()
	}
	return r.side.Timers()
}
