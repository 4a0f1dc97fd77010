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
)

// level is how bad something is. Its values are the exit statuses that monitoring plugins use.
type level int

const (
	levelOK level = iota
	levelWarning
	levelCritical
	levelUnknown
)

func (l level) String() string { return [...]string{"OK", "WARNING", "CRITICAL", "UNKNOWN"}[l] }

func (l level) MarshalText() ([]byte, error) { return []byte(strings.ToLower(l.String())), nil }

// overview is the state of the whole cluster.
type overview struct {
	Level   level         `json:"level"`
	Summary string        `json:"summary"`
	Items   []overviewRow `json:"items"` // the worst first
}

type overviewRow struct {
	Level  level  `json:"level"`
	Kind   string `json:"kind"`
	Name   string `json:"name"`
	State  string `json:"state"`
	Detail string `json:"detail,omitempty"`
}

func statusCommand() *cobra.Command {
	var all bool
	c := asking("status", "Show the state of the whole cluster, the worst first", 0, 0, "no arguments",
		func(ctx context.Context, c *cobra.Command, a *asks, _ []string) error {
			o := askOverview(ctx, a.client())
			if err := a.print(c.OutOrStdout(), o, func(w io.Writer) { o.describe(w, all) }); err != nil || o.Level == levelOK {
				return err
			}
			return exitError(o.Level)
		})
	c.Long = c.Short + ".\n\nThe exit status is that of a monitoring plugin: 0 if all is well, 1 for a warning, 2 if a VM is down or\netcd has no quorum, and 3 if the daemon can't be asked."
	c.Example = "  tandem status\n  tandem status --format json"
	c.Flags().BoolVar(&all, "all", false, "list everything that is well too, even if it does not fit on one screen")
	return c
}

func askOverview(ctx context.Context, daemon *client.Client) overview {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	info, err := daemon.Info(ctx)
	if err == nil && info.Name == "" {
		err = errors.New("this host is not in a cluster: run tandem cluster init or tandem cluster join")
	}
	if err != nil {
		return overview{Level: levelUnknown, Summary: err.Error(), Items: []overviewRow{}}
	}
	vms, err := daemon.VMs(ctx)
	if err != nil {
		info.Trouble = client.Joined(err.Error(), "only copies on this host are shown")
		vms, _ = daemon.Here(ctx) // the result is critical in any case
	}
	return overviewOf(info, vms)
}

func overviewOf(info client.Info, vms []client.VMInfo) overview {
	o := overview{Items: []overviewRow{}}
	if info.Trouble != "" {
		o.Items = append(o.Items, overviewRow{levelCritical, client.KindEtcd, "", client.Down, info.Trouble})
	}
	for _, v := range vms {
		o.Items = append(o.Items, vmRow(v))
	}
	for _, c := range info.Health {
		row := overviewRow{levelOK, c.Kind, c.Name, c.State, c.Detail}
		if c.State != client.Up {
			row.Level = levelWarning
		}
		if c.Kind != client.KindEtcd {
			o.Items = append(o.Items, row)
		}
	}
	slices.SortStableFunc(o.Items, func(a, b overviewRow) int { return int(b.Level - a.Level) })
	var wrong []string
	for _, row := range o.Items {
		if o.Level = max(o.Level, row.Level); row.Level != levelOK {
			wrong = append(wrong, client.Subject(row.Kind, row.Name)+" is "+row.State)
		}
	}
	if most := 3; len(wrong) > most {
		wrong = append(wrong[:most], fmt.Sprintf("and %d more", len(wrong)-most))
	}
	o.Summary = cmp.Or(strings.Join(wrong, ", "), "nothing needs attention")
	return o
}

func vmRow(v client.VMInfo) overviewRow {
	row := overviewRow{Level: levelWarning, Kind: "VM", Name: v.Name, State: statusOf(v)}
	guest, failover := v.GuestAnswers, v.FailoverWorks
	if !v.FT {
		row.State = "running without FT"
	}
	switch {
	case v.Template:
		row.Level, row.State = levelOK, "a template"
	case !v.Power || v.Off():
		row.Level, row.State = levelOK, "off"
	case guest.Verdict == client.No:
		row.Level, row.State, row.Detail = levelCritical, client.Down, cmp.Or(v.Detail, guest.Detail)
	case v.FT && (!v.Protected || v.BackupsReady < v.BackupsWanted):
		row.Detail = v.Detail
	case guest.Verdict == client.NotKnown && !guest.Accepted:
		row.State, row.Detail = "not known to answer", guest.Detail
	case failover.Verdict == client.NotKnown && !failover.Accepted:
		row.State, row.Detail = "not known to survive a failover", failover.Detail
	default:
		row.Level, row.Detail = levelOK, placesOf(v)
	}
	var more []string
	if r := v.Verification; r != nil && r.Completed != nil && r.Completed.Unresolved > 0 {
		more = append(more, "its disks are damaged")
	}
	if problem := client.Joined(append(more, archiveProblem(v.Archive))...); problem != "" {
		if row.Detail = client.Joined(row.Detail, problem); row.Level == levelOK {
			row.Level, row.State, row.Detail = levelWarning, "at risk", client.Joined(problem, "see tandem info "+v.Name)
		}
	}
	return row
}

// placesOf says where a VM runs.
func placesOf(v client.VMInfo) string {
	text := "on " + cmp.Or(v.Primary, &client.CopyInfo{}).Node
	for _, b := range v.Backups() {
		text += ", backup on " + b.Node
	}
	return strings.TrimSpace(v.Address + " " + text)
}

// screenRows is how many rows are shown before those that are well are only counted.
const screenRows = 20

func (o overview) describe(w io.Writer, all bool) {
	fmt.Fprintf(w, "%s: %s\n", o.Level, o.Summary)
	for at, row := range o.Items {
		if at >= screenRows && row.Level == levelOK && !all {
			fmt.Fprintf(w, "%d more are OK; --all lists them.\n", len(o.Items)-at)
			return
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", row.Level, client.Subject(row.Kind, row.Name), row.State, row.Detail)
	}
}
