// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"tandem/client"
)

// The commands for a cluster that has lost machines, and for a machine that has lost its cluster.

// mostDead is how many machines one command may name: more than etcd has members.
const mostDead = 16

func clusterDead() *cobra.Command {
	var q client.DeadRequest
	c := asking("dead NODE [NODE...]", "Confirm that unreachable machines are off, so that their VMs continue elsewhere", 1, mostDead, "the name of a node",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			q.Off = list
			if !q.AcceptRisk && !q.DryRun {
				if err := askBeforeDead(ctx, c, a, &q); err != nil {
					return err
				}
			}
			answer, err := a.client().Dead(ctx, q)
			if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
				return errors.New("the daemon has ended before it answered: when it is back, run the same command again, which finishes what is left")
			} else if err != nil {
				return err
			}
			return printDead(c.OutOrStdout(), a, q, answer)
		})
	c.Long = "This is the one command for an emergency. Run it on any server that is left, and name every machine that is\n" +
		"lost. It shows for each VM what would continue and what could be lost, asks once, and then does all the steps.\n" +
		"Make sure that the machines are really off: if they are only unreachable, VMs run twice and writes are lost.\n\n" +
		"VMs that were waiting continue without a reboot. A VM with replicated disks that was not waiting can only boot\n" +
		"from a copy that may be stale. Without a terminal, --yes leaves such a VM off unless you add --from-stale.\n\n" +
		"docs/run/failures.md has the whole procedure."
	c.Example = "  tandem cluster dead b\n  tandem cluster dead b w --dry-run\n  tandem cluster dead b w --yes --from-stale"
	c.Flags().BoolVar(&q.AcceptRisk, "yes", false, "do not ask: the machines are really off")
	c.Flags().BoolVar(&q.AcceptRisk, "force", false, "the same as --yes")
	c.Flags().BoolVar(&q.FromStale, "from-stale", false, "also boot the VMs whose disks may lack the latest writes")
	c.Flags().BoolVar(&q.DryRun, "dry-run", false, "only show what would happen")
	return c
}

func isStale(f client.Forecast) bool { return f.Fate == client.FateStale }

// askBeforeDead shows the forecast if anything is at risk. It completes the request if the operator agrees.
func askBeforeDead(ctx context.Context, c *cobra.Command, a *asks, q *client.DeadRequest) error {
	in, _ := c.InOrStdin().(*os.File)
	asks := in != nil && term.IsTerminal(int(in.Fd()))
	plan, err := a.client().Dead(ctx, client.DeadRequest{Off: q.Off, DryRun: true, FromStale: asks || q.FromStale})
	if err != nil || plan.Risk == "" {
		return err
	}
	w, off := c.ErrOrStderr(), slices.Concat(q.Off, plan.Unconfirmed)
	printForecasts(w, plan.VMs)
	if !asks {
		again := "tandem cluster dead " + strings.Join(off, " ") + " --yes"
		if slices.ContainsFunc(plan.VMs, isStale) {
			again += " --from-stale"
		}
		return fmt.Errorf("%s, then run: %s", plan.Risk, again)
	}
	fmt.Fprintln(w, plan.Risk+".")
	if !askYesOrNo(ctx, in, w, "Do you confirm that "+strings.Join(off, " and ")+" will stay off until you have finished, and accept this?") {
		return errors.New("nothing was changed")
	}
	for _, f := range plan.VMs { // a VM that was shown as continuing must not boot from a stale copy instead
		if isStale(f) {
			q.StaleVMs = append(q.StaleVMs, f.VM)
		}
	}
	q.Off, q.AcceptRisk, q.FromStale = off, true, len(q.StaleVMs) > 0
	return nil
}

func printForecasts(w io.Writer, list []client.Forecast) {
	for _, f := range list {
		fmt.Fprintf(w, "%s %s.\n", f.VM, f.Text)
	}
}

