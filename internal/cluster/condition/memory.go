// SPDX-License-Identifier: Apache-2.0

package condition

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"tandem/client"
)

const (
	// MaxMutes and maxTimed keep the record below etcd's limit for a value.
	MaxMutes = 256
	maxTimed = 4096
	// endTime is how long a condition must be absent before its mute ends. The tests need time to find the condition again after a move or a restart.
	endTime = time.Minute
)

// Memory is what the cluster stores about conditions, so that it outlives daemons and moves. Its list and map are never modified.
type Memory struct {
	Since map[string]time.Time `json:"since,omitempty"` // when each current condition began, by its ID
	Mutes []Mute               `json:"mutes,omitempty"`
	Held  map[string][]Held    `json:"held,omitempty"` // by VM
}

// Held is a warning of a VM that lasts until its cause is shown to have ended. Package judge has the rules.
type Held struct {
	Made      time.Time            `json:"made"` // VM.Made
	Kind      client.ConditionKind `json:"kind"`
	Subject   string               `json:"subject,omitempty"`
	Host      string               `json:"host,omitempty"`
	Component string               `json:"component,omitempty"`
	Summary   string               `json:"summary"`
	Boot      Boot                 `json:"boot"` // in which it was found
}

// Boot identifies one boot of a guest, on whichever host that runs.
type Boot struct {
	Start    uint64 `json:"start"` // the epoch of the VM's start
	PowerOns uint64 `json:"power_ons"`
}

// Is reports whether two warnings are the same condition of the same VM.
func (h Held) Is(other Held) bool {
	return h.Made.Equal(other.Made) && h.Kind == other.Kind && h.Subject == other.Subject
}

// Holds reports whether a VM has a stored warning of a kind.
func (m Memory) Holds(vm string, kind client.ConditionKind) bool {
	return slices.ContainsFunc(m.Held[vm], func(h Held) bool { return h.Kind == kind })
}

// Holding replaces the warnings that are held, and reports whether that changes them.
func (m Memory) Holding(held map[string][]Held) (next Memory, changed bool) {
	same := func(a, b Held) bool { return a.Is(b) && a.Boot == b.Boot }
	changed = !maps.EqualFunc(m.Held, held, func(a, b []Held) bool { return slices.EqualFunc(a, b, same) })
	m.Held = held
	return m, changed
}

// Mute is a client.Mute with the state that decides when it ends.
type Mute struct {
	client.Mute
	VM     string    `json:"vm,omitempty"`
	Absent time.Time `json:"absent,omitzero"` // since when the tests have not found the condition
}

func (m Mute) expired(now time.Time) bool { return !m.Until.IsZero() && !now.Before(m.Until) }

// Apply sets the start time and the mute of each condition in a list.
func (m Memory) Apply(list client.Conditions, now time.Time) {
	for at := range list {
		c := &list[at]
		c.Since = m.Since[c.ID]
		c.Muted = cmp.Or(m.muteOf(*c, now), c.Muted)
	}
}

// OfVM reports whether the mute is for a whole VM.
func (m Mute) OfVM() bool { return m.VM != "" && m.Condition == m.VM }

// Covers reports whether the mute names a condition, its kind and VM, its kind, or its VM.
func (m Mute) Covers(c client.Condition) bool {
	if m.OfVM() {
		return c.VM == m.VM
	}
	return m.Condition == c.ID || m.Condition == string(c.Kind) || m.Condition == client.ConditionID(c.Kind, c.VM, "")
}

// muteOf returns the mute that covers a condition, or nil. Any other mute is preferred to a mute of the whole VM, which accepts no doubt.
func (m Memory) muteOf(c client.Condition, now time.Time) (found *client.Mute) {
	for _, mute := range m.Mutes {
		applies := mute.Covers(c) && !mute.expired(now)
		if applies && (found == nil || !mute.OfVM()) {
			found = &mute.Mute
		}
	}
	return found
}

