// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/overview"
)

func statusCommand() *cobra.Command {
	var all bool
	c := asking("status", "Show the state of the whole cluster, the worst first", 0, 0, "no arguments",
		func(ctx context.Context, c *cobra.Command, a *asks, _ []string) error {
			o, hosts := askOverview(ctx, a.client())
			if err := a.print(c.OutOrStdout(), o, func(w io.Writer) { describeOverview(w, o, all); printSandboxGaps(w, hosts) }); err != nil || o.Level == overview.OK {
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
var withoutQuorum = []client.ConditionKind{condition.Removed, condition.SplitBrain, condition.Fenced, condition.FenceUnconfirmed, condition.DriveFull}

func askOverview(ctx context.Context, daemon *client.Client) (overview.Overview, []client.NodeInfo) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	info, err := daemon.Info(ctx)
	for end := time.Now().Add(startWait); err == nil && info.Conditions.Has(condition.DaemonStarting) && time.Now().Before(end); {
		time.Sleep(pollEvery)
		info, err = daemon.Info(ctx)
	}
	if info.Conditions.Has(condition.DaemonStarting) {
		err = errors.New("this host's daemon has just started, and has not reached etcd yet: ask again in a few seconds")
	}
	if err == nil && info.Name == "" {
		err = errors.New("this host is not in a cluster: run tandem cluster init or tandem cluster join; after init, tandem cluster recover brings the VMs of a lost cluster back")
	}
	if err != nil {
		return overview.Overview{Level: overview.Unknown, Summary: err.Error(), Items: []overview.Row{}}, nil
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
	return overview.Of(info, vms), hosts
}

// screenRows is how many rows are shown before those that are well are only counted.
const screenRows = 20

func describeOverview(w io.Writer, o overview.Overview, all bool) {
	fmt.Fprintf(w, "%s: %s\n", o.Level, o.Summary)
	if o.Advice != nil && o.Level != overview.OK {
		fmt.Fprintln(w, o.Advice)
	}
	var shown []overview.Row
	nameWidth, stateWidth := 0, 0
	for at, row := range o.Items {
		if all || at < screenRows || len(row.Conditions) > 0 {
			shown = append(shown, row)
			nameWidth, stateWidth = max(nameWidth, len(client.Subject(row.Kind, row.Name))), max(stateWidth, len(row.State))
		}
	}
	for _, row := range shown { // the lines of the conditions would break the columns of a tabwriter
		line := fmt.Sprintf("%-8s  %-*s  %-*s  %s", row.Level, nameWidth, client.Subject(row.Kind, row.Name), stateWidth, row.State, row.Place)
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
func firstToActOn(rows []overview.Row) client.ConditionKind {
	for _, row := range rows {
		for _, c := range condition.Group(row.Conditions) {
			if c.Severity != client.SeverityInfo && c.Muted == nil {
				return c.Kind
			}
		}
	}
	return ""
}
