// SPDX-License-Identifier: Apache-2.0

package replica

import "tandem/internal/core/world"

// Saved is how many pages a clone has saved.
func (r *Replica) Saved() int {
	if p := r.primary(); p.source != nil {
		return p.source.Saved()
	}
	return 0
}

// SetViewers gives a running replica its viewers.
func (r *Replica) SetViewers(v Viewers) {
	r.w.Viewers = v
	if p, ok := r.role.(*primary); ok {
		p.display.viewers = v
	}
}

// LimitDiskWaits treats a primary's disks like those whose drivers time out.
func (r *Replica) LimitDiskWaits() { r.primary().diskWaits.slots = ^uint32(0) }

// SetArchive gives a running replica its archive.
func (r *Replica) SetArchive(a world.Archive) { r.w.Archive = a }
