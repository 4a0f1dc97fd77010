// SPDX-License-Identifier: Apache-2.0

// Package condition declares the kinds of condition, and derives a VM's status from its conditions. It is pure, like package
// judge, whose rules raise the conditions.
//
//	rules ─► findings ─► List ─► conditions ─► Memory.Apply ─► Sum ─► status, answers, detail
//	                                           (since, mutes)    └──► exit status, metrics, messages
//
// Each kind is declared once, as a Meaning in one of the files kinds_*.go. A rule looks at evidence, never at another
// condition, and adds only the particulars. So a further condition can only make the status worse, unless its declaration
// says that it supersedes others, and a mute changes nothing but its own condition.
//
// # Why does a mute not make a VM protected?
//
// The status says what is proven, and a mute says who needs to hear of it. The exception is a doubt, where the operator
// knows what the tests can't see.
package condition

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"tandem/client"
)

// Finding is how a rule raises a condition: it has the kind and the particulars. The kind's Meaning adds the rest.
type Finding struct {
	Kind     client.ConditionKind
	Subject  string
	Summary  string
	Evidence string

	Host, Component, Cause string // as in client.Condition

	Variant Variant           // selects one of the kind's Variants; empty for its usual remedy
	Values  map[string]string // fills the remedy's placeholders other than {vm}, {subject} and {host}, by their names

	// PlannerRemedy says how to lift the constraint that keeps the planner from placing a copy. It replaces the kind's remedy.
	PlannerRemedy string
	// Passing says that the cluster is already doing what is needed. Such a finding has no remedy, and neither has a Transient kind.
	Passing bool
}

// remedy returns the remedy of a finding about a VM, with the names filled in.
func (f Finding) remedy(vm string) string {
	m := Of(f.Kind)
	if f.Passing || m.Is(Transient) {
		return f.PlannerRemedy
	}
	names := []string{"{vm}", vm, "{subject}", f.Subject, "{host}", f.Host}
	for name, value := range f.Values {
		names = append(names, "{"+name+"}", value)
	}
	return cmp.Or(f.PlannerRemedy, strings.NewReplacer(names...).Replace(cmp.Or(m.Variants[f.Variant], m.Remedy)))
}

// longestSummary fits a line of a terminal. A rule may quote names of any length.
const longestSummary = 100

// New makes the condition of a finding about a VM, or about the cluster if vm is empty.
func New(vm string, f Finding) client.Condition {
	c := client.Condition{
		ID:        client.ConditionID(f.Kind, vm, f.Subject),
		Kind:      f.Kind,
		VM:        vm,
		Subject:   f.Subject,
		Severity:  Of(f.Kind).Severity,
		Summary:   f.Summary,
		Evidence:  f.Evidence,
		Remedy:    f.remedy(vm),
		Host:      f.Host,
		Component: f.Component,
		Cause:     f.Cause,
	}
	m := Of(f.Kind)
	if c.Obvious, c.Acceptable = m.Is(Obvious) && m.Severity == info, m.Is(Acceptable); m.Severity != info {
		c.Topic = cmp.Or(m.Topic, client.TopicHealth)
	}
	if len([]rune(c.Summary)) > longestSummary {
		c.Evidence = c.Text()
		c.Summary = fmt.Sprintf("%.*s…", longestSummary-1, c.Summary)
	}
	return c
}

// Standing returns the findings about one VM that no other finding supersedes.
func Standing(findings []Finding) []Finding {
	return slices.DeleteFunc(slices.Clone(findings), func(f Finding) bool {
		return slices.ContainsFunc(findings, func(other Finding) bool {
			traits := Of(other.Kind).Supersedes
			return traits != 0 && Of(f.Kind).Traits&traits == traits
		})
	})
}

// List makes the conditions of some findings, the worst first. Findings with the same ID become one condition.
func List(vm string, findings []Finding) client.Conditions {
	list := client.Conditions{}
	for _, f := range findings {
		c := New(vm, f)
		if !slices.ContainsFunc(list, func(other client.Condition) bool { return other.ID == c.ID }) {
			list = append(list, c)
		}
	}
	slices.SortStableFunc(list, func(a, b client.Condition) int {
		return cmp.Or(cmp.Compare(b.Severity, a.Severity), cmp.Compare(ranks[a.Kind], ranks[b.Kind]))
	})
	return list
}

// Group orders conditions for display, so that each effect follows its cause. It leaves none out.
func Group(list client.Conditions) (grouped client.Conditions) {
	hasCause := func(c client.Condition) bool {
		return c.Cause != "" && slices.ContainsFunc(list, func(cause client.Condition) bool {
			return cause.Component == c.Cause && cause.Cause == ""
		})
	}
	placed := map[string]bool{}
	for _, c := range list {
		if hasCause(c) {
			continue
		}
		grouped = append(grouped, c)
		if c.Cause == "" && !placed[c.Component] {
			placed[c.Component] = true
			grouped = append(grouped, list.Where(func(effect client.Condition) bool { return hasCause(effect) && effect.Cause == c.Component })...)
		}
	}
	return grouped
}
