// SPDX-License-Identifier: Apache-2.0

// Package overview sums up a cluster in one sentence and a list, the worst first. tandem status prints both, and the dashboard opens with the sentence.
package overview

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/judge"
)

// Level is how bad something is. Its values are the exit statuses that monitoring plugins use.
type Level client.Severity

// The levels that no condition has to cause.
const (
	OK      = Level(client.SeverityInfo)
	Unknown = Level(client.SeverityUnknown)
)

func (l Level) String() string { return [...]string{"OK", "WARNING", "CRITICAL", "UNKNOWN"}[l] }

// MarshalText implements encoding.TextMarshaler.
func (l Level) MarshalText() ([]byte, error) { return []byte(strings.ToLower(l.String())), nil }

// Overview is the state of the whole cluster.
type Overview struct {
	Level   Level          `json:"level"`
	Summary string         `json:"summary"`
	Advice  *client.Advice `json:"advice,omitempty"`
	Items   []Row          `json:"items"` // the worst first
}

// Row is a VM or a component. Its level is that of its conditions.
type Row struct {
	Level      Level             `json:"level"`
	Kind       string            `json:"kind"`
	Name       string            `json:"name"`
	State      string            `json:"state"`
	Detail     string            `json:"detail,omitempty"`
	Conditions client.Conditions `json:"conditions,omitempty"`

	Place string `json:"-"` // shown instead of Detail, which the conditions repeat
}

// summary is the row's part of the first line. The state does not tell of writes that are missing.
func (r Row) summary() string {
	text := client.Subject(r.Kind, r.Name) + " is " + r.State
	if r.Conditions.Unmuted().Has(condition.DiskSetAside) {
		text += " (a disk with other writes was set aside)"
	}
	return text
}

// Of judges a cluster by what one of its daemons says of itself and of the VMs.
func Of(info client.Info, vms []client.VMInfo) Overview {
	o := Overview{Advice: info.Advice, Items: []Row{}}
	for _, v := range vms {
		o.Items = append(o.Items, vmRow(v))
	}
	down := o.markDown(vms)
	o.Items = append(o.Items, clusterRows(info)...)
	slices.SortStableFunc(o.Items, func(a, b Row) int { return cmp.Compare(b.Level, a.Level) })
	var wrong []string
	muted := 0
	for _, row := range o.Items {
		o.Level = max(o.Level, row.Level)
		muted += len(row.Conditions) - len(row.Conditions.Unmuted())
		if row.Level != OK && (!down || row.Kind == "VM") { // the causes follow below
			wrong = append(wrong, row.summary())
		}
	}
	if most := 3; len(wrong) > most {
		wrong = append(wrong[:most], fmt.Sprintf("and %d more", len(wrong)-most))
	}
	o.Summary = cmp.Or(strings.Join(wrong, ", "), "nothing needs attention")
	if muted > 0 {
		o.Summary += fmt.Sprintf(" (%d muted)", muted)
	}
	return o
}

// markDown shows the VMs as down that a host without a quorum knows to be, and reports whether any VM is down.
func (o *Overview) markDown(shown []client.VMInfo) bool {
	for _, vm := range cmp.Or(o.Advice, &client.Advice{}).Down {
		switch at := slices.IndexFunc(shown, func(v client.VMInfo) bool { return v.Name == vm }); {
		case at < 0:
			o.Items = append(o.Items, Row{Level: Level(client.SeverityCritical), Kind: "VM", Name: vm, State: client.Down, Detail: "no copy runs on this host", Place: "no copy runs on this host"})
		case shown[at].Conditions.Has(condition.WaitsForEtcd), o.Items[at].Level == Level(client.SeverityCritical):
			o.Items[at].Level, o.Items[at].State = Level(client.SeverityCritical), client.Down
		}
	}
	return slices.ContainsFunc(o.Items, func(row Row) bool { return row.State == client.Down && row.Level != OK })
}

// clusterRows has a row for each component, and one for what is about none.
func clusterRows(info client.Info) (rows []Row) {
	left := clusterConditions(info)
	add := func(kind, name, state, detail string) {
		subject := client.Subject(kind, name)
		mine := left.Where(func(c client.Condition) bool { return c.Component == subject })
		left = left.Where(func(c client.Condition) bool { return c.Component != subject })
		if state == client.Up && mine.Level() != client.SeverityInfo {
			state = "at risk"
		}
		rows = append(rows, Row{Level: Level(mine.Level()), Kind: kind, Name: name, State: state, Detail: detail, Conditions: mine})
	}
	if left.Has(condition.NoQuorum) {
		add(client.KindEtcd, "", client.Down, info.Trouble)
	}
	for _, c := range info.Health {
		if c.Kind != client.KindEtcd {
			add(c.Kind, c.Name, c.State, c.Detail)
		}
	}
	if len(left) > 0 {
		row := Row{Level: Level(left.Level()), Kind: "cluster", State: client.Up, Conditions: left}
		switch {
		case left.Has(condition.Removed):
			row.Kind, row.Name, row.State = client.KindHost, info.Name, "no longer in the cluster"
		case left.Has(condition.SplitBrain):
			row.State = "split in two"
		case row.Level != OK:
			row.State = "at risk"
		}
		rows = append(rows, row)
	}
	return rows
}

func vmRow(v client.VMInfo) Row {
	list := v.Conditions
	row := Row{Level: Level(list.Level()), Kind: "VM", Name: v.Name, State: stateOf(v, list), Detail: v.Detail}
	row.Conditions = list.Where(func(c client.Condition) bool { return c.Kind != condition.Off && c.Kind != condition.FTOff }) // the state says those
	if v.Power && !v.Off() && v.Primary != nil {
		row.Place = placesOf(v)
	}
	switch {
	case row.Level == OK:
		row.Detail = row.Place
	case row.Detail == "":
		row.Detail = list.Unmuted()[0].Text()
	}
	return row
}

// stateOf completes "The VM is".
func stateOf(v client.VMInfo, list client.Conditions) string {
	guest, failover := v.GuestAnswers, v.FailoverWorks
	switch {
	case v.Template:
		return "a template"
	case !v.Power || v.Off() && !list.Has(condition.NotRunning):
		return "off"
	case guest.Verdict == client.No:
		return client.Down
	case v.FT && !v.Protected:
		return v.Status
	case guest.Verdict == client.NotKnown && !guest.Accepted:
		return "not known to answer"
	case failover.Verdict == client.NotKnown && !failover.Accepted:
		return "not known to survive a failover"
	case list.Level() != client.SeverityInfo:
		return "at risk"
	case !v.FT:
		return "running without FT"
	}
	return v.Status
}

// placesOf says where a VM runs.
func placesOf(v client.VMInfo) string {
	text := "on " + cmp.Or(v.Primary, &client.CopyInfo{}).Node
	for _, b := range v.Backups() {
		if b.State != cluster.Lost.String() && b.State != cluster.Dead.String() {
			text += ", backup on " + b.Node
		}
	}
	return strings.TrimSpace(v.Address + " " + text)
}

// clusterConditions returns the cluster's conditions. If the command has discarded them as outdated, it derives them from the components.
func clusterConditions(info client.Info) client.Conditions {
	if info.Conditions != nil {
		return info.Conditions
	}
	found := judge.ComponentRule(info.Health)
	if info.Trouble != "" {
		found = append(found, condition.Finding{Kind: condition.NoQuorum, Summary: "etcd is down", Evidence: info.Trouble, Component: client.KindEtcd})
	}
	return condition.List("", found)
}
