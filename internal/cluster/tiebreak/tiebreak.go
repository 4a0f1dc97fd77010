// SPDX-License-Identifier: Apache-2.0

// Package tiebreak decides who may continue when two servers have no witness, or their witness is away.
//
// A Server is a state machine. Calls tell it what has happened, and when. Actions returns what is to be done about it, and Done
// takes the outcome of each. It starts no goroutine and reads no clock, and the times of two hosts are never compared.
// Package node/tiebreakcontroller runs it in the daemon, and test/sim/vopr runs it with the protocol of package ft.
//
// # Reservations
//
// The owner of the next epoch continues. While the loss of the backup's server would cost etcd its quorum, the primary's
// server reserves that epoch in advance (registry.Claim.Reserved). A reservation ends in one of three ways:
//
//	used        The primary loses its backup. Its server notes that on its drive, gives it the epoch, and tells etcd later.
//	released    The server first gives up its right to use the reservation, and then removes it from etcd.
//	overruled   The server is confirmed to be off, and the other server removes the reservation.
//
// Only its holder knows whether a reservation was used. So overruling can leave acknowledged writes behind.
//
// # Fencing
//
// A server that has a fence device for the other asks it every second for a promise, and says for how long (Term).
//
//  1. A server neither uses nor releases a reservation that it has promised, until the promise has run out, the other
//     server has waived it, or the other server is confirmed to be off.
//
//  2. A server is confirmed to be off when its device says so, and it gives no sign of life on any network.
//     The other then continues without it, if the device has said so while every backup that waits there had a promise.
//
//  3. A server gives an order, which is the command to switch the other off, only if it can take over: it has lost the
//     other copy of every VM, has the promises for rule 2, and its LAN has kept answering while the other was silent.
//     It ends the agent so early that the device, as it was measured, acts and answers before those promises run out.
//
//  4. While its order is under way, a server makes no promise, waives none and releases nothing. Its VMs get no new backups.
//
//  5. The server whose name sorts first has the first turn, which each answer to its request renews. The second gives no
//     order until the last turn that it has granted is over.
//
// Each server's times count from the last answer that it has received:
//
//	      last answer    order         agent is ended    turn ends     promise ends
//	first     ├─ silence ─┼─────────────────┼──────────────┤ ─ ─ ─ ─ ─ ─ ─┤
//	second    ├────────────────────────────────────────────┼─────────────────┼───────────────┤
//	                                                     order         agent is ended   promise ends
//
// # Why no write is lost
//
// The server that asks counts a promise from when it sent its request. The server that promises counts from when it answered,
// which is later. So by rule 1, a server that is off before the promise runs out has not used the reservation, and by rule 2 a
// backup takes over only in that case. This does not depend on how long a device takes. It assumes that a device reports off only
// if its server is off, and that the two clocks drift apart by less than a second during a promise.
//
// # Why a server that can serve stays on
//
// By 3, an order takes effect while the promises hold, and by 4 they are not waived meanwhile, even if the cable is back. So
// the backups of a server that was switched off can always take over. By 3 and 5, the first server's order has taken effect, or
// never will, before the second gives its own. By 4, the first gets no new turn after that. So the servers never switch each
// other off. A server that has lost its LAN gives no order, because the answers from its LAN stop together with the other's.
// Every promise runs out, so a primary continues in the end whatever the devices do.
//
// These last arguments need a device that is not much slower than in its test, and whose answer is not lost after it has
// acted, through another cut or a long absence of the daemon. Otherwise a backup may have to wait for an operator.
//
// ties.pml and fencing.pml are models of these rules for spin. The second also checks that every VM is served in the end.
package tiebreak

import (
	"cmp"
	"maps"
	"slices"

	"tandem/internal/cluster/registry"
	"tandem/internal/core/world"
)

// Time counts nanoseconds since the host has booted, so it keeps counting when the daemon restarts.
type Time = world.Time

// Second is a unit of Time.
const Second Time = 1e9

// Server is one of the two servers.
type Server struct {
	name    string
	sight   Sight
	records Records // as etcd last had them, with this server's writes since
	actions []Action

	reservations
	promises
	fencing
}

