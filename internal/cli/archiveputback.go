// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/image"
)

// putBackFlags are those of tandem archive put-back.
type putBackFlags struct {
	client.PutBackRequest
	at  momentFlags
	ssh string
}

func putBackCommand() *cobra.Command {
	var f putBackFlags
	c := asking("put-back NAME PATH --at TIME", "Make files in a running guest as they were at any second", 2, 2, "the name of a VM, and a path in the guest", f.run)
	c.Long = "Writes the files that were changed or deleted since then, with their owners, ACLs and extended attributes. Files that were\n" +
		"added since are listed and kept. The result is compared with the moment, and the exit code is 1 if it differs. The command\n" +
		"then names the moment that undoes it. A full disk or an interruption leaves each file either put back or unchanged.\n\n" +
		"The guest needs qemu-guest-agent or an SSH server, and perl, which every Debian has. If a program has one of the files open for\n" +
		"writing, nothing is changed unless you give --force."
	c.Example = "  tandem archive put-back files /srv/share --at 14:00 --dry-run\n  tandem archive put-back files /srv/share --at 14:00 --remove-added"
	f.at.add(c, "at", "moment at which the files were right")
	c.Flags().BoolVar(&f.DryRun, "dry-run", false, "only list what would be done")
	c.Flags().BoolVar(&f.RemoveAdded, "remove-added", false, "also remove the files that were added since")
	c.Flags().BoolVar(&f.Force, "force", false, "also replace and remove files that are open for writing; what their programs write from then on is lost")
	c.Flags().StringVar(&f.ssh, "ssh", "", "write through ssh to this destination, such as root@files, instead of the guest agent; the work then ends with this command")
	return c
}

func (f *putBackFlags) run(ctx context.Context, c *cobra.Command, a *asks, list []string) (err error) {
	vm := list[0]
	f.Path = client.GuestName(list[1])
	switch f.Moment, err = f.at.required(); {
	case err != nil:
		return err
	case f.Time.IsZero():
		return usageError{errors.New("--at must be a time at which the files were right, such as '3h ago'")}
	case !strings.HasPrefix(list[1], "/"):
		return usageError{fmt.Errorf("%.200q is not an absolute path: begin it with /", list[1])}
	}
	var r client.PutBackReport
	if f.ssh != "" {
		r, err = putBackOverSSH(c, a, vm, f.ssh, f.PutBackRequest)
	} else {
		r, err = f.asTask(ctx, a.waiter(c.ErrOrStderr()), vm)
	}
	if r.Time.IsZero() {
		return err
	}
	if err != nil {
		r.Error = err.Error()
	}
	return cmp.Or(a.print(c.OutOrStdout(), r, func(w io.Writer) { f.describe(c, w, vm, r) }), err)
}

// asTask shows the task while it waits for the answer. If a restart of the daemon loses that, the task still has the summary.
func (f *putBackFlags) asTask(ctx context.Context, w *waiter, vm string) (r client.PutBackReport, err error) {
	answered := false
	err = w.ask(ctx, func(ctx context.Context) (err error) {
		defer w.showMeanwhile(ctx)()
		r, err = w.daemon.PutBack(ctx, vm, f.PutBackRequest)
		answered = err == nil
		return err
	})
	if err == nil && !answered {
		err = w.waitUnless(ctx, false, &r.PutBackSummary)
	} else if r.Error != "" {
		err = errors.New(r.Error)
	}
	return r, err
}

func (f *putBackFlags) describe(c *cobra.Command, w io.Writer, vm string, r client.PutBackReport) {
	for _, p := range r.Paths {
		fmt.Fprintf(w, "%-8s %s  (%s)\n", p.Action, p.Path, strings.Join(p.Why, ", "))
	}
	if more := r.Restore + r.Added - len(r.Paths); more > 0 {
		fmt.Fprintf(w, "This list leaves out %s: tandem archive diff lists all.\n", counted(more, "path"))
	}
	warn := warnOnce(c)
	for _, text := range r.Warnings {
		warn(text)
	}
	if r.Error == "" {
		fmt.Fprintln(w, f.summary(r.PutBackSummary))
	}
	if !r.Undo.IsZero() {
		undo := []string{"tandem", "archive", "put-back", vm, cmp.Or(r.Path.String(), string(f.Path)), "--at", exactTime(r.Undo), "--remove-added"}
		if f.ssh != "" {
			undo = append(undo, "--ssh", f.ssh)
		}
		fmt.Fprintln(w, "To undo this:", quoted(undo))
	}
}

func (f *putBackFlags) summary(s client.PutBackSummary) string {
	put, removed, kept, checked := "Put back", "Removed", "Kept", ", and checked the result"
	if f.DryRun {
		put, removed, kept, checked = "Would put back", "Would remove", "Would keep", ""
	}
	text := fmt.Sprintf("%s %s with %s as of %s%s.", put, counted(s.Restore, "path"), image.Bytes(s.Bytes), exactTime(s.Time), checked)
	if s.Restore == 0 {
		text = fmt.Sprintf("Nothing was changed or deleted since %s.", exactTime(s.Time))
	}
	switch {
	case s.Added == 0:
		return text
	case f.RemoveAdded:
		return fmt.Sprintf("%s\n%s %s.", text, removed, counted(s.Added, "added path"))
	}
	return fmt.Sprintf("%s\n%s %s, which --remove-added removes.", text, kept, counted(s.Added, "added path"))
}
