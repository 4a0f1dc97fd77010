// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/cluster/availability"
)

func reportCommand() *cobra.Command {
	var q client.ReportRequest
	a := &asks{}
	c := &cobra.Command{Use: "report [VM]", Short: "Show how long the VMs were served, down and protected, and each outage", Args: args(0, 1, "one VM at most"),
		Long: "Reads the cluster's record of outages, which keeps five years. Each second of a VM is served, down,\n" +
			"off on purpose, or unobserved. The shares are of the time in which the VM should have run, and\n" +
			"unobserved time counts against them. The report also lists the failures that the VM has run\n" +
			"through, with the length of each pause. Months and days are those of this machine's time zone.",
		RunE: func(c *cobra.Command, list []string) error {
			switch {
			case a.format != "csv" && a.check() != nil:
				return usageError{fmt.Errorf("--format %s: choose text, csv, json or yaml", a.format)}
			case c.Flags().Changed("days") && (q.Days < 1 || q.Month != ""):
				return usageError{errors.New("--days needs a number from 1 to 366, and can't be used with --month")}
			case len(list) == 1:
				q.VM = list[0]
			}
			r, err := a.client().Report(c.Context(), q)
			switch {
			case err != nil:
				return a.explain(c.Context(), err)
			case a.format == "csv":
				return availability.WriteCSV(c.OutOrStdout(), r)
			}
			return a.print(c.OutOrStdout(), r, func(w io.Writer) { _, _ = io.WriteString(w, availability.Text(r, math.MaxInt)) })
		}}
	a.addRun(c)
	c.Flags().StringVar(&a.format, "format", "text", "output format: text, csv, json or yaml")
	_ = c.RegisterFlagCompletionFunc("format", cobra.FixedCompletions([]string{"text", "csv", "json", "yaml"}, cobra.ShellCompDirectiveNoFileComp))
	c.Flags().StringVar(&q.Month, "month", "", "the month, such as 2027-01, or last; default: the current one")
	c.Flags().IntVar(&q.Days, "days", 0, "instead of a month: this many days, including today")
	return c
}