// printDead fails if a VM that should have been started stays off.
func printDead(w io.Writer, a *asks, q client.DeadRequest, answer client.Rescue) error {
	err := a.print(w, answer, func(w io.Writer) {
		rest := answer.Unconfirmed
		switch {
		case q.DryRun:
			printForecasts(w, answer.VMs)
			if !answer.Quorum {
				fmt.Fprintln(w, "This host has no quorum, so it does not know of VMs that were created or started while it was away.")
			} else if len(answer.VMs) == 0 {
				fmt.Fprintln(w, "No VM that should run would be affected.")
			}
			if len(rest) > 0 {
				fmt.Fprintf(w, "There is no answer from %s either, so name that too.\n", strings.Join(rest, " and "))
			}
			fmt.Fprintln(w, "Nothing was changed.")
			return
		case len(rest) > 0:
			fmt.Fprintf(w, "This host is still waiting for %s. To continue alone, confirm that too within ten minutes: tandem cluster dead %s --yes\n",
				strings.Join(rest, " and "), strings.Join(rest, " "))
			return
		case !answer.Quorum:
			fmt.Fprintln(w, "This host continues alone. The other machines rejoin by themselves, but switch them on only while they can reach this host.")
		case len(answer.VMs) == 0:
			fmt.Fprintln(w, "The confirmation is recorded, and no VM was waiting for it.")
		}
		if q.FromStale {
			printForecasts(w, answer.VMs)
			return
		}
		printForecasts(w, slices.DeleteFunc(slices.Clone(answer.VMs), isStale))
		for _, f := range answer.VMs {
			if isStale(f) {
				fmt.Fprintf(w, "%s stays off. It %s. Bring its other server back, or run 'tandem start %[1]s --from-stale %[3]s --yes'.\n", f.VM, f.Text, f.Host)
			}
		}
	})
	if err == nil && q.FromStale && !q.DryRun && slices.ContainsFunc(answer.VMs, func(f client.Forecast) bool { return f.Fate == client.FateWaits }) {
		err = errors.New("not all VMs continue: see above")
	}
	return err
}

// leaveTime is how long a daemon may take to come back without its cluster.
const leaveTime = time.Minute

func clusterLeave() *cobra.Command {
	var yes, force bool
	c := asking("leave", "Make this host forget its cluster, so that it can join again", 0, 0, "no arguments",
		func(ctx context.Context, _ *cobra.Command, a *asks, _ []string) error {
			if !yes {
				return errors.New("this host would give up its vote and its certificates, and keep its disks and snapshots. " +
					"If other hosts stay in the cluster, run 'tandem cluster remove' on one of them first, or they may lose their quorum. Then add --yes")
			}
			daemon := a.client()
			request := ctx
			if force {
				request = client.Confirmed(ctx)
			}
			if err := daemon.Leave(request); client.NeedsConfirmation.Is(err) {
				why, _ := client.Unconfirmed(err)
				return fmt.Errorf("%s. Bring the missing voters back or remove this host with 'tandem cluster remove' first; add --force if the whole cluster is given up", why)
			} else if err != nil {
				return err
			}
			for end := time.Now().Add(leaveTime); ctx.Err() == nil && time.Now().Before(end); time.Sleep(pollEvery) {
				if i, err := daemon.Info(ctx); err == nil && i.Name == "" {
					return nil
				}
			}
			return errors.New("this host has not left the cluster yet, and does so when its daemon next starts: read the daemon's log, and restart it")
		})
	c.Long = "The command needs no quorum, and changes only this host. Its disks and snapshots stay, and its\n" +
		"membership is moved to the directory 'left' in its state directory. That replaces an earlier membership there.\n\n" +
		"The other hosts are not told, and count this one as a lost voter. If they stay in the cluster, first stop this\n" +
		"host's daemon, run 'tandem cluster remove NODE' on one of them, and start the daemon again. The command\n" +
		"refuses if they need this host's vote for their quorum."
	c.Flags().BoolVar(&yes, "yes", false, "confirm that this host leaves")
	c.Flags().BoolVar(&force, "force", false, "leave even if the other machines lose their quorum")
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
