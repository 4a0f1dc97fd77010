// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"tandem/internal/cluster/node/archives"
	"tandem/internal/image"
	"tandem/internal/services/archive"
)

func pruneCommand() *cobra.Command {
	var place placeFlags
	var what archive.Pruning
	var out output
	var daily typedValue
	var loss gate
	var override bool
	c := &cobra.Command{Use: "prune ADDRESS [NAME...]", Short: "Delete old history from an archive, without a cluster", Args: args(1, 1<<20, "the address of an archive"),
		Long: "For an archive with --append-only: run this on a machine outside the cluster, with credentials that may delete. Without\n" +
			"NAME, it prunes the history of all VMs. A VM whose --archive-keep or --archive-daily is longer keeps its own periods.\n" +
			"The newest base of each branch and its log always stay. Nothing that was added to the archive within --keep can make\n" +
			"the command delete more. Try it with --dry-run first.\n\n" + addressHelp,
		Example: "  tandem archive prune s3://bucket/plant --key-file offsite.key --keep 7d --daily 30d --dry-run",
		RunE: func(c *cobra.Command, list []string) error {
			switch months, err := strconv.Atoi(strings.TrimSuffix(daily.text, "m")); {
			case !c.Flags().Changed("keep") || !c.Flags().Changed("daily") || what.Keep < 0 || what.Daily < 0:
				return usageError{errors.New("say what stays, for instance with --keep 7d --daily 30d")}
			case err == nil && months > 0 && what.Daily < 24*time.Hour:
				return usageError{fmt.Errorf("--daily %s means minutes: for months write %dd, or 0 for none", daily.text, 31*months)}
			case what.Drop != "" && len(list) != 2:
				return usageError{errors.New("--drop-branch is for one VM: give its name after the address")}
			case out.check() != nil:
				return out.check()
			}
			if lost := lossOfPruning(list[1:], what, override); len(lost) > 0 {
				if err := loss.accept(c.Context(), c, lost...); err != nil {
					return err
				}
			}
			a, err := place.open(c, list[0], time.Time{})
			if err != nil {
				return err
			}
			done, err := pruneArchive(c.Context(), a, list[1:], what, override)
			return errors.Join(out.print(c.OutOrStdout(), done, func(w io.Writer) { printPruned(w, done, what) }), err)
		}}
	place.addReading(c)
	out.add(c)
	loss.add(c, "with --drop-branch or --override-periods: accept the loss of that history")
	f := c.Flags()
	f.DurationVar(&what.Keep, "keep", 0, "how long every second stays at least, such as 12h or 7d")
	f.DurationVar(&what.Daily, "daily", 0, "how long one moment of each day stays at least, such as 30d or 26w")
	daily.Value, f.Lookup("daily").Value = f.Lookup("daily").Value, &daily
	f.BoolVar(&what.DryRun, "dry-run", false, "only show what would be deleted")
	f.StringVar(&what.Drop, "drop-branch", "", "also delete this whole branch, from tandem archive history")
	f.BoolVar(&override, "override-periods", false, "also delete history that a VM's own periods would keep")
	return c
}

// lossOfPruning names what would be deleted although a VM is to keep it.
func lossOfPruning(vms []string, what archive.Pruning, override bool) (lost []string) {
	if what.DryRun {
		return nil
	}
	if what.Drop != "" {
		lost = append(lost, fmt.Sprintf("all history of %s on the branch %s would be deleted", vms[0], what.Drop))
	}
	if override {
		lost = append(lost, fmt.Sprintf("whatever its own periods say, %s would keep only %s", cmp.Or(strings.Join(vms, ", "), "each VM"), whatStays(what.Retention)))
	}
	return lost
}

func whatStays(r archive.Retention) string {
	since := func(d time.Duration) string { return time.Now().Add(-d).Format("2006-01-02 15:04 MST") }
	return fmt.Sprintf("every second since %s, and a moment of each day since %s", since(r.Keep), since(max(r.Keep, r.Daily)))
}

// typedValue is the value of a flag that remembers how it was typed.
type typedValue struct {
	pflag.Value
	text string
}

// Set implements pflag.Value.
func (v *typedValue) Set(text string) error { v.text = text; return v.Value.Set(text) }

// pruneArchive returns what was deleted, by VM. It goes on after an error.
func pruneArchive(ctx context.Context, a *archives.Direct, vms []string, what archive.Pruning, override bool) (map[string]archive.Pruned, error) {
	all := map[string]archive.Pruned{}
	held, err := a.VMs(ctx)
	if err != nil {
		return all, err
	}
	whole := len(vms) == 0
	if whole {
		vms = held
	}
	var failed []error
	for _, vm := range vms {
		if !slices.Contains(held, vm) {
			failed = append(failed, fmt.Errorf("the archive has no history of %.80q, but of: %s", vm, strings.Join(held, ", ")))
			continue
		}
		switch done, err := a.Prune(ctx, vm, what, override); {
		case err == nil:
			all[vm] = done
		case archive.IsDamage(err):
			all[vm], failed = done, append(failed, fmt.Errorf("%s has a damaged base, so its neighbours stay too: %w; check who can write to the archive", vm, err))
		default:
			failed = append(failed, fmt.Errorf("prune %s: %w", vm, err))
		}
	}
	if whole && !what.DryRun && len(failed) == 0 {
		return all, a.PruneSites(ctx, max(what.Keep, what.Daily), time.Now())
	}
	return all, errors.Join(failed...)
}

func printPruned(w io.Writer, all map[string]archive.Pruned, what archive.Pruning) {
	verb := "deleted"
	if what.DryRun {
		verb = "would delete"
		fmt.Fprintf(w, "these would stay: %s\n", whatStays(what.Retention))
	}
	for _, vm := range slices.Sorted(maps.Keys(all)) {
		done := all[vm]
		fmt.Fprintf(w, "%s: %s %d bases, %d segments of the log and %d packs (%s); bases that stay: %d\n", vm, verb, done.Bases, done.Segments, done.Packs, image.Bytes(done.Bytes), done.Kept)
		if r := done.Retention; r.Keep > what.Keep || r.Daily > what.Daily {
			fmt.Fprintf(w, "%s has longer periods of its own, so it keeps %s\n", vm, whatStays(r))
		}
	}
}
