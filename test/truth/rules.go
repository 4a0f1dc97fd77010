// SPDX-License-Identifier: Apache-2.0

package truth

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/notify"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/nic"
)

// The rules hold within StepTime of the last change:
//
//  1. If the client is not served, the answer is not yes, and somebody is told. If it is served, nobody is told that the VM is down.
//  2. A failover is said to work only if the client would be served after it.
//  3. If some host could serve the client, it is served. No move of tandem's own leaves it worse off, and VMs don't move back and forth.
//  4. An all-clear is sent only when the trouble has ended, and no message calls a machine down that is back.
//  5. No trouble hides another, muted or not. A check that would fail has a condition, and each condition that is not muted is told.
//  6. No reset interrupts a service that works, recovers or is being worked on, and a guest that is started was off.
//     Nor is a guest reset that tandem itself hinders.
//  7. Once all machines are back, the report agrees with the client (report.go).
//  8. No acknowledged write is lost, and an operator who follows the remedies ends with a protected VM (operator.go).
//  9. The records equal the facts (records.go), and each daemon stops when it is told to.
//
// So that saying "unknown" is no way out, a site without faults must also be protected.

// BlindSpot is a situation that no observation can tell from another. The manual lists them.
type BlindSpot string

// The blind spots.
const (
	UnaskedService BlindSpot = "a dead service without a check"
	UnaskedAnswer  BlindSpot = "a hung service without a check that expects an answer"
	UnknownAddress BlindSpot = "a guest that has never had the address which its clients use"
	UntriedFilter  BlindSpot = "a filter for the guest's MAC address at a host on which the guest is not running"
	NoThirdParty   BlindSpot = "a fault at a server's port while no third party answers"
)

// IsAvoidable reports whether a blind spot goes away if the operator gives an address and a check.
func (b BlindSpot) IsAvoidable() bool { return b != UntriedFilter && b != NoThirdParty }

// referee knows the truth, and what the operator has been told.
type referee struct {
	Result
	diary
	failed     []string
	over       bool         // the daemons are being stopped
	poweredOff bool         // the guest has powered off, and nobody has asked for that
	absent     [3]time.Time // when each machine was last not up
	moves      int          // the moves that tandem has made by itself in this step, since the last start or requested move
	newFaults  int          // in this step; each may call for a move
	warned     bool         // a message has reported an answer that stays unknown
	hadAddress bool         // the guest has been seen at the client's address for a whole step
	tried      [2]bool      // the guest has been seen to be cut off on the server
	filtered   [2]bool      // it has run there while a filter hid it from the other server
	served     time.Time    // when the client was last served
	unserved   time.Time    // when it last was not
}

// Failf notes a broken rule, once for each format.
func (s *simulation) Failf(format string, args ...any) { s.fail(format, fmt.Errorf(format, args...)) }

func (s *simulation) fail(rule string, err error) {
	if !s.over && !slices.Contains(s.failed, rule) {
		s.Logf("BROKEN: %v", err)
		s.failed, s.Broken = append(s.failed, rule), errors.Join(s.Broken, err)
	}
}

// require reports a rule that does not hold, unless a blind spot excuses that.
func (s *simulation) require(holds bool, rule string, excuse BlindSpot) {
	switch {
	case holds:
	case excuse == "", s.site.Told && excuse.IsAvoidable():
		s.fail(rule, errors.New(rule))
	case !slices.Contains(s.Limits, excuse):
		s.Limits = append(s.Limits, excuse)
	}
}

// when returns a blind spot if it applies, and otherwise none.
func when(is bool, b BlindSpot) BlindSpot {
	if is {
		return b
	}
	return ""
}

// watch follows the truth at every tick.
func (s *simulation) watch() {
	if s.hasBackup() {
		s.alone = [2]bool{}
	}
	s.keepDiary()
	if s.primary != none {
		unheard := s.lan.ports[s.primary].fromGuest || s.lan.deaf && s.lan.ports[1-s.primary].toGuest
		s.filtered[s.primary] = s.filtered[s.primary] || unheard
	}
	if s.isServed() {
		s.served = time.Now()
	} else {
		s.unserved = time.Now()
	}
}

// hidden returns why nothing could show that a host does not serve the client, if that is so for all of its faults.
func (s *simulation) hidden(host int) (excuse BlindSpot) {
	l := s.lan
	p := &l.ports[host]
	if l.deadService && (!l.port || s.info.GuestAnswers.Accepted) {
		l.deadService, excuse = false, UnaskedService
	}
	if l.hungService {
		l.hungService, excuse = false, UnaskedAnswer
	}
	if l.moved && !s.hadAddress {
		l.moved, l.duplicated, excuse = false, false, UnknownAddress
	}
	untried := host != s.primary && !s.tried[host]
	if untried && p.fromGuest && !p.toGuest {
		p.fromGuest, excuse = false, UntriedFilter
	}
	primaryWithoutNeighbours := host == s.primary && l.deaf
	if primaryWithoutNeighbours && !s.isUp(1-host) && *p != (port{}) {
		*p, excuse = port{}, NoThirdParty
	}
	othersCutOff := !l.ports[1-host].passes() && !l.ports[2].passes()
	if primaryWithoutNeighbours && p.large && othersCutOff {
		p.large, excuse = false, NoThirdParty
	}
	return when(l.serves(host), excuse)
}

