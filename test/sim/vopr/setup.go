// SPDX-License-Identifier: Apache-2.0

package vopr

import (
	"slices"

	"tandem/internal/core/world"
	"tandem/internal/machine/event"
)

// Setup fixes what a seed would otherwise draw, so that a test can choose which features meet.
type Setup struct {
	Hosts, Backups int
	OwnDisks       bool       // each host has a copy, which the cluster manages; otherwise the disk is shared
	SignEvery      world.Time // how often two servers hear each other on the clients' network; 0 if they never do
	Fault          string     // the only one of Faults that strikes; it does not apply to a run with fence devices
}

// Faults lists the names of all faults.
func Faults() (names []string) {
	for _, f := range faults {
		names = append(names, f.name)
	}
	return names
}

func (s *Setup) fix(p *plan) {
	p.hosts, p.backups, p.disk, p.managed = s.Hosts, s.Backups, 0, s.OwnDisks
	if s.OwnDisks {
		p.disk = event.ReplicatedFlush
	}
	if at := slices.IndexFunc(faults, func(f fault) bool { return f.name == s.Fault }); at >= 0 {
		p.faults, p.storms, p.rounds = faults[at:at+1], true, 1
	}
}
