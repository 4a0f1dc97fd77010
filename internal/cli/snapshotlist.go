// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"tandem/client"
)

func listSnapshotsCommand() *cobra.Command {
	var former bool
	c := asking("list NAME", "List the snapshots of a VM, and the hosts that have them", 1, 1, "the name of a VM",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			all, err := a.client().AllSnapshots(ctx, list[0])
			if err != nil {
				return err
			}
			if isFormer := func(s client.SnapshotInfo) bool { return s.Former }; !former && slices.ContainsFunc(all, isFormer) {
				all = slices.DeleteFunc(all, isFormer)
				fmt.Fprintf(c.ErrOrStderr(), "tandem: an earlier VM called %s has left snapshots, which --former lists too\n", list[0])
			}
			hosts, _ := a.client().Nodes(ctx) // the list is useful without this
			for _, h := range hosts {
				if !h.Witness && h.State != "up" {
					fmt.Fprintf(c.ErrOrStderr(), "tandem: %s is %s, so its copies of snapshots are not listed\n", h.Name, h.State)
				}
			}
			return a.print(c.OutOrStdout(), all, func(w io.Writer) { printSnapshots(w, all) })
		})
	c.Flags().BoolVar(&former, "former", false, "also list the snapshots of deleted VMs that had this name")
	return c
}

func printSnapshots(w io.Writer, all []client.SnapshotInfo) {
	fmt.Fprintln(w, "NAME\tHOSTS\tSTATE\tMIB\tPATH\tNOTE")
	for _, s := range all {
		fmt.Fprintf(w, "%s\t%s\t%s\t%d\t%s\t%s\n", s.Name, cmp.Or(strings.Join(s.Hosts, ","), s.Host), s.State, s.Bytes>>20, cmp.Or(s.Path, "-"), snapshotNote(s))
	}
}

// snapshotNote says what is under way for a snapshot, or what is wrong with it.
func snapshotNote(s client.SnapshotInfo) string {
	switch {
	case s.State == client.SnapshotTaking && s.Total > 0:
		return share(s.Progress)
	case s.State != client.SnapshotWhole:
		return s.Error
	case s.Former:
		return "of an earlier VM of this name"
	case s.Temporary:
		return "temporary, for a clone"
	case len(s.Hosts) > 1:
		return ""
	case s.CopyingTo != "" && s.Total == 0:
		return fmt.Sprintf("only on %s; being copied to %s", s.Host, s.CopyingTo)
	case s.CopyingTo != "":
		return fmt.Sprintf("only on %s; being copied to %s: %s", s.Host, s.CopyingTo, share(s.Progress))
	case s.CopyError != "":
		return fmt.Sprintf("only on %s: %s", s.Host, s.CopyError)
	}
	return "only on " + s.Host
}
