// SPDX-License-Identifier: Apache-2.0

package firewall

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"tandem/internal/core/ft"
)

// A primary keeps its backups' firewalls equal to its own by updates. An update begins with one of these bytes.
const (
	updateReset = iota // alone: the table is emptied
	updateRules        // followed by the rules, one on each line
	updateFlows        // followed by changes
)

// A change is a flow and its new state:
//
//	0  1   slot of the card
//	1  1   IP protocol
//	2  16  the guest's address, mapped to IPv6
//	18 16  the peer's address
//	34 2   the guest's port, big-endian
//	36 2   the peer's port
//	38 1   state
const changeLen = 39

const maxChanges = 1024 // in an update

func appendChange(b []byte, f flow, s state) []byte {
	b = append(append(append(b, f.card, f.protocol), f.guest[:]...), f.peer[:]...)
	return append(append(append(b, f.guestPort[:]...), f.peerPort[:]...), byte(s))
}

// Whole returns the updates that make any firewall equal to this one.
func (f *Firewall) Whole() [][]byte {
	var changes []byte
	for s, q := range f.table.queues {
		if q == nil {
			continue
		}
		for place := q.Front(); place != nil; place = place.Next() {
			e, _ := place.Value.(*entry)
			changes = appendChange(changes, e.flow, state(s))
		}
	}
	return append([][]byte{{updateReset}, f.rulesUpdate()}, updatesOf(changes)...)
}

func (f *Firewall) rulesUpdate() []byte {
	return append([]byte{updateRules}, strings.Join(Texts(f.rules), "\n")...)
}

// Changes returns the updates for what has happened since the last call.
func (f *Firewall) Changes() (updates [][]byte) {
	if len(f.table.changes) > 0 {
		updates = updatesOf(f.table.changes)
	}
	if f.newRules {
		updates = append(updates, f.rulesUpdate())
	}
	f.table.changes, f.newRules = f.table.changes[:0], false
	return updates
}

func updatesOf(changes []byte) (updates [][]byte) {
	for part := range slices.Chunk(changes, maxChanges*changeLen) {
		updates = append(updates, append([]byte{updateFlows}, part...))
	}
	return updates
}

var errUpdate = errors.New("an update of the firewall is damaged")

// Apply takes one of a primary's updates.
func (f *Firewall) Apply(update []byte, now ft.Time) error {
	switch {
	case len(update) == 1 && update[0] == updateReset:
		f.table = table{}
		return nil
	case len(update) > 0 && update[0] == updateRules:
		rules, err := ParseRules(strings.Fields(string(update[1:])))
		if err != nil {
			return fmt.Errorf("%w: %w", errUpdate, err)
		}
		f.SetRules(rules)
		return nil
	case len(update)%changeLen != 1 || update[0] != updateFlows:
		return errUpdate
	}
	for c := range slices.Chunk(update[1:], changeLen) {
		s := state(c[changeLen-1])
		if s > gone {
			return errUpdate
		}
		if s < gone && f.table.isFull(s) { // a primary of release 0.11 forgets its connections with its last rule, and does not say so
			f.table.set(oldest(f.table.queues[s]).flow, gone, now)
		}
		f.table.set(flow{c[0], c[1], [16]byte(c[2:]), [16]byte(c[18:]), [2]byte(c[34:]), [2]byte(c[36:])}, s, now)
	}
	return nil
}
