// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"context"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"

	"tandem/internal/core/history"
	"tandem/internal/machine/event"
)

// Member is one of several VMs that are to have one moment. Align sets all but History and Moment, and moves the Moment back.
type Member struct {
	*History
	Moment Moment

	Contacts Contacts
	Partners []*Member // with which it has exchanged packets
	Unproven bool      // its log does not describe all its packets, so the moments rest on the clocks
	AheadOf  []*Member // it has received packets that those have not sent at their moments

	log    []Segment // of its run, around the moment, in the order of the entries
	trace  history.Trace
	begins history.Millis // the trace lacks the packets before that
}

// Name returns the name of the VM.
func (m *Member) Name() string { return m.vm }

const (
	// margin covers the resolution of the storage's clock, and the time that an upload takes.
	margin history.Millis = 3000
	// apart is the distance from which the logs of two VMs are not compared packet by packet. The earlier one was then off, or its
	// archive had stalled.
	apart = 2 * ContactsEvery
	// deepest is how far the search for one moment goes back, and maxPackets how many packets it holds.
	deepest    = 90_000
	maxPackets = 1 << 22
)

// Align gives some VMs one moment, at which none has received a packet that another has not yet sent (history.Agree). Each VM stays
// at its own moment unless that is too late.
func Align(ctx context.Context, members []*Member) error {
	if err := eachMember(ctx, members, (*Member).list); err != nil || len(members) < 2 {
		return err
	}
	reach := reachOf(members)
	byTime := sortedBy(members, func(m *Member) history.Millis { return m.Moment.Time })
	for first, i := 0, 1; i <= len(byTime); i++ {
		if i < len(byTime) && byTime[i].Moment.Time <= byTime[i-1].Moment.Time+apart+2*reach {
			continue
		}
		for _, later := range byTime[i:] {
			later.compareWithEarlier(byTime[first:i], reach)
		}
		if err := alignNear(ctx, byTime[first:i], reach); err != nil {
			return err
		}
		first = i
	}
	for _, m := range members {
		for _, other := range members {
			if m.Contacts.Partners[other.vm].Last()+apart >= m.Moment.Time {
				m.meet(other)
			}
		}
	}
	return nil
}

func eachMember(ctx context.Context, members []*Member, do func(*Member, context.Context) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallel)
	for _, m := range members {
		group.Go(func() error { return do(m, ctx) })
	}
	return group.Wait()
}

func (m *Member) list(ctx context.Context) (err error) {
	if m.Contacts, err = m.History.Contacts(ctx, m.Moment.Branch); err == nil {
		err = m.listLog(ctx, m.Moment.Time, m.Moment.Time)
	}
	return err
}

func (m *Member) listLog(ctx context.Context, from, until history.Millis) error {
	all, err := m.Segments(ctx, from, until)
	m.log = slices.DeleteFunc(all, func(s Segment) bool { return s.Run != m.Moment.Base.Run })
	slices.SortFunc(m.log, byEntries)
	return err
}

// reachOf bounds how much the clocks of the VMs' servers differ, by comparing each with the storage's.
func reachOf(members []*Member) history.Millis {
	var lags []int64
	for _, m := range members {
		for _, s := range m.log {
			if max(s.Until, m.Moment.Time)-min(s.Until, m.Moment.Time) <= ContactsEvery {
				lags = append(lags, int64(s.uploaded)-int64(s.Until))
			}
		}
	}
	if len(lags) == 0 {
		return margin
	}
	return margin + min(history.Millis(slices.Max(lags)-slices.Min(lags)), slack)
}

func (m *Member) meet(other *Member) {
	if m != other && !slices.Contains(m.Partners, other) {
		m.Partners, other.Partners = append(m.Partners, other), append(other.Partners, m)
	}
}

// compareWithEarlier finds the VMs from which this one has heard after their histories have ended. Going back that far would lose much,
// so the operator decides.
func (m *Member) compareWithEarlier(earlier []*Member, reach history.Millis) {
	for _, other := range earlier {
		if m.Contacts.Partners[other.vm].Heard > other.Moment.Time+reach {
			m.AheadOf = append(m.AheadOf, other)
			m.meet(other)
		}
	}
}