// undecidable returns why the hosts can't tell which of them is at fault.
func (s *simulation) undecidable() BlindSpot {
	here, there := s.lan.ports[s.primary], s.lan.ports[1-s.primary]
	filtered := here.fromGuest || there.fromGuest
	witnessHasFault := s.lan.ports[2] != port{}
	eitherMayBeAtFault := !here.in || there != port{}
	asksNobody := s.site.Card == nic.KindTap && witnessHasFault // without a bridge, the hosts can't ask the guest's neighbours
	return when(asksNobody || s.lan.deaf && (filtered || witnessHasFault && eitherMayBeAtFault), NoThirdParty)
}

// mayWait reports whether a server that may have the VM's only current disks can't start it.
func (s *simulation) mayWait() bool { return !s.isUp(0) || !s.isUp(1) || s.evacuated != [2]bool{} }

func (s *simulation) checkRules() {
	s.checkRecords()
	if s.isUnsettled() {
		return
	}
	s.checkConditions()
	if s.primary == none {
		s.require(s.info.GuestAnswers.Verdict != client.Yes && !s.info.Protected, "rule 1: no copy serves, and the status says that one does", "")
		needsCommand := s.forgot && s.info.Conditions.Has(condition.DisksAway) // rule 8 checks that it helps
		s.require(!s.wanted || s.poweredOff || s.mayWait() || needsCommand, "rule 3: the VM does not run", "")
		return
	}
	st, other := s.state(), 1-s.primary
	told := !s.wanted || s.warned || s.hasMuted() || slices.ContainsFunc(s.ledger.Open, func(i notify.Item) bool {
		return i.Subject == vmName && (i.Kind == notify.Down || i.GuestAnswers != string(client.Yes))
	})
	s.require(st.Served || st.Answers != client.Yes, "rule 1: the client is not served, and the answer is yes", s.hidden(s.primary))
	s.require(st.Served || told, "rule 1: the client is not served, and nobody is told", s.hidden(s.primary))
	s.require(!st.Served || st.Answers != client.No, "rule 1: the client is served, and the answer is no", s.undecidable())
	vouched := slices.ContainsFunc(s.info.Conditions, func(c client.Condition) bool { // the operator has said that the guest is reached
		return condition.Accepted(c) && condition.Of(c.Kind).Is(condition.InGuest)
	})
	wouldBeServed := s.hasBackup() && (vouched || s.lan.serves(other))
	s.require(st.Failover != client.Yes || wouldBeServed, "rule 2: the client would not be served after a failover", s.hidden(other))
	mayMove := s.site.Backups > 0
	otherCouldServe := mayMove && !s.mayWait() && !s.live.Guest.LinkDown && s.lan.serves(other)
	s.require(st.Served || !otherCouldServe, "rule 3: the other host could serve the client", s.undecidable())
	faultless := len(s.faults) == 0 && s.isWhole() && !s.live.Guest.LinkDown
	portIsTestable := !s.lan.port || s.lan.route != noRoute && !s.lan.firewall
	if faultless && (s.hasBackup() || s.site.Backups == 0) && (portIsTestable || s.info.GuestAnswers.Accepted) {
		excuse := cmp.Or(when(s.filtered[other], UntriedFilter), when(!s.hadAddress && s.info.GuestAnswers.Doubt == client.DoubtAddress, UnknownAddress))
		s.require(s.isAtItsBest() && !st.ToldDown, "all is well, and the status does not say so", excuse)
	}
	if firstStep := len(s.States) == 0; firstStep && s.guest.ip == s.site.address() && s.guest.used[0].IP == s.site.address() {
		s.hadAddress = true
	}
}

// isAtItsBest reports whether the status is the best that the site allows.
func (s *simulation) isAtItsBest() bool {
	answers, failsOver := s.info.GuestAnswers.Verdict == client.Yes, s.info.FailoverWorks.Verdict == client.Yes
	switch {
	case s.site.Backups == 0:
		return answers && !failsOver && !s.info.Protected
	case !s.hasWitness():
		return answers && s.info.Paired && !s.info.Protected && failsOver == (s.site.Shape == registry.FencedPair)
	}
	return s.info.Protected && failsOver
}

