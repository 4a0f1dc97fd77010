// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/condition"
)

// level is how bad something is. Its values are the exit statuses that monitoring plugins use.
type level client.Severity

const (
	levelOK      = level(client.SeverityInfo)
	levelUnknown = level(client.SeverityUnknown)
)

func (l level) String() string { return [...]string{"OK", "WARNING", "CRITICAL", "UNKNOWN"}[l] }

func (l level) MarshalText() ([]byte, error) { return []byte(strings.ToLower(l.String())), nil }

// overview is the state of the whole cluster.
type overview struct {
	Level   level          `json:"level"`
	Summary string         `json:"summary"`
	Advice  *client.Advice `json:"advice,omitempty"`
	Items   []overviewRow  `json:"items"` // the worst first

	hosts []client.NodeInfo
}

// overviewRow is a VM or a component. Its level is that of its conditions.
type overviewRow struct {
	Level      level             `json:"level"`
	Kind       string            `json:"kind"`
	Name       string            `json:"name"`
	State      string            `json:"state"`
	Detail     string            `json:"detail,omitempty"`
	Conditions client.Conditions `json:"conditions,omitempty"`

	place string // shown instead of Detail, which the conditions repeat
}

// summary is the row's part of the first line. The state does not tell of writes that are missing.
func (r overviewRow) summary() string {
	text := client.Subject(r.Kind, r.Name) + " is " + r.State
	if r.Conditions.Unmuted().Has(condition.DiskSetAside) {
		text += " (a disk with other writes was set aside)"
	}
	return text
}

func statusCommand() *cobra.Command {
	var all bool
	c := asking("status", "Show the state of the whole cluster, the worst first", 0, 0, "no arguments",
		func(ctx context.Context, c *cobra.Command, a *asks, _ []string) error {
			o := askOverview(ctx, a.client())
			if err := a.print(c.OutOrStdout(), o, func(w io.Writer) { o.describe(w, all); printSandboxGaps(w, o.hosts) }); err != nil || o.Level == levelOK {
				return err
			}
			return exitError(o.Level)
		})
	c.Long = c.Short + ".\n\nThe exit status is that of a monitoring plugin: 0 if all is well, 1 for a warning, 2 if a VM is down or\netcd has no quorum, and 3 if the daemon can't be asked. Each condition has a line with its ID,\nwhich tandem mute and tandem explain take."
	c.Example = "  tandem status\n  tandem status --format json"
	c.Flags().BoolVar(&all, "all", false, "list everything that is well too, even if it does not fit on one screen")
	return c
}

// startWait is how long tandem status waits for a daemon that has just started.
const startWait = 5 * time.Second

// withoutQuorum are the conditions that a daemon reports by itself, and that explain why it can't list the VMs.
var withoutQuorum = []client.ConditionKind{condition.Removed, condition.SplitBrain, condition.Fenced, condition.FenceUnconfirmed}

func askOverview(ctx context.Context, daemon *client.Client) overview {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	info, err := daemon.Info(ctx)
	for end := time.Now().Add(startWait); err == nil && info.Conditions.Has(condition.DaemonStarting) && time.Now().Before(end); {
		<-after()
		info, err = daemon.Info(ctx)
	}
	if info.Conditions.Has(condition.DaemonStarting) {
		err = errors.New("this host's daemon has just started, and has not reached etcd yet: ask again in a few seconds")
	}
	if err == nil && info.Name == "" {
		err = errors.New("this host is not in a cluster: run tandem cluster init or tandem cluster join; after init, tandem cluster recover brings the VMs of a lost cluster back")
	}
	if err != nil {
		return overview{Level: levelUnknown, Summary: err.Error(), Items: []overviewRow{}}
	}
	vms, err := daemon.VMs(ctx)
	var hosts []client.NodeInfo
	if err == nil {
		hosts, _ = daemon.Nodes(ctx) // the status is useful without them
	} else {
		if info.Trouble = client.Joined(err.Error(), "only copies on this host are shown"); !info.Conditions.Has(withoutQuorum...) {
			info.Conditions = nil
		}
		vms, _ = daemon.Here(ctx) // the result is critical in any case
	}
	o := overviewOf(info, vms)
	o.hosts = hosts
	return o
}