// alignNear aligns members whose moments are close, and in order. It reads further back until the moments stay within what it has read.
func alignNear(ctx context.Context, members []*Member, reach history.Millis) error {
	first, until := members[0].Moment.Time, lastOf(members).Moment.Time+reach+margin
	for depth := margin; len(members) > 1; depth *= 4 {
		since := before(first, depth+reach)
		read := func(m *Member, ctx context.Context) error {
			return m.read(ctx, before(since, reach), until, maxPackets/min(len(members), 4))
		}
		if err := eachMember(ctx, members, read); err != nil {
			return err
		}
		agreed, earliest := agree(members, since, reach)
		switch {
		case agreed && earliest >= since+reach:
			return settle(ctx, members, before(earliest, reach))
		case !agreed || depth > deepest:
			disagree(members)
			return nil
		}
	}
	return nil
}

func agree(members []*Member, since, reach history.Millis) (agreed bool, earliest history.Millis) {
	var traces []*history.Trace
	for _, m := range members {
		traces = append(traces, &m.trace)
	}
	agreed, earliest = history.Agree(traces, since, reach), Forever
	for _, m := range members {
		for _, i := range m.trace.Partners {
			m.meet(members[i])
		}
		earliest = min(earliest, m.trace.Time)
	}
	return agreed, earliest
}

// disagree notes that no one moment was found, so each VM stays at its own.
func disagree(members []*Member) {
	for _, m := range members {
		for _, i := range m.trace.Partners {
			m.AheadOf = append(m.AheadOf, members[i])
		}
	}
}

// settle gives each member the moment of its trace, or none of them if one has no base that is early enough. What was received
// before a safe time was sent before all moments.
func settle(ctx context.Context, members []*Member, safe history.Millis) error {
	moments := make([]Moment, len(members))
	for i, m := range members {
		moments[i], moments[i].Last = m.Moment, m.trace.Last
		m.Unproven = m.Unproven || m.begins > safe && len(m.Partners) > 0
		if moments[i].Time = m.trace.Time; m.trace.Last == 0 || m.trace.Last >= m.Moment.Base.Last && m.trace.Time >= m.Moment.Base.Time {
			continue
		}
		var err error
		if moments[i], err = m.On(m.Moment.Base.Run.Text()).FindEntry(ctx, m.trace.Time, m.trace.Last); errors.As(err, new(*GapError)) {
			disagree(members)
			return nil
		} else if err != nil {
			return err
		}
	}
	for i, m := range members {
		m.Moment = moments[i]
	}
	return nil
}

// read makes the trace of the log between two times, with a limit for its packets. A gap after the base ends it.
func (m *Member) read(ctx context.Context, from, until history.Millis, limit int) error {
	if max(m.Moment.Time-from, until-m.Moment.Time) > slack/2 {
		if err := m.listLog(ctx, from, until); err != nil {
			return err
		}
	}
	list := m.log[max(slices.IndexFunc(m.log, func(s Segment) bool { return s.Until >= from }), 0):]
	for len(list) > 0 && lastOf(list).From > until {
		list = list[:len(list)-1]
	}
	r := tracer{Member: m, limit: limit}
	m.trace, m.begins, m.Unproven = history.Trace{Hosts: m.Contacts.Hosts, Last: m.Moment.Base.Last, Time: m.Moment.Time}, Forever, false
	err := m.ReadLog(ctx, list, r.take)
	if !r.reached && m.Moment.Time > m.Moment.Base.Time { // the moment's last entry is unknown, so it stays a time
		m.Unproven, m.trace.Last = true, 0
	}
	if IsDamage(err) { // if the moment needs that log, its replay says what can be restored
		m.Unproven, err = true, nil
	}
	return err
}

// tracer adds chunks to a member's trace, and finds the last entry of its moment.
type tracer struct {
	*Member
	limit int

	begun, reached, passed bool
	last                   event.Seq
}

func (r *tracer) take(k history.Chunk) (more bool, _ error) {
	switch gap := r.begun && k.After > r.last; {
	case r.begun && k.Last < r.last:
		return true, nil
	case gap && k.After > r.Moment.Base.Last:
		return false, nil
	case !r.begun && k.After == 0:
		r.begins = 0
	case gap || !r.begun:
		r.begins = k.Time
	}
	r.begun, r.last = true, k.Last
	if r.passed = r.passed || k.Time > r.Moment.Time && k.Last > r.trace.Last; !r.passed {
		r.trace.Last = max(r.trace.Last, k.Last)
	}
	r.reached = r.reached || r.passed || k.Time >= r.Moment.Time
	if r.Unproven = r.Unproven || k.Unnoted || r.trace.Len() > r.limit; r.trace.Len() <= r.limit {
		r.trace.Add(&k)
	}
	return true, nil
}
