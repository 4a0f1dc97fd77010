// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/host/volume"
)

// The commands that list and delete replicated disks, and what other commands say about them.

func listDisksCommand() *cobra.Command {
	c := asking("list [NAME]", "List each host's copies of replicated disks", 0, 1, "the name of a VM, or nothing",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			files, err := a.client().Disks(ctx)
			if err != nil {
				return err
			}
			if len(list) == 1 {
				files = slices.DeleteFunc(files, func(f client.ReplicatedFile) bool { return f.VM != list[0] })
			}
			return a.print(c.OutOrStdout(), files, func(w io.Writer) {
				fmt.Fprintln(w, "VM\tSLOT\tDISK\tHOST\tSTATE\tSIZE\tUSED\tFILE")
				for _, f := range files {
					slot := "-"
					if f.Slot != nil {
						slot = strconv.Itoa(*f.Slot)
					}
					fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n", f.VM, slot, f.Disk, f.Host, f.State, size(int64(f.Size)), size(int64(f.Used)), f.Path)
				}
			})
		})
	c.Long = "Disks that were detached, and disks of deleted VMs, are listed too: they take space until tandem disk delete\n" +
		"removes them. For a host that is down, the list shows what the host reported last."
	c.Example = "  tandem disk list\n  tandem disk list db"
	return c
}

func deleteDiskCommand() *cobra.Command {
	var loss gate
	c := asking("delete DISK", "Delete all copies of a replicated disk that no VM uses", 1, 1, "a disk as tandem disk list names it",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			return loss.do(ctx, c, func(ctx context.Context) error { return a.client().DeleteDisk(ctx, list[0]) })
		})
	c.Long = "A host that is down deletes its copy when it returns. Disks in a store are deleted with tandem store delete."
	c.Example = "  tandem disk delete replicated:3f9c0a51d2e7 --yes"
	loss.add(c, "confirm that the data on the disk may be lost")
	return c
}

// tellKept says that a replicated disk still takes space although no VM uses it.
func tellKept(w io.Writer, address string) {
	if volume.Parse(address).IsReplicated() {
		fmt.Fprintf(w, "The data on %s is kept on the hosts: 'tandem disk list' shows the files, and 'tandem disk delete %s --yes' deletes them.\n", address, address)
	}
}

// tellNewBackup says that a change of a replicated disk has cost a VM its backup for a moment.
func tellNewBackup(w io.Writer, v client.VMInfo) {
	if v.Backup != nil && v.Paired {
		fmt.Fprintf(w, "%s gets a new backup for this change, and is not protected until then: 'tandem ft status %s --wait 1h' waits for it.\n", v.Name, v.Name)
	}
}

// staleStart is the flags of tandem start that choose a stale copy of the VM's disks.
type staleStart struct{ client.StaleStartRequest }

func (s *staleStart) add(c *cobra.Command) {
	c.Flags().StringVar(&s.Host, "from-stale", "", "host whose stale copy of the replicated disks the VM starts from, if the current copy is lost")
	c.Flags().BoolVar(&s.AcceptLoss, "yes", false, "accept the loss of data that --from-stale describes, or start a VM that another site has replaced")
}

// start starts a VM, from a stale copy if the flags say so.
func (s *staleStart) start(ctx context.Context, c *cobra.Command, daemon *client.Client, vm string) error {
	if s.Host == "" {
		loss := gate{yes: s.AcceptLoss}
		return loss.ifAsked(ctx, c, func(ctx context.Context) error { return daemon.ChangeVM(ctx, vm, client.VMChange{Power: new(true)}) })
	}
	answer, err := daemon.StartStale(ctx, vm, s.StaleStartRequest)
	if err == nil {
		fmt.Fprintln(c.ErrOrStderr(), answer.Loss+".")
	}
	return err
}
