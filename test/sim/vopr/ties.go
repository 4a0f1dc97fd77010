// SPDX-License-Identifier: Apache-2.0

package vopr

import "tandem/internal/core/ft"

// breakTies does for a VM what the daemon of its primary does without a witness (package node/ties).
func (c *cluster) breakTies(v *vm) {
	a, on := &v.Arbiter, v.primary()
	record, err := a.Read()
	paired := on != nil && on.p.Name == record.Owner && on.Status().State == ft.Protected
	switch {
	case err != nil:
	case !a.Reserved && paired && !on.host.noArbiter:
		a.Reserved, a.Behind, v.holder = true, record, on.host
	case a.Reserved && v.holder.up && !v.holder.noArbiter && (!paired || record != a.Behind) && (c.calm || c.one(8)):
		a.Reserved = false
	}
}