// New returns a Server that continues from the state that an earlier daemon has saved. used has the claims that were given to
// primaries, by VM, and an empty claim for each VM whose note can't be read.
func New(name string, now Time, m SavedState, used map[string]registry.Claim) *Server {
	s := &Server{name: name}
	s.holds, s.used, s.handovers, s.waits = map[string]*hold{}, map[string]registry.Claim{}, map[string]Time{}, map[string]Time{}
	maps.Copy(s.used, used)
	s.heard, s.granted, s.got, s.orderUntil, s.offAt = now, m.Granted, m.Got.clone(), m.Order, m.OffAt
	s.yieldsUntil = now + cmp.Or(m.Granted.Turn, UntimedTerm.Turn) // the earlier daemon may have answered just before it ended
	for _, vm := range sortedKeys(m.Holds) {
		h := &hold{Hold: m.Holds[vm]}
		s.holds[vm] = h
		if h.Promised {
			h.boundUntil = now + max(m.Granted.Promise, UntimedTerm.Promise)
		}
	}
	if s.offAt != 0 {
		s.heard = s.offAt - 1
	}
	if s.got.Until != 0 {
		s.missed = s.heard + 1
	}
	return s
}

// Name returns the name of the server.
func (s *Server) Name() string { return s.name }

// SavedState is what must outlive the daemon, but need not outlive a reboot of the host. It must be stored before any answer is
// sent, and before a Release or a SwitchOff is begun.
type SavedState struct {
	Holds   map[string]Hold `json:"-"`
	Granted Term            `json:"granted,omitzero"` // the longest times that the other server was ever given
	Got     Got             `json:"got,omitzero"`     // stored only while the other server is suspected to be off
	Order   Time            `json:"order,omitempty"`  // until when an order is under way
	OffAt   Time            `json:"off_at,omitempty"`
}

// SavedState returns what is to be stored now.
func (s *Server) SavedState() SavedState {
	m := SavedState{Holds: map[string]Hold{}, Granted: s.granted, Order: s.orderUntil, OffAt: s.offAt}
	for _, vm := range sortedKeys(s.holds) {
		m.Holds[vm] = s.holds[vm].Hold
	}
	if s.suspectsOther() {
		m.Got = s.got.clone()
	}
	return m
}

// See tells the server what its host sees. It is to be called every second, and more often while IsHurried.
func (s *Server) See(now Time, sight Sight) {
	sight.Copies = slices.Clone(sight.Copies)
	if sight.Served-s.sight.Served > s.longestGap() {
		s.servedSince = sight.Served
	}
	s.sight = sight
	s.hear(sight.Echo)
	s.read()
	s.decide(now)
}

// IsHurried reports whether clients may be waiting for a timeout, so that See should be called more often.
func (s *Server) IsHurried(now Time) bool {
	isBound := func(vm string) bool { return s.holds[vm].ending && now < s.holds[vm].boundUntil+Second }
	return s.suspectsOther() && now < s.got.Until+silence || slices.ContainsFunc(sortedKeys(s.holds), isBound)
}

// Done tells the server the outcome of an action.
func (s *Server) Done(now Time, a Action, o Outcome) {
	switch a.Kind {
	case Read:
		s.reconcile(now, o)
	case Reserve, Release, Record, Overrule, EndBackup:
		s.written(a, o)
	case AskPromise:
		s.promiseAnswered(now, a, o)
	case AskWaiver:
		s.waiverAnswered(a, o)
	case SwitchOff, Probe:
		s.agentEnded(now, a, o)
	case Continue:
		s.continued(o)
	}
	s.decide(now)
}

func (s *Server) decide(now Time) {
	s.askForPromise(now)
	s.fence(now)
	s.useReservations(now)
	s.watchBackups(now)
}

// Actions returns the actions that have become due since the last call. They must run concurrently, so that none waits for
// another.
func (s *Server) Actions() (list []Action) {
	list, s.actions = s.actions, nil
	return list
}

func (s *Server) do(a Action) { s.actions = append(s.actions, a) }

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
