// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/condition"
)

// The daemon only stores the order to start or stop a VM. The commands wait here until it has been carried out.

const noWaitHelp = "return as soon as the order is stored"

const (
	startTime = 10 * time.Minute // for a VM that makes progress
	stuckTime = 45 * time.Second // for an order that no host is working on
	startNote = 2 * time.Second  // after which the command says why it waits
)

func stopCommand() *cobra.Command {
	var leave bool
	c := asking("stop NAME", "Power off a VM immediately, without shutting down the guest", 1, 1, "the name of a VM",
		func(ctx context.Context, _ *cobra.Command, a *asks, list []string) error {
			daemon := a.client()
			if err := daemon.ChangeVM(ctx, list[0], client.VMChange{Power: new(false)}); err != nil || leave {
				return err
			}
			return awaitOff(ctx, daemon, list[0])
		})
	c.Long = "The command returns when the VM is off. It fails if the VM's host has not confirmed that within " + stuckTime.String() + ".\n" +
		"The order then stays stored."
	c.Flags().BoolVar(&leave, "no-wait", false, noWaitHelp)
	return c
}

// awaitOff waits until a VM that was stopped no longer runs.
func awaitOff(ctx context.Context, daemon *client.Client, vm string) error {
	ctx, cancel := context.WithTimeout(ctx, stuckTime)
	defer cancel()
	for why := "the daemon has not answered"; ; <-after() {
		switch v, err := daemon.VM(ctx, vm); {
		case err == nil && v.Off(), client.Missing(err):
			return nil
		case ctx.Err() != nil:
			return fmt.Errorf("%s may still be running: %s. The order is stored, and tandem status shows what delays it; --no-wait does not wait for it", vm, why)
		case err != nil:
			why = err.Error()
		case v.Primary != nil:
			why = v.Primary.Node + " has not confirmed that it is off"
		}
	}
}

// awaitRunning waits until a VM that was started runs, or has run and powered itself off. epoch is the VM's epoch before the start.
func awaitRunning(ctx context.Context, w io.Writer, daemon *client.Client, vm string, epoch uint64) error {
	ctx, cancel := context.WithTimeout(ctx, startTime)
	defer cancel()
	failed := func(why string) error {
		return fmt.Errorf("%s has not started: %s The order is stored, so it starts as soon as it can; --no-wait does not wait for that", vm, why)
	}
	for progress, told, why := time.Now(), false, "the daemon has not answered."; ; <-after() {
		v, err := daemon.VM(ctx, vm)
		reported := err == nil && hasStarted(v, epoch)
		switch {
		case reported && isUp(ctx, daemon, v.Primary.Node):
			return nil
		case client.Missing(err):
			return err
		case errors.Is(ctx.Err(), context.Canceled):
			return fmt.Errorf("interrupted: %s is still starting", vm)
		case ctx.Err() != nil:
			return failed(why)
		case err != nil: // The daemon restarts, or etcd elects a leader.
			progress, why = time.Now(), err.Error()+"."
		case reported:
			why = "its host " + v.Primary.Node + " does not answer."
		case v.Conditions.Has(condition.CopyStarting) && v.Failures == 0:
			progress, why = time.Now(), whyNotRunning(v)
		default:
			why = whyNotRunning(v)
		}
		switch stuck := time.Since(progress); {
		case stuck > stuckTime:
			return failed(why)
		case stuck > startNote && !told:
			told = true
			fmt.Fprintf(w, "waiting for %s to start: %s\n", vm, why)
		}
	}
}

func hasStarted(v client.VMInfo, epoch uint64) bool {
	return v.Power && v.Primary != nil && (v.Primary.State == cluster.Running.String() || v.Primary.State == client.CopyPoweredOff && v.Epoch > epoch)
}

// isUp reports whether a host is heard. The last report of a silent host proves nothing about its copies.
func isUp(ctx context.Context, daemon *client.Client, host string) bool {
	hosts, _ := daemon.Nodes(ctx) // the caller asks again
	return slices.ContainsFunc(hosts, func(h client.NodeInfo) bool { return h.Name == host && h.State == "up" })
}

// whyNotRunning returns whole sentences.
func whyNotRunning(v client.VMInfo) string {
	for _, c := range v.Conditions {
		if c.Kind == condition.NotRunning {
			return cmp.Or(c.Evidence, c.Summary) + ". " + c.Remedy
		}
	}
	return cmp.Or(v.Detail, v.Status) + "."
}
