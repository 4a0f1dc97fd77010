// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"tandem/client"
)

func snapshotCommand() *cobra.Command {
	return group(&cobra.Command{Use: "snapshot", Short: "Create, restore and manage snapshots of VMs"},
		takeSnapshotCommand(), listSnapshotsCommand(), restoreSnapshotCommand(), scheduleCommand(), exportSnapshotCommand(), importSnapshotCommand(),
		deleteSnapshotCommand())
}

func deleteSnapshotCommand() *cobra.Command {
	var loss gate
	c := asking("delete NAME SNAPSHOT", "Delete a snapshot of a VM from all hosts", 2, 2, "the name of a VM and of its snapshot",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			return loss.do(ctx, c, func(ctx context.Context) error { return a.client().DeleteSnapshot(ctx, list[0], list[1]) })
		})
	loss.add(c, "confirm that the snapshot may be lost")
	return c
}

func takeSnapshotCommand() *cobra.Command {
	var leave bool
	c := asking("create NAME", "Take a snapshot of a VM's memory and disks", 1, 1, "the name of a VM",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			var s client.SnapshotInfo
			err := a.waiter(c.ErrOrStderr()).run(ctx, leave, &s, func(ctx context.Context) error {
				_, err := a.client().TakeSnapshot(ctx, list[0])
				return err
			})
			if err != nil || leave {
				return err
			}
			return a.print(c.OutOrStdout(), s, func(w io.Writer) { fmt.Fprintf(w, "%s on %s: %s\n", s.Name, s.Host, s.Path) })
		})
	c.Long = "The VM's backup takes the snapshot while the VM keeps running; a VM without a backup pauses briefly.\n" +
		"If the VM is off, the host on which you run the command copies its disks. The snapshot is then\n" +
		"copied to a second host in the background, and 'tandem snapshot list' shows which hosts have it. A\n" +
		"snapshot needs neither the VM nor its store: on a host that has it, 'tandem run --snapshot PATH\n" +
		"--disk NEWFILE' resumes it."
	c.Flags().BoolVar(&leave, "no-wait", false, "return without waiting; tandem task list shows the progress")
	return c
}

func restoreSnapshotCommand() *cobra.Command {
	q := client.RestoreSnapshotRequest{Stop: true}
	loss := gate{otherwise: "copy the snapshot to a new VM with tandem clone --snapshot"}
	var leave bool
	c := asking("restore NAME SNAPSHOT", "Roll a VM back to a snapshot", 2, 2, "the name of a VM and of its snapshot",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			before, _ := a.client().VM(ctx, list[0]) // if that fails, so does the request
			restore, err := loss.pass(ctx, c, func(ctx context.Context) error { return a.client().RestoreSnapshot(ctx, list[0], list[1], q) })
			if err != nil {
				return err
			}
			task := a.waiter(c.ErrOrStderr())
			if err := task.ask(ctx, restore); err != nil {
				return err
			}
			return awaitDisks(ctx, c, a, task, leave, list[0], before.Epoch)
		})
	c.Long = "Everything written since the snapshot is lost. The VM boots from the restored disks, as after a\n" +
		"power cut at the moment of the snapshot. With --resume it instead continues the programs that were\n" +
		"running, on a host that has the snapshot.\n\n" +
		"Each disk is restored wherever it has moved since. If one is no longer attached, --other-disks must\n" +
		"say what to do with the disk that is in its drive now.\n\n" +
		"The command asks for a yes. A running VM is stopped first, and is protected again afterwards. To leave\n" +
		"the VM unchanged, use tandem clone --snapshot instead."
	c.Example = "  tandem snapshot restore web 20261217-174512.123 --yes\n  tandem snapshot restore web 20261217-174512.123 --yes --resume"
	loss.add(c, "accept the loss of all later writes; a running VM is powered off, and started again from the snapshot")
	c.Flags().BoolVar(&q.Start, "start", false, "start the VM afterwards, even if it was off")
	c.Flags().StringVar((*string)(&q.OtherDisks), "other-disks", "", "keep or overwrite a disk that has replaced one of the snapshot's disks in its drive")
	c.Flags().BoolVar(&q.Resume, "resume", false, "resume from the snapshot's memory instead of booting")
	c.Flags().BoolVar(&leave, "no-wait", false, "return without waiting; tandem info NAME shows the progress")
	return c
}

