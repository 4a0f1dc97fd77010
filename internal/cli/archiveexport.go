// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"
)

func exportMomentCommand() *cobra.Command {
	var at readFlags
	var out string
	c := asking("export NAME --archive ADDRESS --out DIRECTORY", "Write a moment as raw disks and a snapshot, without a cluster", 1, 1, "the name of a VM",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			m, err := at.moment()
			switch {
			case err != nil:
				return err
			case out == "":
				return usageError{errors.New("--out is missing: name a directory to create")}
			case !at.isDirect():
				return usageError{errors.New("this command reads the archive itself: give its address with --archive, which tandem archive list shows")}
			}
			d, err := at.direct(c)
			if err != nil {
				return err
			}
			made, err := d.Export(ctx, list[0], m, out)
			if err != nil {
				return err
			}
			return a.print(c.OutOrStdout(), made, func(w io.Writer) {
				fmt.Fprintf(w, "%s has %s as it was at %s\n", out, list[0], exactTime(made.Time))
				copies := ""
				for i, path := range made.Disks {
					fmt.Fprintln(w, "raw disk:", path)
					copies += fmt.Sprintf(" --disk copy%d.raw", i)
				}
				if made.Snapshot != "" {
					fmt.Fprintf(w, "to continue it: tandem run --snapshot %s%s --network none\n", made.Snapshot, copies)
				}
			})
		})
	c.Long = "The disks are as after a power cut. The snapshot has the guest's memory too, with its keys and passwords.\n\n" + addressHelp
	c.Example = "  tandem archive export db --archive s3://bucket/plant --key-file offsite.key --at 14:02:07 --out db-before"
	at.add(c, "at", "moment to write; default: the latest")
	c.Flags().StringVar(&out, "out", "", "directory to create")
	return c
}
