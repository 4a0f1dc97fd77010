// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/cluster"
)

func clusterRebalance() *cobra.Command {
	var dry bool
	c := asking("rebalance", "Spread the primaries of protected VMs over the hosts", 0, 0, "no arguments", func(ctx context.Context, c *cobra.Command, a *asks, _ []string) error {
		daemon := a.client()
		hosts, err := daemon.Nodes(ctx)
		if err != nil {
			return err
		}
		vms, err := daemon.VMs(ctx)
		if err != nil {
			return err
		}
		done, verb := []cluster.Shift{}, "would move"
		var failed error
		for _, s := range cluster.Rebalance(placedVMs(vms, hosts)) {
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
		"CPUs. Connections stay open. Unprotected VMs stay where they are, and no VM moves to a cordoned host."
	c.Flags().BoolVar(&dry, "dry-run", false, "move nothing; only show the moves")
	return c
}

// placedVMs lists the running VMs. A protected one may move to a backup's host, or to another that has room.
func placedVMs(vms []client.VMInfo, hosts []client.NodeInfo) (list []cluster.Placed) {
	for _, v := range vms {
		if !v.Power || v.Primary == nil {
			continue
		}
		p := cluster.Placed{VM: v.Name, CPUs: max(v.Spec.CPUs, 1), Primary: v.Primary.Node}
		for _, h := range hosts {
			switch {
			case !v.IsPaired() || h.State != client.Up || h.Cordoned || h.Evacuation != "":
			case slices.ContainsFunc(v.Backups(), func(b *client.CopyInfo) bool { return b.Node == h.Name }):
				p.Targets = slices.Insert(p.Targets, 0, h.Name)
			case h.Left >= v.Spec.Memory:
				p.Targets = append(p.Targets, h.Name)
			}
		}
		list = append(list, p)
	}
	return list
}
