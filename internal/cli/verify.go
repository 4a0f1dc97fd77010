// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/base/bytesize"
)

func verifyDiskCommand() *cobra.Command {
	var leave, cancel bool
	var rate, use string
	var every time.Duration
	c := asking("verify NAME", "Check a VM's disks and snapshots against their checksums, and repair damage", 1, 1, "the name of a VM",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			daemon, vm, scheduling := a.client(), list[0], c.Flags().Changed("every")
			bytes, err := parseRate(rate)
			switch {
			case err != nil:
				return err
			case cancel && (scheduling || use != "" || rate != ""), scheduling && use != "":
				return usageError{errors.New("give only one of --cancel, --every and --use")}
			case cancel:
				return daemon.StopVerifying(ctx, vm)
			case scheduling:
				v, err := daemon.ScheduleVerifying(ctx, vm, client.VerifyScheduleRequest{Every: int64((every + time.Second - 1) / time.Second), Rate: bytes})
				if err != nil {
					return err
				}
				return a.print(c.OutOrStdout(), v, func(w io.Writer) { fmt.Fprintln(w, verificationLine(&v)) })
			}
			var run *client.VerifyRun
			task := a.waiter(c.ErrOrStderr())
			err = task.run(ctx, leave, &run, func(ctx context.Context) error {
				_, err := daemon.Verify(ctx, vm, client.VerifyRequest{Rate: bytes, Use: use})
				return err
			})
			if run == nil || run.Running || run.Error != "" {
				return err
			}
			if first, unknown := task.task(ctx); run.Unresolved > 0 && unknown == nil {
				if task.id = awaitRepair(ctx, c.ErrOrStderr(), a, first); task.id != "" {
					if run, err = verifiedAgain(ctx, task, run); run == nil {
						return err
					}
				}
			}
			return errors.Join(a.print(c.OutOrStdout(), run, func(w io.Writer) { tellVerified(w, run) }), err)
		})
	c.Long = "Each host reads its copy while the guest runs, and checks it against its own checksums and the other copies. Damaged\n" +
		"sectors are rewritten from a copy that is right, or else from the VM's archive. Where the checksums can't tell what is\n" +
		"right, nothing is changed, the exit code is 1, and --use lets you choose.\n\n" +
		"The command also reads the VM's snapshots, its disks on a store, and its disks while it is off or a template. All of that\n" +
		"is verified every 30 days too; tandem info shows the result."
	c.Example = "  tandem disk verify db\n  tandem disk verify db --use b\n  tandem disk verify db --every 7d --rate 20M"
	c.Flags().StringVar(&rate, "rate", "", "bytes that each host reads in a second, with K, M or G; default: that of the schedule, which is 64M at first")
	c.Flags().StringVar(&use, "use", "", "host whose copy overwrites the others where the checksums can't tell which is right")
	c.Flags().DurationVar(&every, "every", 0, "change the schedule instead of verifying now: a time such as 7d, or 0 for never")
	c.Flags().BoolVar(&leave, "no-wait", false, "return without waiting; tandem info NAME shows the progress and the result")
	c.Flags().BoolVar(&cancel, "cancel", false, "abort the verification that is in progress")
	return c
}

func parseRate(text string) (uint64, error) {
	if text == "" {
		return 0, nil
	}
	n, err := bytesize.Parse(text)
	if err != nil || n == 0 {
		return 0, usageError{fmt.Errorf("--rate %s: give bytes a second, such as 20M", text)}
	}
	return n, nil
}

func verifyProgress(run *client.VerifyRun) string {
	return fmt.Sprintf("verified %s of %s (%d %%)", size(int64(run.Done)), size(int64(run.Total)), 100*run.Done/max(run.Total, 1))
}

