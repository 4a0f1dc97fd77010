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
	"tandem/internal/image"
)

func historyCommand() *cobra.Command {
	var in readFlags
	var refresh bool
	c := asking("history NAME", "Show the times to which a VM can be rewound, and the gaps", 1, 1, "the name of a VM",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			m, err := in.moment()
			if err != nil {
				return err
			}
			r, err := in.reader(c, a)
			if err != nil {
				return err
			}
			t, err := r.TimelineIn(ctx, list[0], m, refresh)
			if err != nil {
				return err
			}
			if len(t.Stretches) == 0 && a.format == "text" {
				return fmt.Errorf("the archive %s has no history of %s: check the name, or wait for its first base", t.Archive, t.VM)
			}
			return a.print(c.OutOrStdout(), t, func(w io.Writer) { printTimeline(w, t) })
		})
	c.Long = "Every moment of a stretch can be restored. The VM was off during a gap, or its archive was interrupted, or pruning has\n" +
		"kept only one moment of each day. Each VM that has had the name, here or on another cluster, has its own branch."
	c.Example = "  tandem archive history db\n  tandem archive history db --archive s3://bucket/plant --key-file offsite.key"
	in.addArchive(c)
	in.addAsOf(c)
	c.Flags().BoolVar(&refresh, "refresh", false, "list all objects again; otherwise a long history may show what was pruned in the last hour")
	return c
}

func printTimeline(w io.Writer, t client.Timeline) {
	if len(t.Branches) == 0 || len(t.Branches) == 1 && t.Branches[0].Own {
		printStretches(w, t.Stretches)
	} else {
		for _, b := range t.Branches {
			fmt.Fprintf(w, "branch %s: %s\n", b.ID, branchAuthor(b))
			printStretches(w, slices.DeleteFunc(slices.Clone(t.Stretches), func(s client.Stretch) bool { return s.Branch != b.ID }))
			fmt.Fprintln(w)
		}
	}
	if t.Objects > 0 {
		fmt.Fprintf(w, "the history takes %s in %d objects\n", image.Bytes(t.Bytes), t.Objects)
	}
}

func branchAuthor(b client.Branch) string {
	switch {
	case b.Own:
		return "this cluster's VM"
	case b.Created.IsZero():
		return "its writer is not recorded"
	}
	return fmt.Sprintf("the VM that was created at %s on %s (cluster %.8s)", b.Created.Local().Format(time.DateTime), strings.Join(b.Hosts, ", "), b.Cluster)
}

func printStretches(w io.Writer, list []client.Stretch) {
	fmt.Fprintln(w, "FROM\tUNTIL\tLENGTH\tHAS\t")
	row := func(from, until time.Time, has string) {
		fmt.Fprintf(w, "%s\t%s\t%v\t%s\t\n", exactTime(from), exactTime(until), until.Sub(from).Round(100*time.Millisecond), has)
	}
	var end time.Time
	for i, s := range list {
		if i > 0 && s.From.After(end) {
			row(end, s.From, "gap")
		}
		if row(s.From, s.Until, stretchContent(s)); s.Until.After(end) {
			end = s.Until
		}
	}
}

func stretchContent(s client.Stretch) string {
	has := "every second"
	if s.From.Equal(s.Until) {
		has = "one moment"
	}
	switch from := s.Continues; from.Branch {
	case "":
		return has
	case s.Branch:
		return has + ", after a rewind to " + exactTime(from.Time)
	default:
		return fmt.Sprintf("%s, continuing %s of branch %s", has, exactTime(from.Time), from.Branch)
	}
}

// trafficLine describes what a VM asks of its archive's storage.
func trafficLine(t client.ArchiveTraffic, now time.Time) string {
	return fmt.Sprintf("%d uploads (%s), %d downloads (%s) and %d listings of the archive in %v", t.Puts, image.Bytes(int64(t.Uploaded)),
		t.Gets, image.Bytes(int64(t.Downloaded)), t.Lists, now.Sub(t.Since).Round(time.Second))
}
