// SPDX-License-Identifier: Apache-2.0

package fork

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/fork/splitbrain"
	"tandem/internal/host/control"
)

const (
	// confirmationLife is how long an operator's confirmation counts while other machines are still to be confirmed.
	confirmationLife = 10 * time.Minute
	// OutlivedAfter is how long a backup must have waited before a sign of life counts, because signs are remembered for a while.
	OutlivedAfter = 10 * time.Second
)

// Confirmation asks a server to continue without other machines.
type Confirmation struct {
	Cause      Cause
	Off        []string
	AcceptRisk bool
	VM         string // for OnDemand
}

// Verdict is what follows from a Confirmation.
type Verdict struct {
	Quorum      bool              // etcd has a quorum, or will soon have one by itself
	Unconfirmed []string          // silent machines that must be named too
	Risk        string            // what happens if the confirmation is wrong; empty if that would do no harm
	Actions     []Action          // once nothing is unconfirmed, and the risk is accepted
	VMs         []client.Forecast // what becomes of the VMs after those actions
}

// RiskError asks an operator to accept a risk.
func RiskError(risk string) error { return api.Failf(http.StatusConflict, "%s, then add --yes", risk) }

// Confirm acts on a confirmation. Its Verdict is that of Assess, but has no actions while machines are unconfirmed.
func (m *Machine) Confirm(s Sight, c Confirmation) (Verdict, error) {
	v, err := m.Assess(s, c)
	for _, p := range s.Peers {
		if p.Report != nil {
			m.noteLatest([]splitbrain.Report{*p.Report})
		}
	}
	switch {
	case err == nil && v.Risk != "" && !c.AcceptRisk:
		return Verdict{}, RiskError(v.Risk)
	case err == nil && len(v.Unconfirmed) > 0:
		for _, name := range c.Off {
			m.confirmed[name] = s.Now
		}
		v.Actions = nil
	case c.Cause == ByOperator:
		clear(m.confirmed)
	case c.Cause == ByFence:
		for _, vm := range s.Records.ReservedBy(c.Off...) {
			if own, _ := s.Copy(vm); own.State == control.Claiming {
				m.unused[vm] = s.Records.Claims[vm]
			}
		}
	}
	return v, err
}

// Assess is a dry run of Confirm. It changes nothing.
func (m *Machine) Assess(s Sight, c Confirmation) (v Verdict, err error) {
	if m.isForking(s) {
		return v, api.Failf(http.StatusServiceUnavailable, "this host is just becoming the only voter: try again in a few seconds")
	}
	verdict, names := cluster.MayContinue(s.Self.Name, s.members(c.Off))
	switch f := (Fork{Cause: c.Cause, Off: c.Off}); {
	case c.Cause == ByOperator:
		if v, err = m.assessOperator(s, c.Off); err == nil {
			v.VMs = s.forecasts(c.Off, v)
		}
	case c.Cause == ByRollback, c.Cause == ByRestore && s.Self.IsOnlyVoter(): // another server may have become the only voter later
		v.Actions = m.forkWithQuorum(s, f)
	case c.Cause == OnDemand:
		allVote := !slices.ContainsFunc(s.members(nil), func(m cluster.Member) bool { return !m.Votes })
		if s.HasOnlyClaim(c.VM) && !s.Quorum && verdict == cluster.AloneUnconfirmed && allVote {
			v.Actions = s.becomeOnlyVoter(f, nil)
		}
	case c.Cause != ByFence:
	case verdict == cluster.AloneAnswers:
		err = stillResponding(names[0])
	case verdict == cluster.AloneNeedless:
		v.Quorum, v.Actions = true, []Action{{Kind: MarkDead, Fork: &f}}
	default: // a silent witness needs no proof, because it runs no VMs
		v.Actions = s.becomeOnlyVoter(f, nil)
	}
	return v, err
}

// HasOnlyClaim reports whether this is one of two servers, has a VM's claim, and has been up since it last read that claim. The
// other server can't claim anything without this server's vote, so it can't be running the VM.
func (s Sight) HasOnlyClaim(vm string) bool {
	own, _ := s.Copy(vm)
	cl, isPair := s.Records.Claims[vm], len(s.Records.Nodes) == 2 && len(s.Records.Servers()) == 2
	return isPair && cl.Node == s.Self.Name && (s.WasUp || own.Token == cl.Owner)
}

