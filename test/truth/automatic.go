// SPDX-License-Identifier: Apache-2.0

package truth

import (
	"math/rand/v2"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/vmspec"
)

// These actions make checks fail although a reset would do harm. The end-to-end test does not have them.
const (
	Recovery   Kind = "recovery" // from now on the service needs recoveryTime after each boot and each disk outage
	HungAgent  Kind = "agent"
	DiskOutage Kind = "disk" // for outageTime
	Work       Kind = "work" // the operator mutes the VM and stops its service, for outageTime
)

var falseResetCauses = []Kind{Recovery, HungAgent, DiskOutage, Work}

const (
	startTimeout = 5 * time.Minute
	recoveryTime = 4 * time.Minute
	outageTime   = 6 * time.Minute
	// resumeTime is how long the service needs after an outage, if it has nothing to recover.
	resumeTime = 20 * time.Second
)

// automation is what the simulation needs for a site with automatic actions.
type automation struct {
	recovers  time.Time // since when the service needs recoveryTime, or zero
	hungAgent bool
	diskBack  time.Time
	ready     time.Time // until then the service does not answer, and must be left alone
	restarted time.Time
}

// Automated returns a scenario with the automatic actions turned on, and with reasons for wrong resets among its steps.
func Automated(sc Scenario, seed uint64) Scenario {
	random := rand.New(rand.NewPCG(seed, 1))
	sc.Automatic, sc.Steps = true, slices.Clone(sc.Steps)
	for _, kind := range falseResetCauses {
		if random.IntN(2) == 0 {
			steps := append([][]Action{{{Kind: kind}}}, make([][]Action, random.IntN(7))...)
			sc.Steps = slices.Insert(sc.Steps, 1+random.IntN(len(sc.Steps)), steps...)
		}
	}
	return sc
}

func automate(s *client.Spec) {
	s.OnCheckFailure, s.OnPowerOff, s.StartTimeout = vmspec.Reboot, vmspec.Start, startTimeout.String()
	if len(s.Checks) > 0 {
		s.CheckCommands = []string{"redis-cli ping"}
	}
}

func (s *simulation) provokeReset(kind Kind) {
	end := time.Now().Add(outageTime)
	switch kind {
	case Recovery:
		s.recovers = time.Now()
	case HungAgent:
		s.hungAgent = true
	case DiskOutage:
		s.diskBack = end
	case Work:
		s.mute(vmName, outageTime)
		s.pauseUntil(end.Add(resumeTime))
	}
}

func (s *simulation) pauseUntil(t time.Time) {
	if t.After(s.ready) {
		s.ready = t
	}
}

// runService keeps the service from answering while it recovers or has no disk.
func (s *simulation) runService() {
	if !s.site.Automatic || s.primary == none {
		return
	}
	s.pauseUntil(s.diskBack.Add(resumeTime))
	for _, from := range []time.Time{s.guest.booted, s.diskBack} {
		if !s.recovers.IsZero() && from.After(s.recovers) {
			s.pauseUntil(from.Add(recoveryTime))
		}
	}
	s.lan = lanOf(s.site, s.faults)
	s.lan.deadService = s.lan.deadService || time.Now().Before(s.ready)
}

// isUnsettled reports whether the cluster has not had StepTime since the service recovered or the guest restarted, or whether the guest agent hangs.
func (s *simulation) isUnsettled() bool {
	return s.hungAgent || time.Since(s.ready) < StepTime || time.Since(s.restarted) < StepTime
}

// checkReset checks rule 6, when a daemon resets the guest.
func (s *simulation) checkReset() {
	l := lanOf(s.site, s.faults)
	s.require(!time.Now().Before(s.ready), "rule 6: a reset interrupts a recovery or planned work", "")
	s.require(s.live == nil || !s.live.Guest.LinkDown, "rule 6: a guest is reset while tandem holds its link down", "")
	unreachable := s.hungAgent && (!s.guest.ip.IsValid() || l.deadNetwork) // it serves nobody, and looks like a guest that hangs
	s.require(l.serviceFails() || unreachable, "rule 6: a guest that works is reset", "")
	s.Resets, s.restarted = s.Resets+1, time.Now()
}
