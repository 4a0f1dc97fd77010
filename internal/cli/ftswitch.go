// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/cluster"
)

func ftEnable() *cobra.Command {
	c := ftSwitch("enable", "Protect a VM with a backup that can take over at any moment", true, " to be protected", func(v client.VMInfo) bool { return v.Paired })
	c.Long = "For a running VM, the command returns when the VM is protected. If no backup can be made, it fails\n" +
		"with the cause, and the order stays stored."
	return c
}

func ftDisable() *cobra.Command {
	return ftSwitch("disable", "Stop a VM's backup and run the VM unprotected", false, " to end its backups", func(v client.VMInfo) bool {
		return !slices.ContainsFunc(v.Backups(), func(c *client.CopyInfo) bool { return isBeingMade(c) || c.State == cluster.Protected.String() })
	})
}

func ftSwitch(use, short string, on bool, goal string, isDone func(client.VMInfo) bool) *cobra.Command {
	var leave bool
	c := asking(use+" NAME", short, 1, 1, "the name of a VM", func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
		daemon, tried := a.client(), attempts{}
		if err := daemon.ChangeVM(ctx, list[0], client.VMChange{FT: &on}); err != nil || leave {
			return err
		}
		look := func(ctx context.Context) (orderState, error) {
			v, err := daemon.VM(ctx, list[0])
			why := client.Joined(v.Status, v.Detail) + "."
			return orderState{done: !v.Power || v.Off() || isDone(v), underWay: on && tried.advances(v), why: why}, err
		}
		return order{goal: list[0] + goal, stuckAfter: stuckTime, look: look}.await(ctx, c.ErrOrStderr())
	})
	c.Flags().BoolVar(&leave, "no-wait", false, noWaitHelp)
	return c
}
