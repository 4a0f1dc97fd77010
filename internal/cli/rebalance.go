// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"tandem/client"
)

func clusterRebalance() *cobra.Command {
	var dry bool
	c := asking("rebalance", "Spread the primaries of protected VMs over the hosts", 0, 0, "no arguments", func(ctx context.Context, c *cobra.Command, a *asks, _ []string) error {
		shifts, err := a.client().Rebalancing(ctx)
		if err != nil {
			return err
		}
		done, verb := []client.Shift{}, "would move"
		var failed error
		for _, s := range shifts {
			if !dry {
				verb = "has moved"
				fmt.Fprintf(c.ErrOrStderr(), "moving %s to %s\n", s.VM, s.To)
				if _, err := moveCopy(ctx, c.ErrOrStderr(), a, s.VM, client.MoveRequest{Role: "primary", To: s.To}, false); ctx.Err() != nil {
					return err
				} else if err != nil {
					failed = errors.Join(failed, err)
					continue
				}
			}
			done = append(done, s)
		}
		return errors.Join(failed, a.print(c.OutOrStdout(), done, func(w io.Writer) {
			for _, s := range done {
				fmt.Fprintf(w, "%s %s from %s to %s.\n", s.VM, verb, s.From, s.To)
			}
			if len(done) == 0 && failed == nil {
				fmt.Fprintln(w, "No move of a protected VM would balance the hosts better.")
			}
		}))
	})
	c.Long = "Moves one VM after another, as tandem migrate does, until the hosts run about the same number of the primaries'\n" +
		"CPUs. Connections stay open. Unprotected VMs stay where they are. No VM moves to a cordoned host,\n" +
		"or against its labels, failure domains or anti-affinity groups."
	c.Flags().BoolVar(&dry, "dry-run", false, "move nothing; only show the moves")
	return c
}