func overviewOf(info client.Info, vms []client.VMInfo) overview {
	o := overview{Advice: info.Advice, Items: []overviewRow{}}
	for _, v := range vms {
		o.Items = append(o.Items, vmRow(v))
	}
	down := o.markDown(vms)
	o.Items = append(o.Items, clusterRows(info)...)
	slices.SortStableFunc(o.Items, func(a, b overviewRow) int { return cmp.Compare(b.Level, a.Level) })
	var wrong []string
	muted := 0
	for _, row := range o.Items {
		o.Level = max(o.Level, row.Level)
		muted += len(row.Conditions) - len(row.Conditions.Unmuted())
		if row.Level != levelOK && (!down || row.Kind == "VM") { // the causes follow below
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
func (o *overview) markDown(shown []client.VMInfo) bool {
	for _, vm := range cmp.Or(o.Advice, &client.Advice{}).Down {
		switch at := slices.IndexFunc(shown, func(v client.VMInfo) bool { return v.Name == vm }); {
		case at < 0:
			o.Items = append(o.Items, overviewRow{Level: level(client.SeverityCritical), Kind: "VM", Name: vm, State: client.Down, Detail: "no copy runs on this host", place: "no copy runs on this host"})
		case shown[at].Conditions.Has(condition.WaitsForEtcd), o.Items[at].Level == level(client.SeverityCritical):
			o.Items[at].Level, o.Items[at].State = level(client.SeverityCritical), client.Down
		}
	}
	return slices.ContainsFunc(o.Items, func(row overviewRow) bool { return row.State == client.Down && row.Level != levelOK })
}

// clusterRows has a row for each component, and one for what is about none.
func clusterRows(info client.Info) (rows []overviewRow) {
	left := clusterConditions(info)
	add := func(kind, name, state, detail string) {
		subject := client.Subject(kind, name)
		mine := left.Where(func(c client.Condition) bool { return c.Component == subject })
		left = left.Where(func(c client.Condition) bool { return c.Component != subject })
		if state == client.Up && mine.Level() != client.SeverityInfo {
			state = "at risk"
		}
		rows = append(rows, overviewRow{Level: level(mine.Level()), Kind: kind, Name: name, State: state, Detail: detail, Conditions: mine})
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
		row := overviewRow{Level: level(left.Level()), Kind: "cluster", State: client.Up, Conditions: left}
		switch {
		case left.Has(condition.Removed):
			row.Kind, row.Name, row.State = client.KindHost, info.Name, "no longer in the cluster"
		case left.Has(condition.SplitBrain):
			row.State = "split in two"
		case row.Level != levelOK:
			row.State = "at risk"
		}
		rows = append(rows, row)
	}
	return rows
}

func vmRow(v client.VMInfo) overviewRow {
	list := v.Conditions
	row := overviewRow{Level: level(list.Level()), Kind: "VM", Name: v.Name, State: stateOf(v, list), Detail: v.Detail}
	row.Conditions = list.Where(func(c client.Condition) bool { return c.Kind != condition.Off && c.Kind != condition.FTOff }) // the state says those
	if v.Power && !v.Off() && v.Primary != nil {
		row.place = placesOf(v)
	}
	switch {
	case row.Level == levelOK:
		row.Detail = row.place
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

// screenRows is how many rows are shown before those that are well are only counted.
const screenRows = 20

func (o overview) describe(w io.Writer, all bool) {
	fmt.Fprintf(w, "%s: %s\n", o.Level, o.Summary)
	if o.Advice != nil && o.Level != levelOK {
		fmt.Fprintln(w, o.Advice)
	}
	var shown []overviewRow
	nameWidth, stateWidth := 0, 0
	for at, row := range o.Items {
		if all || at < screenRows || len(row.Conditions) > 0 {
			shown = append(shown, row)
			nameWidth, stateWidth = max(nameWidth, len(client.Subject(row.Kind, row.Name))), max(stateWidth, len(row.State))
		}
	}
	for _, row := range shown { // the lines of the conditions would break the columns of a tabwriter
		line := fmt.Sprintf("%-8s  %-*s  %-*s  %s", row.Level, nameWidth, client.Subject(row.Kind, row.Name), stateWidth, row.State, row.place)
		fmt.Fprintln(w, strings.TrimRight(line, " "))
		printConditions(w, row.Conditions, time.Now())
	}
	if more := len(o.Items) - len(shown); more > 0 {
		fmt.Fprintf(w, "%d more are OK; --all lists them.\n", more)
	}
	if kind := firstToActOn(shown); kind != "" {
		fmt.Fprintf(w, "Runbook: tandem explain %s\n", kind)
	}
}

// firstToActOn returns the kind of the first condition that needs attention, if there is one.
func firstToActOn(rows []overviewRow) client.ConditionKind {
	for _, row := range rows {
		for _, c := range condition.Group(row.Conditions) {
			if c.Severity != client.SeverityInfo && c.Muted == nil {
				return c.Kind
			}
		}
	}
	return ""
}
