// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"tandem/client"
)

// describeHealth prints one line for each thing that a VM depends on, and its single points of failure.
func describeHealth(w io.Writer, v client.VMInfo) {
	for _, c := range v.Health {
		title := c.Title()
		if c.Kind == client.KindDisk {
			title = strings.TrimSuffix(title, " of "+v.Name)
		}
		fmt.Fprintf(w, "health\t%s: %s\n", title, componentState(c))
	}
	for _, c := range v.DiskCopies {
		fmt.Fprintf(w, "disk copy\t%s: %s\n", c.Host, copyState(c))
	}
	if a := v.Arrival; a != nil {
		fmt.Fprintf(w, "arriving\t%s\n", client.Joined(fmt.Sprintf("%v, and the rest is only in the archive %s", a, a.Archive), a.Trouble))
	}
	if v.Archive != nil {
		fmt.Fprintf(w, "history\t%s\n", archiveLine(v.Archive, v.Power && !v.Off(), time.Now()))
		if t := v.Archive.Traffic; t.Puts > 0 {
			fmt.Fprintf(w, "requests\t%s\n", trafficLine(t, time.Now()))
		}
	}
	if v.Verification != nil {
		fmt.Fprintf(w, "disk check\t%s\n", verificationLine(v.Verification))
	}
	for _, p := range v.SinglePoints {
		fmt.Fprintf(w, "depends on\tone machine: %s\n", p)
	}
}

// copyState describes one host's copy of a VM's replicated disks.
func copyState(c client.DiskCopy) string {
	parts := []string{c.State}
	if c.State == client.DiskSynchronizing && c.Total > 0 {
		parts[0] += fmt.Sprintf(" %s %d %%", progressBar(c), percentDone(c))
	}
	if c.State == client.DiskStale && !c.Written.IsZero() {
		parts = append(parts, "last written "+c.Written.Local().Format(time.DateTime))
	}
	if c.HostDown {
		parts = append(parts, "its host is down")
	}
	if c.Trouble != "" {
		parts = append(parts, c.Trouble)
	}
	return strings.Join(parts, ", ")
}

func percentDone(c client.DiskCopy) int { return int(min(c.Done, c.Total) * 100 / max(c.Total, 1)) }

func progressBar(c client.DiskCopy) string {
	const width = 20
	return fmt.Sprintf("[%-*s]", width, strings.Repeat("#", percentDone(c)*width/100))
}

// componentState is a component's state, and if it has failed, since when and why.
func componentState(c client.Component) string {
	text := c.State
	if c.Failed() && !c.Since.IsZero() {
		text += " since " + c.Since.Local().Format(time.DateTime)
	}
	if c.Detail != "" {
		text += " (" + c.Detail + ")"
	}
	return text
}

// healthSummary is the HEALTH column of tandem list: what has failed, and the machines that the
// VM cannot do without.
func healthSummary(v client.VMInfo) string {
	var failed, machines []string
	known := false
	for _, c := range v.DiskCopies {
		if c.State == client.DiskSynchronizing {
			failed = append(failed, fmt.Sprintf("resynchronizing %s %d %%", c.Host, percentDone(c)))
		}
	}
	if problem := archiveProblem(v.Archive); problem != "" {
		failed = append(failed, problem)
	}
	for _, c := range v.Health {
		known = known || c.State != client.Unknown
		oneCopy := c.Kind == client.KindDisk && c.State == client.Degraded && len(v.DiskCopies) > 0
		explained := slices.ContainsFunc(v.Health, func(cause client.Component) bool { return cause.Failed() && cause.Subject() == c.Cause })
		if c.Failed() && !oneCopy && !explained {
			failed = append(failed, c.Subject()+" "+c.State)
		}
	}
	for _, p := range v.SinglePoints {
		machines = append(machines, p.Machine)
	}
	if len(machines) > 0 {
		failed = append(failed, "depends on "+strings.Join(machines, " and "))
	}
	switch {
	case len(failed) > 0:
		return strings.Join(failed, ", ")
	case known:
		return "ok"
	}
	return "-"
}

