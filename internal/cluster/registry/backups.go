// SPDX-License-Identifier: Apache-2.0

package registry

import (
	"slices"
	"strings"
)

// Orders returns a copy of the orders for backups, oldest first.
func (st State) Orders() []Backup {
	if st.Backup == nil {
		return nil
	}
	return append([]Backup{*st.Backup}, st.More...)
}

// SetOrders replaces the orders. The first one goes where a daemon that knows only one backup looks.
func (st *State) SetOrders(list []Backup) {
	st.Backup, st.More = nil, nil
	if len(list) > 0 {
		st.Backup, st.More = &list[0], list[1:]
	}
}

// Standing returns the orders that stand under a claim, oldest first.
func (st State) Standing(cl Claim) []Backup {
	return slices.DeleteFunc(st.Orders(), func(b Backup) bool { return !b.Stands(cl) })
}

// Stands reports whether the backup is, or may still become, a backup of the claim's owner. A later
// claim ends an order unless it names the backup. An additional backup that is still being made
// outlasts the claims of its own primary, which only name backups that could take over.
func (b Backup) Stands(cl Claim) bool {
	switch {
	case b.Over != "" || b.Token == cl.Owner:
		return false
	case cl.Names(b.Token):
		return true
	}
	stillJoining := b.Additional && !b.Ready
	return b.Owner == cl.Owner && (b.Epoch >= cl.Epoch || stillJoining)
}

// Names reports whether the claim kept the backup with a token.
func (cl Claim) Names(token string) bool { return slices.Contains(strings.Fields(cl.Backups), token) }
