// SPDX-License-Identifier: Apache-2.0

// Package arrival decides where a routed address arrives, and when a server calls the agent that moves it. It reads no clock.
//
// A provider is slow, fails, and may apply the call of an old primary after the call of the new one. So its answers prove
// nothing, and only packets count. A packet that comes directly from the network is called a proof:
//
//	packets come directly     the address is here        no call
//	packets are forwarded     it is at another server    call, with a back-off
//	no packets come           it may be anywhere         call, with a longer back-off
//
// A late call may give the address to a dead server, which forwards nothing. So silence leads to a call even after a
// proof, but only during lateTime. After that the VM is most likely idle, and some agents interrupt an address that they
// have already moved.
//
// # Why are address agents called so differently from Pacemaker?
//
// tandem never calls stop, because the old server may be dead. Silence repeats a call for ten minutes even after a
// proof, because a late call may give the address to a dead server. Only some standard agents are allowed, because many
// others run whatever a parameter names.
package arrival

import (
	"time"

	"tandem/client"
)

// Never is the age of a packet that has not come.
const Never = time.Duration(1 << 62)

const (
	proofTime       = 5 * time.Second  // how long a packet counts as evidence
	overlapTime     = 2 * time.Second  // how long no packet must have been forwarded, before direct packets prove anything
	quietTime       = 10 * time.Second // after the end of a proof, before the status calls the arrival unproven
	networkTime     = 30 * time.Second // how long a network without an agent may take to follow the primary
	providerTime    = 2 * time.Minute  // how long a provider may take to move an address
	lateTime        = 10 * time.Minute // after the address was last known to be elsewhere, during which a late call is expected
	unconfirmedTime = 3 * time.Second  // how long a call continues while the primary is Unconfirmed
	stableTime      = 5 * time.Minute  // how long the address must be proven to be here, before the back-off is reset

	firstWait   = 5 * time.Second  // after a call; it doubles with each further one
	longestWait = 90 * time.Second // after a failure, or while packets are forwarded
	longestIdle = 30 * time.Minute // after a success, while no packets come
)

// Role is what a server's copy of the VM is.
type Role uint8

// The roles.
const (
	NotPrimary  Role = iota
	Unconfirmed      // it may be the primary, but it is silent or waits for a claim
	Primary
)

// Sight is what a server sees of one address.
type Sight struct {
	Role              Role
	Token             string        // of its copy
	Agent             string        // changes with the agent's settings; empty without an agent
	Direct, Forwarded time.Duration // the ages of the last packets
}

// IsSettled reports whether the last packet has come directly, however long ago.
func (s Sight) IsSettled() bool { return s.Direct < s.Forwarded && s.Forwarded > overlapTime }

func (s Sight) isHere() bool      { return s.IsSettled() && s.Direct <= proofTime }
func (s Sight) isElsewhere() bool { return !s.IsSettled() && s.Forwarded <= proofTime }

// Action is what the server has to do.
type Action uint8

// The actions.
const (
	Wait     Action = iota
	Call            // begin a call, and pass its end to Ended
	End             // end the call that is under way, and pass that to Ended
	Announce        // say that the address has arrived after some calls
)

// State is what a server remembers of one address. It outlives the daemon, so its times count from the server's boot.
type State struct {
	Token   string `json:"token,omitempty"` // of the primary; empty while this server has none
	Agent   string `json:"agent,omitempty"`
	Calling bool   `json:"calling,omitempty"`
	Failed  bool   `json:"failed,omitempty"`  // the last call has failed, and the address has not arrived since
	Awaited bool   `json:"awaited,omitempty"` // there was a call since the last proof
	Calls   int    `json:"calls,omitempty"`   // how many calls have ended since the back-off began

	Returned time.Duration `json:"returned_ns,omitempty"` // when the last call ended
	Away     time.Duration `json:"away_ns,omitempty"`     // when the primary came, or the address was last elsewhere

	// These change all the time, so they are not stored.
	proven    time.Duration // when the address was last here, or else when the primary came
	unproven  time.Duration // when it was last not proven to be here
	confirmed time.Duration // when the role was last Primary
	resumed   bool          // the three times above are valid
}

// Step takes what the server sees now. It is called at least once a second.
func (st *State) Step(now time.Duration, s Sight) Action {
	lapsed := s.Role == Unconfirmed && now-st.confirmed >= unconfirmedTime
	replaced := s.Token != st.Token || s.Agent != st.Agent
	switch {
	case st.Calling && (s.Role == NotPrimary || replaced || lapsed):
		return End
	case s.Role == NotPrimary:
		*st = State{}
		return Wait
	case s.Role == Unconfirmed:
		return Wait
	case replaced:
		*st = State{Token: s.Token, Agent: s.Agent, Away: now}
	}
	st.note(now, s)
	switch {
	case st.Calling:
	case s.isHere() && st.Awaited:
		st.Awaited, st.Failed = false, false
		return Announce
	case st.isDue(now, s):
		st.Calling, st.Awaited = true, true
		return Call
	}
	return Wait
}

func (st *State) note(now time.Duration, s Sight) {
	if !st.resumed {
		st.proven, st.unproven, st.resumed = now, now, true
	}
	st.confirmed = now
	if s.isElsewhere() {
		st.Away = now.Truncate(time.Minute) + time.Minute // so that the stored state seldom changes
	}
	if !s.isHere() {
		st.unproven = now
		return
	}
	st.proven = now
	if now-st.unproven >= stableTime {
		st.Calls = 0
	}
}

func (st *State) isDue(now time.Duration, s Sight) bool {
	isIdle := s.IsSettled() && now-st.Away > lateTime
	if s.Agent == "" || s.isHere() || isIdle {
		return false
	}
	longest := longestWait
	if !st.Failed && !s.isElsewhere() && now-st.Away > lateTime {
		longest = longestIdle
	}
	return st.Calls == 0 || now-st.Returned >= min(firstWait<<min(st.Calls-1, 16), longest)
}

// Ended notes the end of a call.
func (st *State) Ended(now time.Duration, failed bool) {
	st.Calling, st.Failed, st.Returned = false, failed, now
	st.Calls++
}

// Stays reports whether a primary's address can be expected to stay at this server, so that no other server is needed to forward
// its packets. If the address was here before the primary, a late call of an earlier primary may still take it away.
func (st *State) Stays(now time.Duration, s Sight) bool {
	return s.IsSettled() && (s.Agent == "" || s.Forwarded != Never || now-st.Away >= providerTime)
}

// Arrival says where the address arrives, after a Step of a primary with the same Sight.
func (st *State) Arrival(now time.Duration, s Sight) client.Arrival {
	limit := networkTime
	if s.Agent != "" {
		limit = providerTime
	}
	switch waited := now - st.proven; {
	case s.IsSettled() && s.Direct <= proofTime+quietTime:
		return client.ArrivesHere
	case s.isElsewhere() && waited < limit:
		return client.ArrivalMoving
	case s.isElsewhere():
		return client.ArrivesElsewhere
	case !s.IsSettled() && waited < limit:
		return client.ArrivalAwaited
	}
	return client.ArrivalUnproven
}