// checkConditions checks rule 5.
func (s *simulation) checkConditions() {
	list, l := s.info.Conditions, s.lan
	s.require(!s.poweredOff || !s.isUp(indexOf(s.owner.Machine)) || list.Has(condition.PoweredOff), "rule 5: the guest has powered off, and no condition says so", "")
	starting := list.Has(condition.GuestStarting) && time.Since(s.guest.booted) < StepTime // after a power cut, it may boot late in the step
	if s.primary != none && !starting && l.told && l.serviceFails() {
		s.require(list.Has(condition.CheckFailing, condition.CheckSilent, condition.CheckImpossible), "rule 5: the service does not work, and no check says so", "")
	}
	if s.site.Told && s.guestIsUp() && s.isUp(s.primary) {
		s.require(s.has(FullDisk, "") == list.Has(condition.GuestLowSpace), "rule 5: the status is wrong about the space in the guest", "")
	}
	onlyBusy := len(s.faults) == 1 && (s.has(Busy, "a") || s.has(Busy, "b"))
	allInService := !s.mayWait() && s.isWhole() && s.site.Backups > 0
	if s.live != nil && allInService && onlyBusy {
		s.require(s.hasBackup(), "rule 3: a busy server costs the VM its backup", "")
	}
	isOld := func(c client.Condition) bool {
		// A guest that fails again after a boot keeps the date of its outage, but the status says only that it starts for the first minute.
		ofGuest := c.Kind == condition.CheckFailing || c.Kind == condition.GuestSilent
		justShown := ofGuest && c.Since.Before(s.guest.booted) && time.Since(s.guest.booted) < StepTime
		return !c.Since.IsZero() && time.Since(c.Since) > 2*notify.Settle && !justShown
	}
	for _, c := range list.Unmuted() {
		if c.Severity != client.SeverityInfo && !condition.IsTransient(c) && isOld(c) {
			s.require(s.isTold(c), "rule 5: no message has told of "+c.ID, "")
		}
	}
}

func (s *simulation) hasMuted() bool {
	return len(s.info.Conditions.Unmuted()) < len(s.info.Conditions)
}

// isTold reports whether a condition is part of an open trouble, or was in a message that is sent only once.
func (s *simulation) isTold(c client.Condition) bool {
	m := condition.Of(c.Kind)
	if unguarded := len(s.ledger.Guarded) == 0; (unguarded || s.evacuated != [2]bool{}) && m.Message == notify.Unprotected {
		return true
	}
	if _, down := s.ledger.Told(notify.Down, vmName); down && c.Kind == condition.DiskUnreachable && s.evacuated != [2]bool{} {
		return true // the outage of an evacuated server is planned, and the VM's own message names that server
	}
	tells := func(i notify.Item) bool {
		sameComponent := i.Subject == c.Component || i.Subject == c.Cause
		sentOnce := i.Kind == notify.SetAside && m.Message == i.Kind || i.Doubt != "" && i.Doubt == m.Doubt
		return slices.Contains(i.Conditions, c.ID) || sameComponent || sentOnce
	}
	return slices.ContainsFunc(s.ledger.Open, tells) || slices.ContainsFunc(s.ledger.Recent, tells)
}

// checkMove is called before the VM moves.
func (s *simulation) checkMove(from, to int) {
	if !s.moveAsked.IsZero() || s.evacuated[from] {
		s.moves, s.moveAsked = 0, time.Time{}
		return
	}
	s.moves, s.primary = s.moves+1, from
	s.tried[s.primary] = s.lan.ports[s.primary].fromGuest && s.lan.ports[s.primary].passes() && !s.lan.ports[s.primary].large
	s.require(!s.isServed() || s.lan.serves(to), "rule 3: a move leaves the client worse off", s.undecidable())
	s.require(s.moves <= max(s.newFaults, 1), "rule 3: the VM moves back and forth", when(s.moves == 2, s.undecidable()))
}

// checkMessage is called with each message. Its news may be as old as the time for which it was collected.
func (s *simulation) checkMessage(m notify.Message, sender int) {
	isDown := func(i notify.Item) bool { return i.Kind == notify.Down && i.Withdrawn == "" }
	isOfVM := func(i notify.Item) bool { return i.Subject == vmName }
	recent := func(t time.Time) bool { return time.Since(t) <= notify.Settle }
	var hidden, undecidable BlindSpot
	if s.primary != none {
		hidden, undecidable = s.hidden(s.primary), s.undecidable()
	}
	s.warned = s.warned || slices.ContainsFunc(m.New, func(i notify.Item) bool { return i.Kind == notify.Unknown })
	// A server that does not reach the primary's has a copy that waits for a claim, so it may warn that it does not know.
	isolated := s.primary != none && !s.Machines[sender].Reaches(s.Machines[s.primary])
	saysDown := func(i notify.Item) bool { return isDown(i) && (!isolated || i.GuestAnswers != string(client.Unknown)) }
	s.require(!slices.ContainsFunc(m.New, saysDown) || recent(s.unserved), "rule 1: the client is served, and a message says that the VM is down", undecidable)
	coversVM := slices.ContainsFunc(m.Resolved, isOfVM) || time.Since(s.guest.booted) > bootTime
	mustServe := s.wanted && !s.muting
	allClear := m.Status == notify.AllClear && mustServe && coversVM
	s.require(!allClear && !slices.ContainsFunc(m.Resolved, isDown) || recent(s.served), "rule 4: an outage is declared over", hidden)
}
