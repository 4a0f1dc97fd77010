// SPDX-License-Identifier: Apache-2.0

package condition

import (
	"slices"

	"tandem/client"
	"tandem/internal/cluster/notify"
)

// Proofs are the answers that the tests give. A condition can only make them worse.
type Proofs struct {
	Guest   client.Answer
	Backups []Takeover // of the backups that are in lockstep
	Fence   string     // how a fence device replaces the witness; empty if there is no such device
}

// Takeover is the proof that the backup on one host could take over.
type Takeover struct {
	Host string
	client.Answer
}

// Sum sets a VM's status, answers and detail from its conditions.
func Sum(i *client.VMStatus, p Proofs) {
	status := StatusOf(i.Conditions)
	i.Paired = status == StatusProtected
	if i.Paired && i.Conditions.Has(NoWitness) {
		status = StatusNoWitness
	}
	i.Status = string(status)
	i.Stopped = i.Conditions.Has(Off)
	i.Protected = status == StatusProtected
	i.GuestAnswers = Answer(Guest, i.Conditions, p.Guest)
	i.FailoverWorks = failoverAnswer(i.Conditions, p)
	i.Detail = Detail(i.Conditions)
}

// StatusOf returns the status of a VM with some conditions.
func StatusOf(list client.Conditions) Status {
	withholding := list.Where(Withholds)
	if len(withholding) == 0 {
		return StatusProtected
	}
	first := slices.MinFunc(withholding, func(a, b client.Condition) int { return ranks[a.Kind] - ranks[b.Kind] })
	return Of(first.Kind).Status
}

// Answer returns the worst answer that the conditions give to a question, or else the proof.
func Answer(q Question, list client.Conditions, proof client.Answer) client.Answer {
	worst := proof
	for _, c := range list {
		m := Of(c.Kind)
		a := client.Answer{Verdict: client.No, Detail: c.Text()}
		if m.Doubt != "" {
			a.Verdict, a.Doubt, a.Accepted = client.NotKnown, m.Doubt, Accepted(c)
		}
		if m.Affects&q != 0 && Badness(a) > Badness(worst) {
			worst = a
		}
	}
	return worst
}

// failoverAnswer returns the answer for the best backup, because one backup is enough for a failover.
func failoverAnswer(list client.Conditions, p Proofs) client.Answer {
	backups := p.Backups
	if len(backups) == 0 {
		backups = []Takeover{{Answer: client.Answer{Verdict: client.NotKnown, Doubt: client.DoubtPending, Detail: "no backup is ready"}}}
	}
	if p.Fence != "" {
		list = list.Where(func(c client.Condition) bool { return c.Kind != NoWitness && c.Kind != NoArbiter })
	}
	var answers []client.Answer
	for _, b := range backups {
		concerns := func(c client.Condition) bool { return c.Host == "" || c.Host == b.Host }
		answers = append(answers, Answer(Failover, list.Where(concerns), b.Answer))
	}
	best := slices.MinFunc(answers, func(a, b client.Answer) int { return Badness(a) - Badness(b) })
	if best.Verdict == client.Yes && p.Fence != "" {
		best.Detail += ", and " + p.Fence
	}
	inherited := func(c client.Condition) bool { return Of(c.Kind).Is(InGuest) && !Accepted(c) }
	if best.Verdict == client.Yes && slices.ContainsFunc(list, inherited) {
		return client.Answer{Verdict: client.NotKnown, Doubt: client.DoubtGuest, Detail: best.Detail + ", but the guest is not known to answer"}
	}
	return best
}

// Badness ranks answers from 0 for a yes to 5 for a no. The kinds of unknown lie between.
func Badness(a client.Answer) int {
	switch {
	case a.Verdict == client.Yes:
		return 0
	case a.Verdict == client.No:
		return 5
	case a.Accepted:
		return 1
	case a.Doubt.Serious():
		return 4
	case a.Doubt.Lasting():
		return 2
	}
	return 3
}

// Detail joins the conditions for programs that show only the status and one text. It leaves out what the status and the answers say.
func Detail(list client.Conditions) (text string) {
	for _, c := range Group(list) {
		m := Of(c.Kind)
		switch {
		case m.Is(Obvious):
			text = client.Joined(text, c.Evidence)
		case m.Doubt == "", Withholds(c), m.Message == notify.Down:
			text = client.Joined(text, c.Text())
		}
	}
	return text
}
