// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/base/moment"
)

func auditCommand() *cobra.Command {
	var q client.AuditQuery
	var since, until string
	c := asking("audit [VM]", "List who has done what, when, from where and with which result", 0, 1, "the name of a VM",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) (err error) {
			if q.Since, err = moment.Parse(cmp.Or(since, "latest"), time.Now()); err != nil {
				return usageError{fmt.Errorf("--since: %w", err)}
			}
			if q.Until, err = moment.Parse(cmp.Or(until, "latest"), time.Now()); err != nil {
				return usageError{fmt.Errorf("--until: %w", err)}
			}
			q.VM = strings.Join(list, "")
			entries, err := a.client().Audit(ctx, q)
			if err != nil {
				return err
			}
			if len(entries) > 0 && len(entries) == q.Limit {
				fmt.Fprintf(c.ErrOrStderr(), "These are the newest %d entries; --limit and --until show older ones.\n", q.Limit)
			}
			return a.print(c.OutOrStdout(), entries, func(w io.Writer) { printAudit(w, entries) })
		})
	c.Long = c.Short + ".\n\nThe audit trail has changes, refusals, logins and each look into a guest. Every server keeps a copy,\n" +
		"which also covers VMs that were deleted and servers that are lost. A request of the dashboard or the API is shown as\n" +
		"the command that makes it, and --format json has the request itself."
	c.Example = "  tandem audit db\n  tandem audit --by alice --since '7d ago'\n  tandem audit --kind refusal --format json"
	c.Flags().StringVar(&q.By, "by", "", "only users and tokens whose name contains this")
	c.Flags().StringVar((*string)(&q.Kind), "kind", "", "only one kind of entry: change, look, login or refusal")
	c.Flags().StringVar(&since, "since", "", "only from this time, such as '2h ago' or 'yesterday 23:10'")
	c.Flags().StringVar(&until, "until", "", "only up to this time")
	c.Flags().IntVar(&q.Limit, "limit", 100, "how many of the newest entries to list")
	return c
}

func printAudit(w io.Writer, entries []client.AuditEntry) {
	fmt.Fprintln(w, "TIME\tWHO\tFROM\tHOST\tRESULT\tCOMMAND")
	for _, e := range entries {
		what := cmp.Or(e.Command, e.Request)
		if e.Omitted > 0 {
			what += fmt.Sprintf(" (after %d more that were only counted)", e.Omitted)
		}
		cells := []string{e.Time.Local().Format(time.DateTime), e.By, e.From, cmp.Or(e.Host, "-"), auditResult(e.Status), what}
		for i, cell := range cells { // another machine may have written it
			cells[i] = strings.Join(strings.FieldsFunc(cell, func(r rune) bool { return !unicode.IsPrint(r) }), " ")
		}
		fmt.Fprintln(w, strings.Join(cells, "\t"))
	}
}

func auditResult(status int) string {
	switch {
	case status == 0:
		return "no answer"
	case status < http.StatusBadRequest:
		return "ok"
	case status < http.StatusInternalServerError:
		return fmt.Sprintf("refused (%d)", status)
	}
	return fmt.Sprintf("failed (%d)", status)
}
