// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"fmt"

	"tandem/internal/core/replica/report"
	"tandem/internal/machine/event"
)

// NewPassive returns a passive follower: a replica that gets a clone and executes the log like a backup,
// but is never activated. It needs neither World.Site nor World.Terminal, and takes the arbiter's identity
// and the detection timeout from the primary. Config.Loaded and Config.Sink see what it gets.
func NewPassive(cfg Config, w World) (*Replica, error) {
	cfg.FT.Passive = true
	if err := cfg.FT.Validate(); err != nil {
		return nil, err
	}
	r := newReplica(cfg, w)
	r.role = &backup{Replica: r}
	return r, nil
}

func (r *backup) passive() bool { return r.cfg.FT.Passive }

// observe begins a passive follower's replay. It has no disks, and so is ready at once.
func (r *backup) observe() {
	r.rep.Applied, r.follower.told = r.observed, true
	seq, step := r.rep.Executed()
	if r.cfg.Loaded != nil {
		if err := r.cfg.Loaded(r.m, seq); err != nil {
			r.fail(err)
			return
		}
	}
	if err := r.ft.Loaded(r.now, seq, step, 0); err != nil {
		r.report(Event{Kind: report.Trouble, Text: err.Error()})
	}
}

// observed sees each entry after a passive follower has applied it.
func (r *backup) observed(e event.Entry) {
	r.stats.Entries++
	if r.cfg.Sink == nil {
		return
	}
	if err := r.cfg.Sink(e); err != nil {
		r.cfg.Sink = nil
		r.fail(fmt.Errorf("entry %d: %w", e.Seq, err))
	}
}
