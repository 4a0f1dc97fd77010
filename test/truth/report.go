// SPDX-License-Identifier: Apache-2.0

package truth

import (
	"cmp"
	"slices"
	"time"

	"tandem/client"
	"tandem/test/machines"
)

// slack is how far the report may put a change from its true time. A check is made every 10 s, and may take 5 s to fail.
const slack = 16

// second is what the client has experienced in one second.
type second struct {
	state     client.ServiceState // unobserved if a blind spot hides it
	protected bool
	watched   bool // all daemons run
}

// diary is what the client has experienced since it was first served.
type diary struct {
	firstUp time.Time // when the guest had first booted
	began   time.Time
	seconds []second
	writes  uint64            // that were acknowledged
	owner   *machines.Replica // the copy that has last served
	// takeovers counts the failovers and moves. A host that loses its power may take the last ones with it.
	takeovers    int
	lostPower    bool
	misaddressed int // for how many seconds the guest's address has been wrong or shared
	// missed lists the seconds in which each server was off, since all daemons last ran.
	missed [2][]int
}

// keepDiary has the client write once a second.
func (s *simulation) keepDiary() {
	if s.live != nil && (s.live != s.owner || !s.guestIsUp() || !s.live.Machine.Runs()) {
		s.misaddressed = 0
	}
	if s.live != nil && s.live != s.owner && time.Since(s.guest.booted) > machines.Tick {
		s.takeovers++
	}
	s.owner = cmp.Or(s.live, s.owner)
	s.lostPower = s.lostPower || s.owner != nil && s.owner.Machine.Off
	if s.firstUp.IsZero() && s.guestIsUp() {
		s.firstUp = time.Now().Add(-time.Second)
	}
	if !isNewSecond() || s.began.IsZero() && !s.isServed() {
		return
	}
	now := second{state: client.StateDown, watched: s.Machines[0].Runs() && s.Machines[1].Runs() && (s.isUp(2) || !s.hasWitness())}
	switch {
	case s.isServed():
		s.require(s.live.Guest.Writes >= s.writes, "rule 8: the guest lacks writes that were acknowledged", "")
		s.live.Guest.Writes++
		s.live.Share()
		s.writes, now.state, now.protected = s.live.Guest.Writes, client.StateServed, s.hasBackup()
	case !s.wanted:
		now.state = client.StateOff
	}
	inBlindSpot := s.primary != none && (s.undecidable() != "" || now.state == client.StateDown && s.hidden(s.primary) != "")
	if inBlindSpot || s.hungAgent || s.info.GuestAnswers.Accepted {
		now.state = client.StateUnobserved
	}
	if s.addressIsHidden() {
		now.state = client.StateUnobserved
	}
	for server := range s.missed {
		if now.watched {
			s.missed[server] = nil
		} else if s.Machines[server].Off && now.state == client.StateServed {
			s.missed[server] = append(s.missed[server], len(s.seconds))
		}
	}
	s.began, s.seconds = cmp.Or(s.began, time.Now()), append(s.seconds, now)
}

// forgetMissed is called when a server continues alone. Its records lack the time in which the VM served without it.
func (d *diary) forgetMissed(server int) {
	for _, at := range d.missed[server] {
		d.seconds[at].state = client.StateUnobserved
	}
}

// addressIsHidden is called once a second. The hosts need up to a minute to find a fault of the guest's address,
// and they start again after a boot, a move or a daemon's restart. A mute says that it is intended.
func (s *simulation) addressIsHidden() bool {
	if !s.lan.moved && !s.lan.duplicated {
		s.misaddressed = 0
		return false
	}
	s.misaddressed++
	return s.misaddressed < 60 || s.muting
}

// isSteady reports whether the client's experience is the same all around a second.
func (d *diary) isSteady(at int) bool {
	return at >= slack && at+slack < len(d.seconds) && !slices.ContainsFunc(d.seconds[at-slack:at+slack], func(x second) bool { return x != d.seconds[at] })
}

// checkReport checks rule 7.
func (s *simulation) checkReport(r client.Availability) {
	var least, most client.Seconds
	most.Protected = max(0, s.began.Sub(r.From).Seconds()) // a blind spot lets the record begin before the diary
	most.Off = most.Protected
	for at, truth := range s.seconds {
		now := s.began.Add(time.Duration(at) * time.Second)
		if !s.isSteady(at) || truth.state == client.StateUnobserved {
			most.Off, most.Protected = most.Off+1, most.Protected+1
			continue
		}
		var listed client.ServiceState // a stretch of less than a second is not listed
		if i := slices.IndexFunc(r.Outages, func(o client.Outage) bool { return now.After(o.From.Add(-time.Second)) && now.Before(o.To) }); i >= 0 {
			listed = r.Outages[i].State
		}
		down := truth.state == client.StateDown
		missing, invented := down && listed == "" && now.After(r.From), !down && listed == client.StateDown
		if missing || invented {
			s.Failf("rule 7: at %s the VM was %s, and the report lists it as %q", now.UTC().Format(time.TimeOnly), truth.state, listed)
		}
		if truth.state == client.StateOff {
			most.Off++
			if truth.watched && now.After(r.From) {
				least.Off++
			}
		}
		if truth.protected {
			most.Protected++
		}
	}
	s.require(least.Off <= r.Seconds.Off && r.Seconds.Off <= most.Off, "rule 7: the report's time off is wrong", "")
	s.require(r.Seconds.Protected <= most.Protected, "rule 7: the report counts time without a backup as protected", "")
	s.require(!r.From.Before(s.firstUp), "rule 7: the record begins before the guest has booted", "")
	takeovers := len(slices.DeleteFunc(slices.Clone(r.Pauses), func(p client.Pause) bool { return p.Kind == client.PauseBackupLost }))
	s.require(takeovers == s.takeovers || takeovers < s.takeovers && s.lostPower, "rule 7: the report has the wrong number of failovers and moves", "")
}
