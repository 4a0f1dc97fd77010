// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"tandem/client"
)

func clusterSet() *cobra.Command {
	var given client.ClusterOptions
	c := asking("set", "Change the settings of the cluster, or show them", 0, 0, "no arguments",
		func(ctx context.Context, c *cobra.Command, a *asks, _ []string) error {
			var q client.OptionsChange
			if c.Flags().Changed("tie-breaker") {
				q.TieBreaker = &given.TieBreaker
			}
			if c.Flags().Changed("metered-witness") {
				q.MeteredWitness = &given.MeteredWitness
			}
			if q != (client.OptionsChange{}) {
				if err := a.client().ChangeOptions(ctx, q); err != nil {
					return err
				}
			}
			o, err := a.client().Options(ctx)
			if err != nil {
				return err
			}
			return a.print(c.OutOrStdout(), o, func(w io.Writer) {
				fmt.Fprintf(w, "tie-breaker\t%v\nmetered-witness\t%v\n", o.TieBreaker, o.MeteredWitness)
			})
		})
	c.Long = "With the tie-breaker, two servers that have no witness agree that each primary may continue alone.\n" +
		"Its backup then takes over only after tandem cluster dead or a fence device, even if the witness\n" +
		"returns. New clusters have it."
	c.Example = "  tandem cluster set --tie-breaker\n  tandem cluster set --metered-witness=false"
	c.Flags().BoolVar(&given.TieBreaker, "tie-breaker", false, "let primaries continue alone while the witness is away, or there is none")
	c.Flags().BoolVar(&given.MeteredWitness, "metered-witness", false, "send the witness far less; a failover may then take up to three seconds longer")
	return c
}
