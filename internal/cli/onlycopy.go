// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"tandem/client"
)

// The commands that remove a host, and what an evacuation says about the data on a host.

func clusterRemove() *cobra.Command {
	var yes bool
	c := asking("remove NODE", "Remove a host from the cluster permanently", 1, 1, "the name of a node",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			return confirmLoss(c.ErrOrStderr(), list[0], yes, a.client().RemoveNode(ctx, list[0]),
				func() error { return a.client().ForceRemoveNode(ctx, list[0], false) })
		})
	c.Long = "The host must be offline. If it has the only copy of a disk or a snapshot, the command names that data\n" +
		"and does nothing without --yes. To keep the data, evacuate the host while its daemon runs.\n\n" +
		"Removing a host rotates the cluster's CA, so give the new ca.pem to the clients of the API, such as\n" +
		"Prometheus, OpenTofu and browsers."
	addAcceptLoss(c, &yes)
	return c
}

func addAcceptLoss(c *cobra.Command, yes *bool) {
	c.Flags().BoolVar(yes, "yes", false, "remove the host even if it has the only copy of a disk or snapshot")
}

// confirmLoss handles the answer to a request to remove a host. If data would be lost and yes is
// set, it names the data and calls force.
func confirmLoss(w io.Writer, host string, yes bool, answer error, force func() error) error {
	switch why, asks := client.Unconfirmed(answer); {
	case !asks:
		return answer
	case yes:
		fmt.Fprintf(w, "warning: %s\n", why)
		return force()
	default:
		return fmt.Errorf("%s. Run 'tandem cluster evacuate %s' while its daemon runs, or add --yes to accept the loss", why, host)
	}
}

// dataOn lists the disks and snapshots that only a host has, apart from the disks that leave with some replicas.
func dataOn(ctx context.Context, daemon *client.Client, host string, replicas []copied) ([]copied, error) {
	only, err := daemon.OnlyCopies(ctx, host)
	var list []copied
	for _, c := range only {
		if c.Kind != client.AttachedCopy || !slices.ContainsFunc(replicas, func(r copied) bool { return r.VM == c.VM }) {
			list = append(list, copied{VM: c.VM, Role: string(c.Kind), Name: c.Name, Detail: c.Stays})
		}
	}
	return list, err
}

// tellData says what an evacuation does with the data that only its host has. fate is for what it can copy.
func tellData(w io.Writer, data []copied, fate string) {
	for _, c := range data {
		what, detail := c.Role, fate
		if c.Name != "" {
			what += " " + c.Name + " of " + c.VM
		}
		if c.Detail != "" {
			detail = "cannot be moved: " + c.Detail
		}
		fmt.Fprintf(w, "%s\t%s\n", what, detail)
	}
}
