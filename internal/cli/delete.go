// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/volume"
)

// deletionTime is how long tandem delete waits for the VM's copies to end.
const deletionTime = time.Minute

func deleteCommand() *cobra.Command {
	var withDisks, leave bool
	loss := gate{since: guardsGuests}
	c := asking("delete NAME", "Stop and delete a VM; its disks are kept unless --delete-disks is given", 1, 1, "the name of a VM",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			daemon, name := a.client(), list[0]
			v, _ := daemon.VM(ctx, name) // if that fails, so does the deletion
			remove := daemon.Delete
			if withDisks {
				remove, loss.otherwise = daemon.DeleteWithDisks, "leave out --delete-disks to keep the data"
			}
			if err := loss.do(ctx, c, func(ctx context.Context) error { return remove(ctx, name) }); err != nil {
				return err
			}
			tellFateOfDisks(c.ErrOrStderr(), v, withDisks)
			snapshots, _ := daemon.AllSnapshots(ctx, name) // the deletion has succeeded in any case
			tellFateOfCopies(c.ErrOrStderr(), v, snapshots)
			if leave {
				return nil
			}
			if _, err := daemon.Wait(ctx, name, client.UntilGone, deletionTime); err != nil {
				return fmt.Errorf("the deletion is stored, and ends when the VM's hosts answer, but the guest may run until then; --no-wait does not wait for that: %w", err)
			}
			return nil
		})
	c.Long = "The command names what would be lost, and asks. A running VM is stopped as in a power cut, so run tandem stop first\n" +
		"if you need its disks. The command returns when the name is free again, and fails if that takes more than a minute.\n" +
		"It names what stays: the VM's snapshots, its archive, and its disks in stores or on shared devices. Its replicated\n" +
		"disks stay as files on the hosts, where tandem disk list shows them, unless --delete-disks is given."
	c.Example = "  tandem delete db\n  tandem delete test --delete-disks --yes"
	c.Flags().BoolVar(&withDisks, "delete-disks", false, "also delete its replicated disks, on all hosts")
	c.Flags().BoolVar(&leave, "no-wait", false, noWaitHelp)
	loss.add(c, "accept the loss of the VM's definition, of its guest's unflushed files, and with --delete-disks of its data")
	return c
}

// tellFateOfDisks says what has become of the disks of a VM that was deleted.
func tellFateOfDisks(w io.Writer, v client.VMInfo, deleted bool) {
	disks := volume.ParseAll(v.Spec.Disks)
	for _, d := range v.Detached {
		disks = append(disks, volume.Parse(d.Disk))
	}
	for _, disk := range disks {
		switch address := disk.Address(); {
		case disk.IsReplicated() && deleted:
			fmt.Fprintf(w, "The data on %s is being deleted. A host that is down deletes its copy when it returns.\n", address)
		case disk.IsReplicated():
			tellKept(w, address)
		case volume.IsShared(disk.Volume()):
			fmt.Fprintf(w, "The data on %s is kept.\n", address)
		}
	}
}

// tellFateOfCopies names the snapshots and the archive that still hold the data of a VM that was deleted.
func tellFateOfCopies(w io.Writer, v client.VMInfo, snapshots []client.SnapshotInfo) {
	for _, s := range snapshots {
		if s.State == client.SnapshotWhole {
			fmt.Fprintf(w, "The snapshot %s is kept on %s: 'tandem snapshot delete %s %[1]s --yes' deletes it.\n", s.Name, strings.Join(s.Hosts, " and "), v.Name)
		}
	}
	if archive := vmspec.Parse(v.Spec).Archive().Name; archive != "" {
		fmt.Fprintf(w, "The past of %s is kept in the archive %s.\n", v.Name, archive)
	}
}