func scheduleCommand() *cobra.Command {
	var every time.Duration
	var keep int
	var at string
	var off bool
	var loss gate
	c := asking("schedule NAME", "Take snapshots of a VM at regular intervals, and delete old ones", 1, 1, "the name of a VM",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			daemon, set := a.client(), c.Flags().Changed
			switch {
			case off && (set("every") || set("keep") || set("at")):
				return usageError{errors.New("--off removes the schedule: leave out the other flags")}
			case off:
				return daemon.Unschedule(ctx, list[0])
			case set("every") || set("keep") || set("at"):
				v, err := daemon.VM(ctx, list[0])
				if err != nil {
					return err
				}
				q, err := changedSchedule(v.Schedule, set, client.ScheduleRequest{Every: int64(every / time.Second), Keep: keep}, at)
				if err == nil {
					err = loss.ifAsked(ctx, c, func(ctx context.Context) error { return daemon.Schedule(ctx, list[0], q) })
				}
				if err != nil {
					return err
				}
			}
			v, err := daemon.VM(ctx, list[0])
			if err != nil {
				return err
			}
			return a.print(c.OutOrStdout(), v.Schedule, func(w io.Writer) { describeSchedule(w, v) })
		})
	c.Long = "Without flags, shows the schedule. A flag that is left out keeps its value.\n\n" +
		"A snapshot that is due while the VM is off is taken when the VM\n" +
		"next runs. The schedule never deletes snapshots that were taken by hand, and turning it off deletes\n" +
		"no snapshots."
	c.Example = "  tandem snapshot schedule web --every 24h --at 02:00 --keep 7\n  tandem snapshot schedule web\n  tandem snapshot schedule web --off"
	c.Flags().DurationVar(&every, "every", 0, "interval between snapshots, for example 1h or 24h")
	c.Flags().IntVar(&keep, "keep", 7, "number of scheduled snapshots to keep")
	c.Flags().StringVar(&at, "at", "", "time of the first snapshot, as HH:MM by this host's clock; default: now")
	c.Flags().BoolVar(&off, "off", false, "turn the schedule off")
	loss.add(c, "accept that a schedule that keeps less deletes snapshots")
	return c
}

// changedSchedule completes a request with what the old schedule has for the flags that were left out.
func changedSchedule(old *client.Schedule, set func(flag string) bool, q client.ScheduleRequest, at string) (client.ScheduleRequest, error) {
	if old == nil && !set("every") {
		return q, usageError{errors.New("--every is missing: say how often, for instance --every 24h")}
	}
	if old != nil && !set("every") {
		q.Every = old.Every
	}
	if old != nil && !set("keep") {
		q.Keep = old.Keep
	}
	if !set("at") {
		return q, nil // the daemon keeps the time
	}
	first, err := nextClock(at, time.Now())
	q.First = &first
	return q, err
}

// nextClock is when a clock shows HH:MM next.
func nextClock(text string, now time.Time) (time.Time, error) {
	clock, err := time.Parse("15:04", text)
	if err != nil {
		return now, usageError{fmt.Errorf("--at %s: give HH:MM, for instance 02:00", text)}
	}
	next := time.Date(now.Year(), now.Month(), now.Day(), clock.Hour(), clock.Minute(), 0, 0, now.Location())
	if next.Before(now) {
		next = next.AddDate(0, 0, 1)
	}
	return next, nil
}

func describeSchedule(w io.Writer, v client.VMInfo) {
	r := v.Schedule
	if r == nil {
		fmt.Fprintf(w, "%s has no schedule: give it one with --every\n", v.Name)
		return
	}
	fmt.Fprintf(w, "every\t%v\nkept\t%d of %d\nnext\t%s\n", time.Duration(r.Every)*time.Second, len(r.Taken), r.Keep, r.Next.Local().Format(time.DateTime))
	if r.Trouble != "" {
		fmt.Fprintf(w, "trouble\t%s\n", r.Trouble)
	}
}