func tellVerified(w io.Writer, run *client.VerifyRun) {
	switch {
	case run.Copies == 0:
	case run.Copies == 1:
		fmt.Fprintf(w, "Checked %s against its checksums. The VM has no backup, so there is no other copy to compare with.\n", size(int64(run.Total)))
	case len(run.Repaired) == 0 && run.Unresolved == 0:
		fmt.Fprintf(w, "Compared %s on %d hosts: the copies are equal.\n", size(int64(run.Total)), run.Copies)
	default:
		fmt.Fprintf(w, "Compared %s on %d hosts.\n", size(int64(run.Total)), run.Copies)
	}
	for _, host := range slices.Sorted(maps.Keys(run.Repaired)) {
		fmt.Fprintf(w, "Damaged sectors on %s: %d, all repaired. Check that host's drives.\n", host, run.Repaired[host])
	}
	if run.Others > 0 {
		fmt.Fprintf(w, "Copies of snapshots, idle disks and disks on stores that were read: %d, of which %d were sound.\n", run.Others, run.Others-len(run.Damage))
	}
	for _, d := range run.Damage {
		fmt.Fprintf(w, "Found that %s.\n", d)
	}
}

// verificationLine describes the last verification of a VM and the next one.
func verificationLine(v *client.Verification) string {
	parts := []string{"never verified"}
	if last := v.Completed; last != nil {
		var repaired uint64
		for _, sectors := range last.Repaired {
			repaired += sectors
		}
		parts[0] = fmt.Sprintf("verified at %s: %d sectors repaired, %d unresolved", last.Ended.Local().Format(time.DateTime), repaired, last.Unresolved)
	}
	if !v.Others.IsZero() {
		if v.Completed == nil {
			parts = nil
		}
		parts = append(parts, "snapshots, idle disks and stores verified at "+v.Others.Local().Format(time.DateTime))
	}
	switch {
	case v.Newest != nil && v.Newest.Running:
		parts = append(parts, "in progress: "+verifyProgress(v.Newest))
	case v.Every == 0:
		parts = append(parts, "no schedule")
	case !v.Next.IsZero():
		parts = append(parts, "next at "+v.Next.Local().Format(time.DateTime))
	}
	return strings.Join(parts, "; ")
}

// verifiedAgain waits for a second verification, and adds the repairs of the first to its result.
func verifiedAgain(ctx context.Context, task *waiter, first *client.VerifyRun) (run *client.VerifyRun, err error) {
	if err = task.waitUnless(ctx, false, &run); run == nil {
		return nil, err
	}
	for host, sectors := range first.Repaired {
		if run.Repaired == nil {
			run.Repaired = map[string]uint64{}
		}
		run.Repaired[host] += sectors
	}
	return run, err
}

// repairTime is how long the primary's host may take to begin fetching damaged sectors from the archive.
const repairTime = 15 * time.Second

// awaitRepair follows what the primary's host does after a verification that has left damage in a VM with an archive: it fetches those
// sectors, and verifies again. It returns the task of that verification, or "" if there is none.
func awaitRepair(ctx context.Context, stderr io.Writer, a *asks, first client.Task) string {
	if v, err := a.client().VM(ctx, first.VM); err != nil || v.Archive == nil {
		return ""
	}
	later := func(kind client.TaskKind) string {
		all, _ := a.client().Tasks(ctx, first.VM) // the first result stands then
		i := slices.IndexFunc(all, func(t client.Task) bool { return t.Kind == kind && t.By == "" && t.Began.After(first.Began) })
		if i < 0 {
			return ""
		}
		return all[i].ID
	}
	fetch := a.waiter(stderr)
	fetch.id = later(client.TaskArchiveFetch)
	for began := time.Now(); fetch.id == ""; fetch.id = later(client.TaskArchiveFetch) {
		if time.Sleep(pollEvery); time.Since(began) > repairTime || ctx.Err() != nil {
			return ""
		}
	}
	fmt.Fprintln(stderr, "no copy has some sectors any more: fetching them from the archive, and verifying again")
	if err := fetch.waitUnless(ctx, false, nil); err != nil {
		fmt.Fprintf(stderr, "tandem: warning: the archive could not be read: %v\n", err)
	}
	return later(client.TaskDiskVerify)
}
