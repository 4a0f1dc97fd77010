// SPDX-License-Identifier: Apache-2.0

// Package condition says what findings mean. It is pure, like package judge, whose rules make the conditions.
//
//	rules ─► conditions ─► Memory.Apply ─► Sum ─► status, answers, detail
//	                       (since, mutes)    └──► exit status, metrics, messages
//
// A rule looks at evidence, and never at another condition. All that follows from a condition is in one row of one table
// (kinds.go). So a further condition can only make things worse, unless its row says that it supersedes others, and a mute
// changes nothing but its own condition.
package condition

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"tandem/client"
)

// Finding is what a rule has to say. The table adds the rest.
type Finding struct {
	Kind     client.ConditionKind
	Subject  string
	Summary  string
	Evidence string
	Remedy   string // if that of the kind is not exact enough

	Host, Component, Cause string // as in client.Condition
}

// longestSummary fits a line of a terminal. A rule may quote names of any length.
const longestSummary = 100

// New makes the condition of a finding about a VM, or about the cluster if vm is empty.
func New(vm string, f Finding) client.Condition {
	m := Of(f.Kind)
	names := strings.NewReplacer("{vm}", vm, "{subject}", f.Subject, "{host}", f.Host)
	c := client.Condition{
		ID:        client.ConditionID(f.Kind, vm, f.Subject),
		Kind:      f.Kind,
		VM:        vm,
		Subject:   f.Subject,
		Severity:  m.Severity,
		Summary:   f.Summary,
		Evidence:  f.Evidence,
		Remedy:    cmp.Or(f.Remedy, names.Replace(m.Remedy)),
		Host:      f.Host,
		Component: f.Component,
		Cause:     f.Cause,
	}
	if len([]rune(c.Summary)) > longestSummary {
		c.Evidence = c.Text()
		c.Summary = fmt.Sprintf("%.*s…", longestSummary-1, c.Summary)
	}
	return c
}

// Standing returns the findings about one VM that no other one supersedes.
func Standing(findings []Finding) []Finding {
	return slices.DeleteFunc(slices.Clone(findings), func(f Finding) bool {
		return slices.ContainsFunc(findings, func(other Finding) bool {
			traits := Of(other.Kind).Supersedes
			return traits != 0 && Of(f.Kind).Traits&traits == traits
		})
	})
}

// List makes the conditions of some findings, the worst first. Findings that have one ID become one condition.
func List(vm string, findings []Finding) client.Conditions {
	list := client.Conditions{}
	for _, f := range findings {
		c := New(vm, f)
		if !slices.ContainsFunc(list, func(other client.Condition) bool { return other.ID == c.ID }) {
			list = append(list, c)
		}
	}
	slices.SortStableFunc(list, func(a, b client.Condition) int {
		return cmp.Or(cmp.Compare(b.Severity, a.Severity), cmp.Compare(rank(a.Kind), rank(b.Kind)))
	})
	return list
}

// Group orders conditions for display, so that each follows the one that explains it. It leaves none out.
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
