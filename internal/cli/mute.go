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
	"tandem/internal/base/moment"
	"tandem/internal/cluster/condition"
)

func muteCommand() *cobra.Command {
	var reason, length string
	c := asking("mute [CONDITION]", "Keep a VM or a condition out of the exit status and the messages, or list the mutes", 0, 1, "the name of a VM or the ID of a condition",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			if len(list) == 0 && (reason != "" || length != "") {
				return usageError{errors.New("give the name of a VM, or the ID of a condition, which tandem status shows in brackets")}
			}
			if len(list) == 0 {
				return listMutes(ctx, c.OutOrStdout(), a)
			}
			if strings.TrimSpace(reason) == "" {
				return usageError{errors.New("--reason is missing: say why, so that your colleagues know")}
			}
			q := client.MuteRequest{Reason: reason}
			if c.Flags().Changed("for") {
				d, err := time.ParseDuration(moment.InHours(length))
				if err != nil || d < time.Second {
					return usageError{fmt.Errorf("--for %.40q: give a time such as 30m, 2h or 7d", length)}
				}
				q.Seconds = int64(d / time.Second)
			}
			m, err := a.client().Mute(ctx, list[0], q)
			if err != nil {
				return err
			}
			if m.Warning != "" {
				fmt.Fprintln(c.ErrOrStderr(), "warning:", m.Warning)
			}
			return a.print(c.OutOrStdout(), m, func(w io.Writer) { fmt.Fprintf(w, "%s is %s\n", m.Condition, m) })
		})
	c.Long = c.Short + ".\n\nThe condition stays visible, and all others are reported as usual. The mute survives restarts and\n" +
		"moves. Without --for it lasts until the condition has been gone for a minute. With --for you can also\n" +
		"mute a condition before it arises. A shorter ID, such as check-failing:db, covers all conditions below it.\n\n" +
		"For planned work, mute the whole VM, which needs --for. That also suspends --on-check-failure reboot\n" +
		"and --on-poweroff start. Failovers still happen."
	c.Example = "  tandem mute db --for 1h --reason 'database upgrade'\n  tandem mute witness-down:w --for 2h --reason 'new power supply'\n  tandem mute duplicate-address:db:10.0.0.60 --reason 'shared with the load balancer'"
	c.Flags().StringVar(&reason, "reason", "", "why the condition is muted; everybody who sees the condition sees this")
	c.Flags().StringVar(&length, "for", "", "how long, such as 2h or 7d; default: until the condition ends")
	return c
}

func listMutes(ctx context.Context, out io.Writer, a *asks) error {
	mutes, err := a.client().Mutes(ctx)
	if err != nil {
		return err
	}
	return a.print(out, mutes, func(w io.Writer) {
		fmt.Fprintln(w, "CONDITION\tUNTIL\tBY\tREASON")
		for _, m := range mutes {
			until := "it ends"
			if !m.Until.IsZero() {
				until = m.Until.Local().Format(time.DateTime)
			}
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", m.Condition, until, cmp.Or(m.By, "-"), m.Reason)
		}
	})
}

func unmuteCommand() *cobra.Command {
	return asking("unmute CONDITION", "Report a muted VM or condition again", 1, 1, "the name of a VM or the ID of a condition",
		func(ctx context.Context, _ *cobra.Command, a *asks, list []string) error {
			return a.client().Unmute(ctx, list[0])
		})
}

func explainCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "explain [CONDITION]",
		Short:   "Say what a condition means and what to do about it, or list all kinds",
		Example: "  tandem explain no-backup\n  tandem explain check-failing:db:redis",
		Args:    args(0, 1, "the kind or the ID of a condition"),
		RunE: func(c *cobra.Command, list []string) error {
			w := c.OutOrStdout()
			if len(list) == 0 {
				for _, m := range condition.Table {
					printWrapped(w, fmt.Sprintf("%-22s", m.Kind), m.Means)
				}
				return nil
			}
			kind, _, _ := strings.Cut(list[0], ":")
			m := condition.Of(client.ConditionKind(strings.ToLower(kind)))
			if m.Kind == "" {
				return usageError{fmt.Errorf("there is no kind of condition %.40q: tandem explain lists them", kind)}
			}
			fmt.Fprintf(w, "%s (%s)\n", m.Kind, m.Severity)
			for _, text := range []string{m.Means, m.Effect(), m.Advice()} {
				printWrapped(w, "  ", text)
			}
			if m.Guide != "" {
				fmt.Fprintf(w, "\n    %s\n\n  The manual has more in %s\n", strings.Join(m.Commands, "\n    "), m.Guide)
				fmt.Fprintln(w, "  The dashboard serves it at /manual/, and the package has it in /usr/share/doc/tandem/docs.")
			}
			return nil
		},
	}
}