func (m *Machine) assessOperator(s Sight, named []string) (v Verdict, _ error) {
	off := slices.Clone(named)
	for name, at := range m.confirmed {
		if s.Now.Sub(at) < confirmationLife {
			off = append(off, name)
		}
	}
	slices.Sort(off)
	off = slices.Compact(off)
	verdict, names := cluster.MayContinue(s.Self.Name, s.members(off))
	if err := s.checkNames(named); err != nil && !s.Quorum {
		return v, err
	}
	v.Quorum, v.Risk = s.Quorum || verdict == cluster.AloneNeedless, s.overrulingRisk(named)
	v.Actions = m.endOutdated(s, v.Quorum)
	switch behind := m.decision.Behind; {
	case v.Quorum && behind != "": // a witness has said that another server has continued without this one
		v.Risk = cmp.Or(v.Risk, behind+" says that the cluster has gone on without this host. If a server there is still on, VMs run twice. Check that it is really off")
		v.Actions = slices.Concat(v.Actions, []Action{s.distrust(ByOperator, v.Actions)}, m.forkWithQuorum(s, Fork{Cause: ByOperator}))
		return v, s.CheckSilentOnLAN(named)
	case v.Quorum && v.Risk != "":
		return v, s.CheckSilentOnLAN(named)
	case v.Quorum:
		return v, nil
	case verdict == cluster.AloneAnswers:
		return v, stillResponding(names[0])
	}
	v.Unconfirmed = names
	v.Risk = cmp.Or(v.Risk, s.Self.Name+" can continue alone only if every machine that it cannot reach is really off. "+
		"Otherwise VMs run twice, and the other side's writes are lost. Check that")
	v.Actions = append(v.Actions, s.becomeOnlyVoter(Fork{Cause: ByOperator, Off: off}, v.Actions)...)
	return v, s.CheckSilentOnLAN(off)
}

// forkWithQuorum needs no Saved. If a crash comes between its actions, the forks only cause a comparison of disks.
func (m *Machine) forkWithQuorum(s Sight, f Fork) []Action {
	planned := m.plan(s, f)
	return []Action{{Kind: RecordForks, Fork: planned}, {Kind: BeginHistory, Fork: planned}, {Kind: Publish, Fork: planned}}
}

func (s Sight) checkNames(named []string) error {
	if s.Self.Witness {
		return api.Refuse("there is no quorum, and a witness cannot continue alone: run this command on the last server")
	}
	for _, name := range named {
		switch _, isNode := s.Records.Node(name); {
		case name == s.Self.Name:
			return api.Refuse("%s is this host: name the machines that are off", name)
		case name == "" || !isNode && !s.hasSeat(name):
			return api.Refuse("there is no quorum, and no machine named %q: name the machines that are off, as tandem status does", name)
		}
	}
	return nil
}

func stillResponding(name string) error {
	return api.Refuse("%s is still responding, so it cannot be declared dead", name)
}

// CheckSilentOnLAN returns an error if one of the machines that are said to be off is seen on the LAN.
func (s Sight) CheckSilentOnLAN(off []string) error {
	if at := slices.IndexFunc(off, func(name string) bool { return s.peer(name).OnLAN }); at >= 0 {
		return api.Refuse("%s is not off, because it answers on the LAN. It may be serving clients, and have the only copy of their latest writes, "+
			"so leave it on, and repair the network between the machines", off[at])
	}
	return nil
}

// overrulingRisk describes the risk of taking the tie-breaker away from one of the servers in off. It is empty if none of them
// holds it.
func (s Sight) overrulingRisk(off []string) string {
	vms := s.Records.ReservedBy(off...)
	if len(vms) == 0 {
		return ""
	}
	return fmt.Sprintf("%s holds the tie-breaker for %s. If it was only cut off at first, it has continued alone, and the writes since then are lost. "+
		"If it is still on, VMs run twice. Check that it is really off", s.Records.Claims[vms[0]].Node, strings.Join(vms, ", "))
}

// endOutdated ends the waiting backups whose primaries have gone on. Such a backup would win its claim, and make the other
// server's replicated disks stale. The tie-breaker ends those that it has left behind.
func (m *Machine) endOutdated(s Sight, quorum bool) (actions []Action) {
	for _, c := range s.Copies {
		v, _ := s.Records.VM(c.VM)
		isOutdated := c.Outdated || !quorum && slices.Contains(m.saved.Outlived, c.Token)
		if isOutdated && c.isWaitingBackup() && !c.LeftBehind && v.Spec.MayFork() {
			actions = append(actions, Action{Kind: EndBackup, VM: c.VM, Token: c.Token})
		}
	}
	return actions
}

// Watch notes the waiting backups whose primary's server is still heard on the clients' network. Where a primary holds the
// tie-breaker, package tiebreak does that, because it knows how long that primary waits.
func (m *Machine) Watch(s Sight) {
	before, outlived := m.waiting, []string(nil)
	m.waiting = map[string]time.Time{}
	for _, c := range s.Copies {
		cl := s.Records.Claims[c.VM]
		switch {
		case slices.Contains(m.saved.Outlived, c.Token):
			if !c.HearsPrimary() { // otherwise it follows the winner of the claim
				outlived = append(outlived, c.Token)
			}
		case c.isWaitingBackup() && !cl.Reserved:
			m.waiting[c.Token] = cmp.Or(before[c.Token], s.Now)
			if s.Now.Sub(m.waiting[c.Token]) > OutlivedAfter && s.peer(cl.Node).Pulses {
				outlived = append(outlived, c.Token)
			}
		}
	}
	m.saved.Outlived = outlived
}
