// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"tandem/client"
)

// The commands for a power cut, and for the reboot of a host.

const guestTimeoutHelp = "how long each guest may take to shut down before it is powered off"

func clusterShutdown() *cobra.Command {
	var timeout time.Duration
	c := asking("shutdown", "Shut all guests down for a power cut; they start again when the power is back", 0, 0, "no arguments",
		func(ctx context.Context, c *cobra.Command, a *asks, _ []string) error {
			seconds, err := wholeSeconds("timeout", timeout)
			if err != nil {
				return err
			}
			list, err := a.client().ShutDownCluster(ctx, client.ShutdownRequest{Timeout: seconds})
			if err != nil {
				return err
			}
			return printOutcomes(c.OutOrStdout(), a, list)
		})
	c.Long = "Run this when a UPS reports a low battery, and then shut the hosts down. Guests are shut down in the\n" +
		"reverse of their --start-order, and those with the same number side by side. The exit status is 1 if a\n" +
		"guest had to be powered off, or is still running.\n\n" +
		"The VMs start again, in order, as soon as a server has booted. If the power returns before any server\n" +
		"went down, run tandem cluster start. Without a quorum, the command shuts down only this host's guests."
	c.Example = "  tandem cluster shutdown --timeout 5m"
	c.Flags().DurationVar(&timeout, "timeout", 2*time.Minute, guestTimeoutHelp)
	return c
}

func clusterStart() *cobra.Command {
	var leave bool
	c := asking("start", "Start the VMs that tandem cluster shutdown has shut down, in their order", 0, 0, "no arguments",
		func(ctx context.Context, c *cobra.Command, a *asks, _ []string) error {
			daemon := a.client()
			before, err := daemon.VMs(ctx)
			if err != nil {
				return err
			}
			vms, err := daemon.StartCluster(ctx)
			if err != nil {
				return err
			}
			err = a.print(c.OutOrStdout(), vms, func(w io.Writer) {
				if len(vms) == 0 {
					fmt.Fprintln(w, "No VM is waiting for the power to return.")
					return
				}
				fmt.Fprintf(w, "Starting %s.\n", strings.Join(vms, ", "))
			})
			if err != nil || leave {
				return err
			}
			return awaitAllRunning(ctx, c.ErrOrStderr(), daemon, slices.DeleteFunc(before, func(v client.VMInfo) bool { return !slices.Contains(vms, v.Name) }))
		})
	c.Example = "  tandem cluster start"
	c.Flags().BoolVar(&leave, "no-wait", false, noWaitHelp)
	return c
}

func clusterPrepareReboot() *cobra.Command {
	var timeout, moves time.Duration
	c := asking("prepare-reboot", "Move this host's VMs away, or shut them down, before it reboots or powers off", 0, 0, "no arguments",
		func(ctx context.Context, c *cobra.Command, a *asks, _ []string) (err error) {
			var q client.ShutdownRequest
			if q.Timeout, err = wholeSeconds("timeout", timeout); err != nil {
				return err
			}
			if q.MoveTimeout, err = wholeSeconds("move-timeout", moves); err != nil {
				return err
			}
			list, err := a.client().PrepareReboot(ctx, q)
			if err != nil {
				return err
			}
			return printOutcomes(c.OutOrStdout(), a, list)
		})
	c.Long = "The systemd units run this by themselves when the machine shuts down. A VM that no other host can take\n" +
		"is shut down cleanly, and starts again when this host is back. For 15 minutes, the machine's absence\n" +
		"causes no notification. The command also waits up to --move-timeout for routed addresses to follow their\n" +
		"VMs, and fails if one has not.\n\n" +
		"If you change your mind, run tandem cluster restore with this host's name."
	c.Example = "  tandem cluster prepare-reboot --move-timeout 10m"
	c.Flags().DurationVar(&timeout, "timeout", 2*time.Minute, guestTimeoutHelp)
	c.Flags().DurationVar(&moves, "move-timeout", 2*time.Minute, "how long to wait for VMs to move to other hosts")
	return c
}

func wholeSeconds(flag string, d time.Duration) (int64, error) {
	if d < time.Second || d > time.Hour {
		return 0, usageError{fmt.Errorf("--%s %v: choose 1s to 1h", flag, d)}
	}
	return int64(d / time.Second), nil
}

// printOutcomes prints what has become of each VM, and fails unless all have left or were shut down cleanly.
func printOutcomes(w io.Writer, a *asks, list []client.VMOutcome) error {
	var failed []string
	for _, o := range list {
		if o.Outcome == client.PoweredOff || o.Outcome == client.StillRuns {
			failed = append(failed, o.VM)
		}
	}
	err := a.print(w, list, func(w io.Writer) {
		for _, o := range list {
			fmt.Fprintf(w, "%s\t%s\n", o.VM, client.Joined(string(o.Outcome), o.Error))
		}
	})
	if err == nil && len(failed) > 0 {
		return fmt.Errorf("%s did not shut down in time: give a longer --timeout, or check that the guest reacts to tandem shutdown", strings.Join(failed, " and "))
	}
	if at := slices.IndexFunc(list, func(o client.VMOutcome) bool { return o.Outcome == client.AddressStays }); err == nil && at >= 0 {
		return fmt.Errorf("the clients of %s may still need this host: leave it on until tandem address list shows the address at the primary's server", list[at].VM)
	}
	return err
}
