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
)

// The commands for a cluster that has lost machines, and for a machine that has lost its cluster.

// mostDead is how many machines one command may name: more than etcd has members.
const mostDead = 16

func clusterDead() *cobra.Command {
	var yes bool
	c := asking("dead NODE [NODE...]", "Confirm that unreachable machines are off, so that their VMs continue elsewhere", 1, mostDead, "the name of a node",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			answer, err := a.client().Continue(ctx, client.ContinueRequest{Off: list, AcceptRisk: yes})
			if errors.Is(err, client.ErrOlder) || err == nil && answer.Quorum {
				return declareDead(ctx, a.client(), list)
			}
			if err != nil {
				return err
			}
			return a.print(c.OutOrStdout(), answer, func(w io.Writer) {
				if rest := answer.Unconfirmed; len(rest) > 0 {
					fmt.Fprintf(w, "This host is still waiting for %s. To continue alone, confirm that too within ten minutes: tandem cluster dead %s --yes\n",
						strings.Join(rest, " and "), strings.Join(rest, " "))
					return
				}
				fmt.Fprintln(w, "This host continues alone. The other machines rejoin by themselves, but switch them on only while they can reach this host.")
				for _, c := range answer.Stale {
					fmt.Fprintf(w, "%s was not waiting here, so its disks may be stale: they were last written at %s. Bring its other server back, or run 'tandem start %s --from-stale %s'.\n",
						c.VM, c.Written.Local().Format(time.DateTime+" MST"), c.VM, c.Host)
				}
			})
		})
	c.Long = "While etcd has a quorum, the VMs of a dead host restart elsewhere at once.\n\n" +
		"Without a quorum, run the command on the last server, name every machine that is lost, and add --yes.\n" +
		"That server then continues alone, and VMs that were waiting continue without a reboot. Make sure that\n" +
		"the machines are really off: if they are only unreachable, VMs run twice and writes are lost.\n\n" +
		"A VM with replicated disks that was not waiting on that server needs the other server back, or\n" +
		"tandem start --from-stale, because the other server may have written to it for longer."
	c.Example = "  tandem cluster dead b\n  tandem cluster dead b w --yes"
	c.Flags().BoolVar(&yes, "yes", false, "let this host continue alone if etcd has no quorum, or the lost server holds the tie-breaker")
	c.Flags().BoolVar(&yes, "force", false, "the same as --yes")
	return c
}

func declareDead(ctx context.Context, daemon *client.Client, hosts []string) error {
	for _, host := range hosts {
		if err := daemon.ChangeNode(ctx, host, client.NodeChange{Dead: new(true)}); err != nil {
			return err
		}
	}
	return nil
}

// leaveTime is how long a daemon may take to come back without its cluster.
const leaveTime = time.Minute

func clusterLeave() *cobra.Command {
	var yes bool
	c := asking("leave", "Make this host forget its cluster, so that it can join again", 0, 0, "no arguments",
		func(ctx context.Context, _ *cobra.Command, a *asks, _ []string) error {
			if !yes {
				return errors.New("this host would give up its vote and its certificates, and keep its disks and snapshots: add --yes to do that")
			}
			daemon := a.client()
			if err := daemon.Leave(ctx); err != nil {
				return err
			}
			for end := time.Now().Add(leaveTime); ctx.Err() == nil && time.Now().Before(end); <-after() {
				if i, err := daemon.Info(ctx); err == nil && i.Name == "" {
					return nil
				}
			}
			return errors.New("the daemon has not left the cluster yet: restart it")
		})
	c.Long = "The command needs no quorum, and changes only this host. Its disks and snapshots stay, and its\n" +
		"membership is moved to the directory 'left' in its state directory. Run 'tandem cluster remove NODE'\n" +
		"on another host before this one joins again under the same name."
	c.Flags().BoolVar(&yes, "yes", false, "confirm that this host leaves")
	return c
}

func acceptDriveCommand() *cobra.Command {
	c := asking("accept-drive", "Confirm that this host's drive for replicated disks was replaced or removed", 0, 0, "no arguments",
		func(ctx context.Context, _ *cobra.Command, a *asks, _ []string) error {
			return a.client().AcceptDrive(ctx)
		})
	c.Long = "A host whose directory for replicated disks was a mount point writes no disks there while nothing is\n" +
		"mounted. After this command it uses the file system that holds the directory now, and its copies\n" +
		"are synchronized again. A new drive that is mounted at the same place needs no command."
	return c
}
