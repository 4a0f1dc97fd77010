// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"tandem/host/snapshot"
	"tandem/node"
)

func cloneCommand() *cobra.Command {
	var q node.CloneRequest
	var ft, leave bool
	c := asking("clone NAME NEW", "Make a VM like another one, with disks of its own", 2, 2, "the name of a VM and one for its clone",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			q.Name = list[1]
			if c.Flags().Changed("ft") {
				q.FT = &ft
			}
			if err := a.client().Clone(ctx, list[0], q); err != nil {
				return err
			}
			warnOfSinglePoints(ctx, c, a, q.Name)
			if leave {
				return nil
			}
			return awaitDisks(ctx, c, a, q.Name)
		})
	c.Long = "A VM that runs goes on: its clone boots from its disks as they are at one moment, as after a power cut. The new\n" +
		"disks are made in the same stores, under the new name, which need --folder for that.\n\n" +
		"The clone has a MAC address of its own, so DHCP gives it another address. What lies on the disk is the same: host\n" +
		"name, SSH host keys, /etc/machine-id and fixed addresses. Change them before both are in one network."
	c.Example = "  tandem clone web shop --start\n  tandem clone web test --snapshot 20261217-174512.123 --ft=false\n  tandem clone web shop --disk nbd://10.0.0.6/shop"
	f := c.Flags()
	f.StringArrayVar(&q.Disks, "disk", nil, "nbd:// address of a disk to be made, for each that is copied, in their order; may be repeated")
	f.StringVar(&q.Snapshot, "snapshot", "", "name of a snapshot of the VM that the disks are copied from")
	f.BoolVar(&q.Start, "start", false, "start it once its disks are whole")
	f.BoolVar(&ft, "ft", false, "keep a backup of it; default: as for the VM")
	f.BoolVar(&leave, "no-wait", false, "only begin it; tandem info NEW tells how far it is")
	return c
}

func templateCommand() *cobra.Command {
	var undo bool
	c := asking("template NAME", "Make a template of a VM that is off: it stays so, and others are cloned from it", 1, 1, "the name of a VM",
		func(ctx context.Context, _ *cobra.Command, a *asks, list []string) error {
			return a.client().SetTemplate(ctx, list[0], !undo)
		})
	c.Example = "  tandem shutdown debian && tandem template debian\n  tandem clone debian web --start\n  tandem template debian --undo"
	c.Flags().BoolVar(&undo, "undo", false, "make it a VM again, that can be started")
	return c
}

// awaitDisks is awaitFilled for a command that has nothing else to print.
func awaitDisks(ctx context.Context, c *cobra.Command, a *asks, vm string) error {
	v, err := awaitFilled(ctx, c, a, vm)
	if err != nil {
		return err
	}
	return a.print(c.OutOrStdout(), v, func(w io.Writer) { fmt.Fprintf(w, "the disks of %s are whole\n", vm) })
}

// awaitFilled waits until the disks of a VM are filled, and shows how far they are.
func awaitFilled(ctx context.Context, c *cobra.Command, a *asks, vm string) (node.VMInfo, error) {
	client := a.client()
	lines := percentLines{w: c.ErrOrStderr()}
	for {
		v, err := client.VM(ctx, vm)
		switch f := v.Filling; {
		case node.Missing(err):
			return v, cmp.Or(unmade(ctx, client, vm), err)
		case err != nil: // for a moment
		case f == nil:
			return v, nil
		case f.Over != "":
			return v, fmt.Errorf("the disks of %s could not be filled from %s: %s", vm, f.From, f.Over)
		default:
			lines.report("copying "+f.From, snapshot.Progress{Done: f.Done, Total: f.Size})
		}
		select {
		case <-ctx.Done():
			return v, errors.New("interrupted: the disks are filled all the same; tandem info " + vm + " tells how far they are")
		case <-after():
		}
	}
}

// unmade says why a VM is gone whose disks were being filled.
func unmade(ctx context.Context, client *node.Client, vm string) error {
	events, _ := client.Events(ctx, vm)
	if n := len(events); n > 0 && events[n-1].Kind == node.Unmade {
		return fmt.Errorf("%s: %s", vm, events[n-1].Text)
	}
	return nil
}
