// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/cli/doctor"
)

func doctorCommand() *cobra.Command {
	d := doctor.Doctor{}
	var o output
	c := &cobra.Command{
		Use:   "doctor",
		Short: "Check this host and explain how to fix any problems",
		Long: "Checks that this host has what tandem needs. A warning means that something is missing which only\n" +
			"some uses need, or that a check was impossible. A check is skipped if it was not wanted, or if there\n" +
			"is nothing to measure yet. If a check fails, the exit status is 1.",
		Example: "  tandem doctor\n  tandem doctor --offline --format json",
		Args:    args(0, 0, "no arguments"), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(c *cobra.Command, _ []string) error {
			if err := o.check(); err != nil {
				return err
			}
			d.Now = time.Now()
			list := d.Examine(c.Context())
			if err := o.print(c.OutOrStdout(), list, func(w io.Writer) { tellFindings(w, list) }); err != nil {
				return err
			}
			for _, f := range list {
				if f.Grade == doctor.GradeFailure {
					return exitError(1)
				}
			}
			return nil
		},
	}
	f := c.Flags()
	f.StringVar(&d.State, "state", stateFolder, "state directory of the daemon")
	f.StringVar(&d.Run, "run", runFolder, "runtime directory of the daemon")
	f.IntVar(&d.Port, "port", client.DefaultPort, "first of the daemon's three TCP ports")
	f.StringVar(&d.Bridge, "bridge", "", "bridge that VMs will use; default: the bridges of the cluster's VMs, or else all bridges")
	f.StringVar(&d.Mirror, "mirror", "", "Debian mirror; default: $TANDEM_MIRROR, or else the host's apt configuration")
	f.BoolVar(&d.Offline, "offline", false, "do not contact the Debian mirror")
	o.add(c)
	return c
}

func tellFindings(w io.Writer, list []doctor.Finding) {
	for _, f := range list {
		fmt.Fprintf(w, "%s\t%s\t%s\n", f.Grade, f.Check, f.Found)
		if f.Remedy != "" {
			fmt.Fprintf(w, "\t\t→ %s\n", f.Remedy)
		}
	}
}
