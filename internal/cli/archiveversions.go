// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"tandem/client"
)

func versionsCommand() *cobra.Command {
	var from, to readFlags
	var disk int
	c := asking("versions NAME PATH", "List the seconds at which a guest's file or directory changed", 2, 2, "the name of a VM, and a path in the guest",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			first, err := from.moment()
			last, second := to.moment()
			if err = cmp.Or(err, second); err != nil {
				return err
			}
			if from.time != "" && first.Time.IsZero() || !last.Time.IsZero() && last.Time.Before(first.Time) {
				return usageError{errors.New("--from must be earlier than --to: give a time such as '3h ago'")}
			}
			var all []client.FileVersion
			err = from.download(c, a, func(ctx context.Context, r archiveReader) (err error) {
				all, err = r.FileVersions(ctx, list[0], first, last.Time, list[1], disk)
				return err
			})
			if err != nil {
				return err
			}
			if len(all) > 0 && all[0].Cut {
				fmt.Fprintf(c.ErrOrStderr(), "tandem: there may be earlier versions: use --to '%s', or --from\n", exactTime(all[0].Time))
			}
			return a.print(c.OutOrStdout(), all, func(w io.Writer) { printVersions(w, all) })
		})
	c.Long = "The first line is the state at the beginning. Each further one is a second in which the disk got a change, and\n" +
		"'tandem archive fetch --at' gets that version. A directory changes when its names do. A file may have up to 64 MiB.\n" +
		"The log is replayed only after the last base of a run, and between two bases in which the file differs."
	c.Example = "  tandem archive versions web /etc/nginx/nginx.conf\n  tandem archive versions web /srv --from 'yesterday 22:00' --to 'yesterday 23:30'"
	from.add(c, "from", "beginning of the stretch; default: as far back as eight replays reach")
	to.addTime(c, "to", "end of the stretch; default: the latest moment")
	addDiskFlag(c, &disk)
	return c
}

func printVersions(w io.Writer, all []client.FileVersion) {
	fmt.Fprintln(w, "TIME\tSTATE\tBYTES\tSHA-256\t")
	for _, v := range all {
		state, size := string(v.State), "-"
		if v.State == client.FileUnreadable {
			state += " (too large, or fetch says why)"
		}
		if v.AfterGap {
			state += " after a gap"
		}
		if v.SHA256 != "" && !v.Directory {
			size = fmt.Sprint(v.Size)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%.12s\t\n", exactTime(v.Time), state, size, cmp.Or(v.SHA256, "-"))
	}
}