// Silences reports whether a condition is muted, or would be if it arose.
func (m Memory) Silences(kind client.ConditionKind, vm, subject string, now time.Time) bool {
	return m.muteOf(client.Condition{ID: client.ConditionID(kind, vm, subject), Kind: kind, VM: vm}, now) != nil
}

// SilencesVM reports whether a whole VM is muted.
func (m Memory) SilencesVM(vm string, now time.Time) bool {
	mute, _ := m.Find(vm)
	return mute.OfVM() && !mute.expired(now)
}

// Find returns the mute that has exactly this ID.
func (m Memory) Find(id string) (Mute, bool) {
	for _, mute := range m.Mutes {
		if mute.Condition == id {
			return mute, true
		}
	}
	return Mute{}, false
}

// With adds a mute, which replaces an earlier mute of the same condition.
func (m Memory) With(mute Mute) Memory {
	m = m.Without(mute.Condition)
	m.Mutes = append(m.Mutes, mute)
	return m
}

// Without removes the mute of a condition.
func (m Memory) Without(id string) Memory {
	m.Mutes = slices.DeleteFunc(slices.Clone(m.Mutes), func(mute Mute) bool { return mute.Condition == id })
	return m
}

// WithoutHost removes the mutes whose subjects name a host. others are the remaining hosts, whose names may contain that one.
func (m Memory) WithoutHost(host string, others []string) Memory {
	m.Mutes = slices.DeleteFunc(slices.Clone(m.Mutes), func(mute Mute) bool {
		return mute.names(host) && !slices.ContainsFunc(others, func(o string) bool { return strings.Contains(o, host) && mute.names(o) })
	})
	return m
}

// separators are what stands between the words of a subject in an ID.
var separators = strings.NewReplacer("@", "-", ":", "-", "/", "-")

// names reports whether the subject of the mute's ID has a host's name as a word.
func (m Mute) names(host string) bool {
	_, subject, _ := strings.Cut(m.Condition, ":")
	if m.VM != "" {
		_, subject, _ = strings.Cut(subject, ":")
	}
	return strings.Contains("-"+separators.Replace(subject)+"-", "-"+host+"-")
}

// Follow notes when the current conditions have begun, and drops the mutes that have ended. It reports whether anything has changed.
func (m Memory) Follow(cluster client.Conditions, vms []client.VMInfo, now time.Time) (next Memory, changed bool) {
	now = now.UTC()
	byVM := map[string]client.Conditions{"": cluster}
	all := slices.Clone(cluster)
	for _, i := range vms {
		byVM[i.Name] = i.Conditions
		all = append(all, i.Conditions...)
	}

	next.Since, next.Held = map[string]time.Time{}, m.Held
	for _, c := range all[:min(len(all), maxTimed)] {
		since, noted := m.Since[c.ID]
		if !noted {
			since = now
		}
		next.Since[c.ID] = since
	}
	for _, mute := range m.Mutes {
		list, exists := byVM[mute.VM]
		mute, lasts := mute.follow(slices.Concat(list, all.Where(mute.Covers)), now)
		if exists && lasts {
			next.Mutes = append(next.Mutes, mute)
		}
	}
	return next, !maps.Equal(next.Since, m.Since) || !slices.Equal(next.Mutes, m.Mutes)
}

// follow updates a mute from the conditions of its VM, and reports whether the mute lasts. While the VM is off or still being
// tested, the absence of the muted condition does not count.
func (m Mute) follow(list client.Conditions, now time.Time) (_ Mute, lasts bool) {
	if !m.Until.IsZero() {
		return m, !m.expired(now)
	}
	mayLast := func(c client.Condition) bool {
		return m.Covers(c) || IsTransient(c) || Of(c.Kind).Status == StatusNotRunning
	}
	switch {
	case slices.ContainsFunc(list, mayLast):
		m.Absent = time.Time{}
	case m.Absent.IsZero():
		m.Absent = now
	case now.Sub(m.Absent) >= endTime:
		return m, false
	}
	return m, true
}
