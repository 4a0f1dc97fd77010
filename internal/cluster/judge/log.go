// SPDX-License-Identifier: Apache-2.0

package judge

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/cluster/registry"
)

const (
	// steadyTime is how long a partial failure must last before it is recorded. Hosts notice a
	// failure or a recovery a few seconds apart, and disagree meanwhile.
	steadyTime = 5 * time.Second
	// keptOutages is how many ended outages the log keeps, to recognize late reports of them.
	keptOutages = 100
	// ShortestGap is how long etcd must be unreadable to count as down. An election takes less.
	ShortestGap = 4 * time.Second
	// SettleTime is how long a host waits after a gap before it records anything. By then the
	// other hosts have published their own gaps, or their leases have expired.
	SettleTime = 8 * time.Second
)

// Recorder turns changes of health into entries of the components' log and the cluster's events. Every host has
// one, and the first to write the log wins. It touches neither etcd nor the clock.
type Recorder struct {
	Node     string
	unsteady map[string]time.Time // by subject: since when a partial failure has been seen that is not in the log yet

	// These are set by each call of Update.
	log *registry.ComponentLog
	now time.Time
}

// Update brings the log up to date with a view, and reports whether it has to be written.
func (r *Recorder) Update(log *registry.ComponentLog, view *View, now time.Time) bool {
	r.log, r.now = log, now.UTC()
	var failed []string
	for key, c := range view.subjects {
		if c.Failed() && !isMachine(c, r.Node) {
			failed = append(failed, key)
		}
	}
	slices.Sort(failed)
	for at := range log.Outages {
		if o := &log.Outages[at]; o.To.IsZero() {
			c, used := view.subjects[o.Subject]
			r.follow(o, c, used)
			failed = slices.DeleteFunc(failed, func(key string) bool { return key == o.Subject })
		}
	}
	unsteady := map[string]time.Time{}
	for _, key := range failed {
		since := cmp.Or(r.unsteady[key], r.now)
		if c := view.subjects[key]; c.State == client.Down || r.now.Sub(since) >= steadyTime {
			r.open(c)
		}
		unsteady[key] = since // it is kept for a log that can't be written
	}
	r.unsteady = unsteady
	trimOutages(log)
	return len(log.Unsent) > 0
}

// isMachine reports whether a component is a given host or witness. A machine never reports itself as down, even if its lease has just expired.
func isMachine(c client.Component, name string) bool {
	return (c.Kind == client.KindHost || c.Kind == client.KindWitness) && c.Name == name
}

// open starts an outage at the time of the first failed check.
func (r *Recorder) open(c client.Component) {
	o := registry.ComponentOutage{Subject: c.Subject(), Span: registry.Span{From: r.now}}
	if !c.Since.IsZero() && c.Since.Before(r.now) {
		o.From = c.Since
	}
	for _, earlier := range r.log.Outages {
		if earlier.Subject == o.Subject && !earlier.To.Before(o.From) {
			o.From = earlier.To.Add(time.Millisecond)
		}
	}
	r.emit(client.EventOutage, o.Subject, o.From, c.String())
	r.log.Outages = append(r.log.Outages, o)
}

// follow ends an open outage if its component works again, or is gone.
func (r *Recorder) follow(o *registry.ComponentOutage, c client.Component, used bool) {
	switch {
	case !used && listedWhileFailed(client.KindOf(o.Subject)):
		r.close(o, r.now, o.Subject+" is no longer tested")
	case !used:
		r.close(o, r.now, o.Subject+" is no longer in use")
	case c.State == client.Up:
		end := r.now
		if c.Since.After(o.From) && c.Since.Before(end) {
			end = c.Since
		}
		r.close(o, end, recoveredText(c.Title(), registry.Span{From: o.From, To: end}))
	}
}

func (r *Recorder) close(o *registry.ComponentOutage, end time.Time, text string) {
	o.To = later(end, o.From.Add(time.Millisecond))
	r.emit(client.EventRecovered, o.Subject, o.To, text)
}

func recoveredText(title string, s registry.Span) string {
	return fmt.Sprintf("%s is up again after %v", title, max(time.Second, s.To.Sub(s.From).Round(time.Second)))
}

func (r *Recorder) emit(kind, subject string, at time.Time, text string) {
	r.log.Unsent = append(r.log.Unsent, client.Event{Time: at, Node: r.Node, Kind: kind, Subject: subject, Text: text})
}

// CatchUp records what this host saw during a gap in which it could not read etcd.
//
// A host that is cut off sees everything else fail. So its observations count only for the part of
// the gap in which no other host could read etcd either.
func (r *Recorder) CatchUp(log *registry.ComponentLog, view *View, gap registry.Span, seen []Recovery) {
	r.log = log
	for host, report := range view.reports {
		if host == r.Node {
			continue
		}
		if report == nil || report.Gap.To.IsZero() || !report.Gap.Overlaps(gap) {
			return
		}
		gap.From = later(gap.From, report.Gap.From)
		if report.Gap.To.Before(gap.To) {
			gap.To = report.Gap.To
		}
	}
	if gap.To.Sub(gap.From) < ShortestGap {
		return
	}
	r.addLate(client.Component{Kind: client.KindEtcd, Detail: "no host could reach a quorum, so no VM could fail over"}, gap)
	components := view.subjects
	for _, recovery := range seen {
		key := recovery.Subject
		if name, ok := strings.CutPrefix(key, client.KindMember+" "); ok {
			key = client.Subject(client.KindHost, name)
			if _, isHost := components[key]; !isHost {
				key = client.Subject(client.KindWitness, name)
			}
		}
		if c, known := components[key]; known && recovery.Overlaps(registry.Span{From: gap.From, To: gap.To.Add(SettleTime)}) {
			c.Detail = recovery.Trouble
			r.addLate(c, recovery.Span)
		}
	}
}

// addLate records an outage that has ended, unless the log has it already.
func (r *Recorder) addLate(c client.Component, span registry.Span) {
	c.State = client.Down
	key := c.Subject()
	if slices.ContainsFunc(r.log.Outages, func(o registry.ComponentOutage) bool { return o.Subject == key && o.Overlaps(span) }) {
		return
	}
	r.log.Outages = append(r.log.Outages, registry.ComponentOutage{Subject: key, Span: span})
	r.emit(client.EventOutage, key, span.From, fmt.Sprintf("%s (seen from %s, recorded afterwards)", c, r.Node))
	r.emit(client.EventRecovered, key, span.To, recoveredText(c.Title(), span))
}

// trimOutages drops the oldest of the outages that have ended.
func trimOutages(log *registry.ComponentLog) {
	surplus := len(log.Outages) - keptOutages
	log.Outages = slices.DeleteFunc(log.Outages, func(o registry.ComponentOutage) bool {
		drop := surplus > 0 && !o.To.IsZero()
		if drop {
			surplus--
		}
		return drop
	})
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// Recovery is an outage that this host saw from its start to its end.
type Recovery struct {
	Subject string `json:"subject"` // of the check
	Trouble string `json:"trouble"`
	registry.Span
}
