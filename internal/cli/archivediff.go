// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/image/guestfiles"
)

// diffFlags are those of tandem archive diff.
type diffFlags struct {
	from      fileFlags
	to        readFlags
	toRestore bool
}

// fileDiff is what tandem archive diff prints as JSON.
type fileDiff struct {
	From    time.Time           `json:"from"`
	To      time.Time           `json:"to"`
	Changes []guestfiles.Change `json:"changes"`
}

func diffCommand() *cobra.Command {
	var d diffFlags
	c := asking("diff NAME [PATH] --from TIME", "List the files that were added, changed and deleted between two moments", 1, 2, "the name of a VM, and a path in the guest", d.run)
	c.Long = filesHelp + "\n\nA file's content is compared unless its inode shows that it has not been touched. If a path can't be read, the rest is\n" +
		"compared, and the exit code is 1. Differences alone leave it at 0. To undo the changes, use tandem archive put-back."
	c.Example = "  tandem archive diff web --from 14:00 --to 14:05 /srv\n" +
		"  tandem archive diff web --from 14:00 /srv --files-from >paths\n  rsync -aHAXS --ignore-times --numeric-ids --from0 --files-from=paths /mnt/before/ web:/"
	d.from.add(c, "from", "earlier moment")
	d.to.addTime(c, "to", "later moment; default: the latest")
	c.Flags().BoolVar(&d.toRestore, "files-from", false, "print only the paths to restore, those changed or deleted, each with a zero byte after it, for rsync or tar")
	return c
}

func (d *diffFlags) run(_ context.Context, c *cobra.Command, a *asks, list []string) error {
	first, err := d.from.required()
	later, invalid := d.to.moment()
	switch err = cmp.Or(err, invalid); {
	case err != nil:
		return err
	case first.Time.IsZero() || !later.Time.IsZero() && later.Time.Before(first.Time):
		return usageError{errors.New("--from must be earlier than --to: give a time such as '3h ago'")}
	case d.toRestore && a.format != "text":
		return usageError{errors.New("give only one of --files-from and --format")}
	}
	last := first
	last.Time = later.Time
	before, err := d.from.open(c, a, list[0], first)
	if err != nil {
		return err
	}
	defer before.close()
	after, err := d.from.open(c, a, list[0], last)
	if err != nil {
		return err
	}
	defer after.close()
	return interruptedOr(c, d.compare(c, a, before, after, pathArgument(list, 1)))
}

func (d *diffFlags) compare(c *cobra.Command, a *asks, before, after momentFiles, path string) error {
	out, r := c.OutOrStdout(), &guestfiles.Report{Warn: before.warn}
	all, counts := fileDiff{before.Time, after.Time, []guestfiles.Change{}}, map[guestfiles.ChangeKind]int{}
	err := guestfiles.Diff(before.Client, after.Client, path, r, func(change guestfiles.Change) {
		switch counts[change.Kind]++; {
		case a.format != "text":
			all.Changes = append(all.Changes, change)
		case !d.toRestore:
			fmt.Fprintln(out, changeLine(change))
		case change.Kind != guestfiles.Added:
			fmt.Fprint(out, string(change.Path), "\x00")
		}
	})
	if err != nil {
		return err
	}
	err = a.print(out, all, func(io.Writer) {
		fmt.Fprintf(c.ErrOrStderr(), "%d added, %d changed and %d deleted from %s to %s\n",
			counts[guestfiles.Added], counts[guestfiles.Changed], counts[guestfiles.Deleted], exactTime(all.From), exactTime(all.To))
	})
	return cmp.Or(err, incomplete(r, "the comparison"))
}

func changeLine(change guestfiles.Change) string {
	line := fmt.Sprintf("%-8s %s", change.Kind, change.Path)
	if cmp.Or(change.After, change.Before).Type == client.TypeDirectory && change.Path != "/" {
		line += "/"
	}
	var details []string
	for _, aspect := range change.Aspects {
		details = append(details, aspectText(aspect, change.Before, change.After))
	}
	if len(details) > 0 {
		line += "  (" + strings.Join(details, ", ") + ")"
	}
	return line
}

func aspectText(aspect guestfiles.Aspect, before, after *client.GuestFile) string {
	owner := func(f *client.GuestFile) string { return nameOr(f.Owner, f.UID) + ":" + nameOr(f.Group, f.GID) }
	switch {
	case aspect == guestfiles.TypeAspect:
		return fmt.Sprintf("%s -> %s", before.Type, after.Type)
	case aspect == guestfiles.ModeAspect:
		return fmt.Sprintf("mode %s -> %s", before.Mode, after.Mode)
	case aspect == guestfiles.OwnerAspect:
		return fmt.Sprintf("owner %s -> %s", owner(before), owner(after))
	case aspect == guestfiles.ContentAspect && after.Type == client.TypeSymlink:
		return fmt.Sprintf("target %s -> %s", before.Target, after.Target)
	}
	return string(aspect)
}
