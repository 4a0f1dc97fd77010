// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"tandem/client"
)

func cloneCommand() *cobra.Command {
	var q client.CloneRequest
	var ft, leave bool
	var disks []string
	var line string
	c := asking("clone NAME NEW", "Create a new VM from an existing one, with its own disks", 2, 2, "the name of a VM and one for its clone",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			q.Name = list[1]
			q.Disks = diskTexts(disks)
			if c.Flags().Changed("ft") {
				q.FT = &ft
			}
			if c.Flags().Changed("append") {
				q.Append = &line
			}
			began := time.Now()
			task := a.waiter(c.ErrOrStderr())
			if err := task.ask(ctx, func(ctx context.Context) error { return a.client().Clone(ctx, list[0], q) }); err != nil {
				return err
			}
			printWarnings(ctx, c.ErrOrStderr(), a.client(), q.Name, began)
			warnOfSinglePoints(ctx, c, a, q.Name)
			return awaitDisks(ctx, c, a, task, leave, q.Name, 0)
		})
	c.Long = "Creates the VM NEW with copies of the disks of NAME. A running VM keeps running: its clone boots\n" +
		"from the disks as they were at one instant, as after a power cut. Disks in a store are copied within\n" +
		"the same store, under the new name; the store must run with --dir for that.\n\n" +
		"Everything on the disks is the same, including the host name, SSH host keys, /etc/machine-id and\n" +
		"static addresses. So the clone's cards have no cable, unless you give --network or NAME is a template.\n" +
		"Change those things at its console, and then connect it with tandem set --network.\n\n" +
		"The clone has its own MAC addresses. It gets neither a routed address of NAME nor a fixed address from\n" +
		"its kernel command line; --append gives it one of its own."
	c.Example = "  tandem clone web shop --start\n  tandem clone web test --snapshot 20261217-174512.123 --ft=false --network none\n  tandem clone web shop --disk " + onStore("10.0.0.6/shop")
	f := c.Flags()
	f.StringArrayVar(&disks, "disk", nil, "nbds:// or nbd:// address of a disk to create; give one for each copied disk, in order")
	f.StringVar(&q.Snapshot, "snapshot", "", "copy the disks from this snapshot of the VM")
	f.StringArrayVar(&q.Networks, "network", nil, "network of the clone, as for tandem create; may be repeated; default: none, or those of a template")
	f.StringVar(&line, "append", "", "kernel command line of the clone; default: that of the original VM, without a fixed address")
	f.BoolVar(&q.Start, "start", false, "start the clone when its disks have been copied")
	f.BoolVar(&ft, "ft", false, "protect the clone with a backup; default: the same as the original VM")
	f.BoolVar(&leave, "no-wait", false, "return without waiting; tandem info NEW shows the progress")
	return c
}

func templateCommand() *cobra.Command {
	var undo bool
	c := asking("template NAME", "Turn a stopped VM into a template, which stays off and is used for cloning", 1, 1, "the name of a VM",
		func(ctx context.Context, _ *cobra.Command, a *asks, list []string) error {
			return a.client().SetTemplate(ctx, list[0], !undo)
		})
	c.Example = "  tandem shutdown debian && tandem template debian\n  tandem clone debian web --start\n  tandem template debian --undo"
	c.Flags().BoolVar(&undo, "undo", false, "turn the template back into a VM that can be started")
	return c
}

// awaitDisks waits for the task that fills the disks of a VM, and for the start that follows it. It prints that VM.
// epoch is the VM's epoch before the task.
func awaitDisks(ctx context.Context, c *cobra.Command, a *asks, task *waiter, leave bool, vm string, epoch uint64) error {
	if err := task.waitUnless(ctx, leave, nil); err != nil || leave {
		return err
	}
	v, err := task.vm(ctx, vm)
	if err == nil && v.Power {
		if err = awaitRunning(ctx, c.ErrOrStderr(), a.client(), vm, epoch); err == nil {
			v, err = task.vm(ctx, vm)
		}
	}
	if err != nil {
		return err
	}
	return a.print(c.OutOrStdout(), v, func(w io.Writer) { fmt.Fprintf(w, "the disks of %s are ready\n", vm) })
}
