// SPDX-License-Identifier: Apache-2.0

package processes

import (
	"time"

	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
)

// A failover was a false alarm if the copy that has won the claim had waited for its timeout, and the other host reports at once
// that its copy was still running. The primary's daemon counts false alarms, and lengthens the VM's timeout after several.

const (
	// survivalTime is how soon that report must come. A host that takes longer was really out of reach.
	survivalTime = 4 * time.Second
	// alarmResetTime is how long the hosts must cause no false alarm and no long delay, before the count is reset.
	alarmResetTime = 10 * time.Minute
)

// noteSurvival notes that a copy has lost a claim without having died.
func (p *process) noteSurvival(s *registry.Snapshot) {
	cl := s.Claims[p.VM]
	hasLost := isOutdated(p, cl) && !p.wanted(s)
	outlivedClaim := p.alive || p.result.End == control.EndHalted
	if hasLost && outlivedClaim && p.survived < p.Epoch {
		p.survived = cl.Epoch
	}
}

// countAlarms returns a VM's State with its false alarms up to date, and what has happened. p is its primary.
func countAlarms(s *registry.Snapshot, v registry.VM, st registry.State, p *process, now time.Time) (_ registry.State, text string) {
	a, timeout, epoch := &st.Alarms, v.Spec.Timers().Timeout, s.Claims[v.Name].Epoch
	switch quiet := now.Sub(time.Unix(a.Unrest, 0)).Abs(); {
	case a.AreMany(timeout) && p.status.Timers.Lateness >= timeout && quiet > time.Minute:
		a.Unrest = now.Unix()
	case a.AreMany(timeout) && quiet > alarmResetTime:
		*a, text = registry.Alarms{}, "the hosts have been calm, so the VM has its own timeout again"
	case quiet > alarmResetTime || a.Timeout != timeout:
		*a = registry.Alarms{}
	}
	for host, c := range s.Copies[v.Name] {
		if c.Survived != epoch || a.Epoch == epoch || now.Sub(p.timedOut) > survivalTime {
			continue
		}
		*a = registry.Alarms{Count: a.Count + 1, Timeout: timeout, Epoch: epoch, Host: host, Unrest: now.Unix()}
		text = "that was a false alarm: the copy on " + host + " was only slow"
		timeoutGrows := observe.TimersOf(v.Spec, *a).Timeout > p.status.Timers.Timeout
		if !a.AreMany(timeout) || timeoutGrows {
			st.Failures = 0 // the next backup need not wait
		}
	}
	return st, text
}

// passTimers gives a running copy the timers and the priority that its VM should have now.
func (tb *Table) passTimers(p *process, status control.Status) {
	s := tb.records.Newest()
	v, exists := s.VM(p.VM)
	if !exists || status.Timers.Timeout == 0 {
		return
	}
	var err error
	t := observe.TimersOf(v.Spec, s.States[p.VM].Alarms)
	if p.urgent == nil || *p.urgent != t.Urgent {
		p.urgent, err = &t.Urgent, tb.local.System.Prioritize(p.PID, t.Urgent)
	}
	differs := status.Timers.Timeout != t.Timeout || status.Timers.MaxLag != t.MaxLag
	if status.Role == observe.RolePrimary && differs {
		err = p.client.Do(control.SetTimers{Timeout: t.Timeout, MaxLag: t.MaxLag})
	}
	if err != nil {
		tb.local.Log.Debug("cannot change a copy's failover time yet", "vm", p.VM, "err", err)
	}
}