// warnOfSinglePoints names the machines that a new or changed VM cannot do without. The command
// has done its work by then, so a daemon that does not answer is no error.
func warnOfSinglePoints(ctx context.Context, c *cobra.Command, a *asks, vm string) {
	if v, err := a.client().VM(ctx, vm); err == nil {
		printSinglePoints(c.ErrOrStderr(), v)
	}
}

func printSinglePoints(w io.Writer, v client.VMInfo) {
	for _, p := range v.SinglePoints {
		if p.Temporary {
			continue
		}
		fmt.Fprintf(w, "warning: %s depends on one machine: %s. Its service does not survive the loss of that machine.\n", v.Name, p)
	}
}

func nodesCommand() *cobra.Command {
	return asking("nodes", "List the hosts and witnesses of the cluster, its links, and the stores and switches that VMs use", 0, 0, "no arguments",
		func(ctx context.Context, c *cobra.Command, a *asks, _ []string) error {
			list, err := a.client().Nodes(ctx)
			info, _ := a.client().Info(ctx) // without it only the second table is missing
			if err != nil {
				if a.format == "text" { // what this host sees by itself shows why etcd is silent
					_ = a.print(c.OutOrStdout(), nil, func(w io.Writer) { printComponents(w, info.Health, "") })
				}
				return err
			}
			var servers []client.Component
			for _, c := range info.Health {
				if c.Kind == client.KindStore || c.Kind == client.KindSwitch || c.Kind == client.KindLink {
					servers = append(servers, c)
				}
			}
			return a.print(c.OutOrStdout(), list, func(w io.Writer) {
				printNodes(w, list)
				printComponents(w, servers, "\n")
				printSandboxGaps(w, list)
			})
		})
}

// printSandboxGaps names the hosts on which a guest that escapes from its machine meets less than the whole sandbox.
func printSandboxGaps(w io.Writer, hosts []client.NodeInfo) {
	for _, h := range hosts {
		if h.SandboxGap != "" {
			fmt.Fprintf(w, "The VMs on %s are not fully sandboxed: %s. Run tandem doctor there.\n", h.Name, h.SandboxGap)
		}
	}
}

func printNodes(w io.Writer, list []client.NodeInfo) {
	fmt.Fprintln(w, "NAME\tSTATE\tADDRESS\tDOMAIN\tCPUS\tMEMORY\tLEFT\tPRIMARIES\tBACKUPS\tETCD\tVERSION\tDISK FREE\t")
	for _, n := range list {
		state := n.State
		if n.Witness && n.Health != "" {
			state += ", " + n.Health
		}
		if n.Maintenance == client.MaintenanceEntering {
			state += ", evacuating"
		} else if n.Evacuation != "" {
			state += ", evacuated"
		}
		if n.Leaving() {
			state += ", rebooting"
		}
		free := "-"
		if n.DiskSize > 0 {
			free = size(int64(n.DiskFree)) + " of " + size(int64(n.DiskSize))
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%d\t%s\t%s\t%d\t%d\t%s\t%s\t%s\t\n", n.Name, state, n.Address, n.Domain, n.CPUs, size(n.Memory), size(n.Left), n.Primaries, n.Backups, cmp.Or(n.Etcd, "-"), cmp.Or(n.Program, "-"), free)
	}
}

// printComponents prints a table after a separator, or nothing for an empty list.
func printComponents(w io.Writer, list []client.Component, separator string) {
	if len(list) > 0 {
		fmt.Fprintln(w, separator+"KIND\tNAME\tMACHINE\tSTATE")
	}
	for _, c := range list {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", c.Kind, cmp.Or(c.Name, "-"), cmp.Or(c.Machine, "-"), componentState(c))
	}
}
