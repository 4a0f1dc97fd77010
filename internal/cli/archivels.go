// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/image/guestfiles"
)

func lsCommand() *cobra.Command {
	var at fileFlags
	c := asking("ls NAME [PATH]", "List a guest's directory as it was at any second", 1, 2, "the name of a VM, and a path in the guest",
		func(_ context.Context, c *cobra.Command, a *asks, list []string) error {
			return at.use(c, a, list[0], pathArgument(list, 1), func(files momentFiles, found guestfiles.Found) error {
				listing, err := files.Listing(found)
				if err != nil {
					return err
				}
				for _, f := range listing.Files {
					if f.Warning != "" {
						files.warn(f.Warning)
					}
				}
				return a.print(c.OutOrStdout(), listing, func(w io.Writer) { printListing(w, listing.Files) })
			})
		})
	c.Long = filesHelp + "\nA byte of a name that can't be printed is shown as \\xfc or the like, and can be typed so."
	c.Example = "  tandem archive ls web /etc/nginx --at 'yesterday 23:10'\n  tandem archive ls web /srv --at 14:00 --format json"
	at.add(c, "at", "moment to look at; default: the latest")
	return c
}

func printListing(w io.Writer, files []client.GuestFile) {
	fmt.Fprintln(w, "TYPE\tMODE\tOWNER\tGROUP\tBYTES\tMODIFIED\tNAME")
	for _, f := range files {
		if f.Error != "" {
			fmt.Fprintf(w, "%s\t-\t-\t-\t-\t-\t%s (%s)\n", cmp.Or(f.Type, "-"), f.Name, f.Error)
			continue
		}
		size, name := "-", f.Name.String()
		switch f.Type {
		case client.TypeFile:
			size = fmt.Sprint(f.Size)
		case client.TypeSymlink:
			name += " -> " + f.Target.String()
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", f.Type, f.Mode, nameOr(f.Owner, f.UID), nameOr(f.Group, f.GID), size, f.Modified.Local().Format(time.DateTime), name)
	}
}

func nameOr(name client.GuestName, id uint32) string { return cmp.Or(name.String(), fmt.Sprint(id)) }
