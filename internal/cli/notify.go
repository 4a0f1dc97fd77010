// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/base/textfile"
)

const targetName = "the name of a target"

func notifyCommand() *cobra.Command {
	c := &cobra.Command{Use: "notify", Short: "Send mail or call webhooks when something fails",
		Long: "The cluster reports VMs that are down, failovers, lost and regained protection, outages, crashes, damaged or full\n" +
			"disks and failed snapshots. What happens within 15 seconds becomes one message, and its end becomes one all-clear.\n" +
			"A heartbeat lets an outside service notice that the whole site is dead."}
	return group(c, notifyAdd(), notifyList(), notifyTest(),
		asking("remove NAME", "Stop sending notifications to a target", 1, 1, targetName, func(ctx context.Context, _ *cobra.Command, a *asks, list []string) error {
			return a.client().RemoveNotificationTarget(ctx, list[0])
		}))
}

// targetFields has the API's name for each flag of notify add.
var targetFields = map[string]string{"webhook": "webhook", "webhook-format": "webhook_format", "mail": "to", "smtp": "smtp", "from": "from",
	"password-file": "password", "remind": "remind_seconds", "monthly-report": "monthly_report", "heartbeat": "heartbeat", "every": "every_seconds"}

// changesTarget reports whether the flags need not be complete, because they change a part of a target that exists.
func changesTarget(ctx context.Context, c *cobra.Command, a *asks, t client.NotifyTarget) bool {
	if t.Webhook != "" || t.Heartbeat != "" || !slices.ContainsFunc(slices.Collect(maps.Keys(targetFields)), c.Flags().Changed) {
		return false
	}
	known, _ := a.client().NotificationTargets(ctx) // without the list, the flags must be complete
	return slices.ContainsFunc(known, func(k client.NotificationTarget) bool { return k.Name == t.Name })
}

func notifyAdd() *cobra.Command {
	var t client.NotifyTarget
	var passwordFile, format string
	var every, remind time.Duration
	c := asking("add NAME", "Add a target of notifications, or change the one of that name", 1, 1, targetName,
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) (err error) {
			if t.Name = list[0]; passwordFile != "" {
				if t.Password, err = readMailPassword(passwordFile, c.InOrStdin()); err != nil {
					return err
				}
			}
			if t.Webhook, err = secretOf(c, t.Webhook, "URL of the webhook"); err != nil {
				return err
			}
			if t.Heartbeat, err = secretOf(c, t.Heartbeat, "URL of the heartbeat"); err != nil {
				return err
			}
			if format != "" {
				if t.Webhook == "" {
					return usageError{errors.New("--webhook-format is only for a webhook: give --webhook too")}
				}
				t.Webhook = client.WithFormat(t.Webhook, client.WebhookFormat(format))
			}
			t.EverySeconds, t.RemindSeconds = int64(math.Ceil(every.Seconds())), int64(math.Ceil(remind.Seconds()))
			if err := t.Check(); err != nil && !changesTarget(ctx, c, a, t) {
				return usageError{err}
			}
			return a.client().SetNotificationTarget(keepingUnset(ctx, c, targetFields), t)
		})
	c.Example = "  tandem notify add ops --mail ops@example.org --smtp mail.example.org\n  tandem notify add chat --webhook -\n" +
		"  tandem notify add phone --webhook - --webhook-format ntfy --remind 4h <url.txt\n" +
		"  tandem notify add outside --heartbeat -"
	f := c.Flags()
	f.StringVar(&t.Webhook, "webhook", "", "URL to which each message is posted; - asks for it or reads it from standard input, which hides it from other users")
	f.StringVar(&format, "webhook-format", "", "json, slack, teams, discord or ntfy; default: that of the service in the URL, or else json")
	f.StringArrayVar(&t.To, "mail", nil, "address of a recipient; repeat it for several")
	f.StringVar(&t.SMTP, "smtp", "", "mail server: HOST[:PORT], smtp://USER@HOST[:PORT] with STARTTLS, or smtps://[USER@]HOST[:PORT]")
	f.StringVar(&t.From, "from", "", "address of the sender; default: the first recipient")
	f.StringVar(&passwordFile, "password-file", "", "file with the password for the mail server; - reads it from standard input")
	f.DurationVar(&remind, "remind", 0, "repeat the open problems after this time without a message; default: never")
	f.BoolVar(&t.MonthlyReport, "monthly-report", false, "also send the availability of the VMs after each month, beginning with the last one")
	f.StringVar(&t.Heartbeat, "heartbeat", "", "URL that each machine requests while the cluster works, such as that of Healthchecks.io or Uptime Kuma; - as for --webhook")
	f.DurationVar(&every, "every", 0, "period of the heartbeat; default: 1m")
	return c
}

func readMailPassword(path string, stdin io.Reader) (string, error) {
	if path != "-" {
		f, err := os.Open(path)
		if err != nil {
			return "", fmt.Errorf("--password-file: %w", err)
		}
		defer f.Close()
		stdin = f
	}
	b, err := io.ReadAll(io.LimitReader(stdin, 1<<16))
	if err != nil {
		return "", fmt.Errorf("--password-file: %w", err)
	}
	password, err := textfile.Secret(b)
	if err != nil {
		return "", fmt.Errorf("--password-file: %w", err)
	}
	return password, nil
}

func notifyList() *cobra.Command {
	return asking("list", "List the targets of notifications", 0, 0, "no arguments", func(ctx context.Context, c *cobra.Command, a *asks, _ []string) error {
		list, err := a.client().NotificationTargets(ctx)
		if err != nil {
			return err
		}
		return a.print(c.OutOrStdout(), list, func(w io.Writer) {
			fmt.Fprintln(w, "NAME\tADDRESS\tWAITING\tTROUBLE\t")
			for _, t := range list {
				fmt.Fprintf(w, "%s\t%s\t%d\t%s\t\n", t.Name, addressAndPeriod(t), t.Waiting, cmp.Or(t.Trouble, "-"))
			}
		})
	})
}

func addressAndPeriod(t client.NotificationTarget) string {
	if t.MonthlyReport {
		t.Address += " (monthly report)"
	}
	switch {
	case t.EverySeconds > 0:
		return fmt.Sprintf("%s (heartbeat every %v)", t.Address, time.Duration(t.EverySeconds)*time.Second)
	case t.RemindSeconds > 0:
		return fmt.Sprintf("%s (reminder every %v)", t.Address, time.Duration(t.RemindSeconds)*time.Second)
	}
	return t.Address
}

func notifyTest() *cobra.Command {
	c := asking("test [NAME]", "Send a test message from this host", 0, 1, targetName, func(ctx context.Context, c *cobra.Command, a *asks, names []string) error {
		if len(names) == 0 {
			list, err := a.client().NotificationTargets(ctx)
			if err != nil {
				return err
			}
			for _, t := range list {
				names = append(names, t.Name)
			}
		}
		if len(names) == 0 {
			return errors.New("the cluster has no target of notifications: add one with tandem notify add")
		}
		var failed error
		for _, name := range names {
			err := a.client().TestNotificationTarget(ctx, name)
			if failed = errors.Join(failed, err); err == nil && a.format == "text" {
				fmt.Fprintln(c.OutOrStdout(), "The test message was sent to "+name+".")
			}
		}
		return failed
	})
	c.Long = "Without a name, the message goes to all targets. Any machine may have to send a notification, so run this on each.\n" +
		"A target of heartbeats gets a heartbeat."
	return c
}
