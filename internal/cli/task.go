// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"tandem/client"
)

func taskCommand() *cobra.Command {
	c := &cobra.Command{Use: "task", Short: "List, follow and cancel long work, such as moves, clones and rewinds",
		Example: "  tandem task list\n  tandem task cancel k3vq7m2a"}
	return group(c, listTasksCommand(), waitTaskCommand(), cancelTaskCommand())
}

func listTasksCommand() *cobra.Command {
	var running bool
	c := asking("list [NAME]", "List the tasks of the last seven days, of all VMs or of one", 0, 1, "the name of a VM, or nothing",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			all, err := a.client().Tasks(ctx, append(list, "")[0])
			if err != nil {
				return err
			}
			if running {
				all = slices.DeleteFunc(all, client.Task.Over)
			}
			return a.print(c.OutOrStdout(), all, func(w io.Writer) {
				fmt.Fprintln(w, "ID\tBEGAN\tHOST\tBY\tTASK\tSTATE")
				for _, t := range all {
					fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\n", t.ID, t.Began.Local().Format(time.DateTime), t.Host, cmp.Or(t.By, "the cluster"), t.Text, taskState(t))
				}
			})
		})
	c.Example = "  tandem task list\n  tandem task list db --running --format json"
	c.Flags().BoolVar(&running, "running", false, "leave out the tasks that have ended")
	return c
}

func taskState(t client.Task) string {
	switch {
	case t.State == client.TaskRunning:
		return "running: " + cmp.Or(progressOf(t), "checking the request")
	case t.State == client.TaskDone:
		return fmt.Sprintf("done in %v", max(t.Ended.Sub(t.Began).Round(time.Second), time.Second))
	case t.State == client.TaskCancelled && t.CancelledBy != "":
		return "cancelled by " + t.CancelledBy
	}
	return fmt.Sprintf("%s: %s", t.State, strings.Join(strings.Fields(t.Error), " "))
}

func waitTaskCommand() *cobra.Command {
	var timeout time.Duration
	c := asking("wait ID", "Show the progress of a task until it has ended", 1, 1, "the ID of a task",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			if timeout < 0 {
				return usageError{fmt.Errorf("--timeout %v: give a positive duration", timeout)}
			}
			if _, err := a.client().Task(ctx, cmp.Or(list[0], " ")); err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(ctx, cmp.Or(timeout, math.MaxInt64))
			defer cancel()
			t, err := tellEnd(ctx, c, a, list[0])
			return cmp.Or(err, t.Err())
		})
	c.Long = "The exit status is 0 if the task is done, and 1 if it has failed or was cancelled. Any host can follow any task, also\nacross a restart of its daemon."
	c.Example = "  tandem task wait k3vq7m2a --timeout 10m"
	c.Flags().DurationVar(&timeout, "timeout", 0, "stop waiting after this long; the task continues")
	return c
}

func cancelTaskCommand() *cobra.Command {
	var leave bool
	c := asking("cancel ID", "Cancel a task, and undo what it has done", 1, 1, "the ID of a task",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			if _, err := a.client().CancelTask(ctx, cmp.Or(list[0], " ")); err != nil || leave {
				return err
			}
			t, err := tellEnd(ctx, c, a, list[0])
			if t.State == client.TaskDone {
				return errors.New("the task was done before it could be cancelled")
			}
			return err
		})
	c.Long = "The VM is then as it was before. A restore or a rewind can no longer be cancelled once it stops the VM."
	c.Example = "  tandem task cancel k3vq7m2a"
	c.Flags().BoolVar(&leave, "no-wait", false, "do not wait until the task is undone")
	return c
}

// tellEnd waits for a task, and prints how it has ended.
func tellEnd(ctx context.Context, c *cobra.Command, a *asks, id string) (client.Task, error) {
	t, err := (&waiter{daemon: a.client(), stderr: c.ErrOrStderr(), id: id}).wait(ctx)
	if err != nil {
		return t, err
	}
	return t, a.print(c.OutOrStdout(), t, func(w io.Writer) { fmt.Fprintf(w, "%s: %s\n", t.Text, t.State) })
}
