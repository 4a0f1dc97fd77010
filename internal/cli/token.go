// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"tandem/client"
)

// tokenCommand is about tokens of both kinds: those that let hosts join, and those of the
// HTTP API.
func tokenCommand() *cobra.Command {
	withdraw := false
	c := asking("token", "Print a join token that is valid for one day; the subcommands manage API tokens", 0, 0, "no arguments",
		func(ctx context.Context, c *cobra.Command, a *asks, _ []string) error {
			if withdraw {
				return a.client().WithdrawTokens(ctx)
			}
			awaitNewCA(ctx, c.ErrOrStderr(), a.client())
			token, err := a.client().Token(ctx)
			return tellToken(c.OutOrStdout(), a, token, err)
		})
	c.Flags().BoolVar(&withdraw, "withdraw", false, "invalidate all join tokens printed so far, instead of printing one")
	c.AddCommand(tokenCreate(),
		asking("list", "List the tokens of the HTTP API", 0, 0, "no arguments",
			func(ctx context.Context, c *cobra.Command, a *asks, _ []string) error {
				list, err := a.client().Tokens(ctx)
				if err != nil {
					return err
				}
				return a.print(c.OutOrStdout(), list, func(w io.Writer) {
					fmt.Fprintln(w, "ID\tNAME\tROLE\tMADE\tEXPIRES\t")
					for _, t := range list {
						fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t\n", t.ID, t.Name, roleOf(t), minute(t.Made), minute(t.Expires))
					}
				})
			}),
		asking("revoke ID", "Revoke a token of the HTTP API", 1, 1, "the ID of a token: tandem cluster token list shows it",
			func(ctx context.Context, _ *cobra.Command, a *asks, list []string) error {
				return a.client().RevokeToken(ctx, list[0])
			}))
	return c
}

func roleOf(t client.Token) string {
	text := t.Role.String()
	if t.NoConsole {
		text += ", no consoles"
	}
	if t.Limited() {
		text += ", VMs " + strings.Join(t.VMs, " ")
	}
	if len(t.Images) > 0 {
		text += ", images " + strings.Join(t.Images, " ")
	}
	return text
}

func minute(t time.Time) string {
	if t.IsZero() {
		return "never"
	}
	return t.Local().Format("2006-01-02 15:04")
}

func tokenCreate() *cobra.Command {
	var role string
	var q client.TokenRequest
	var expires time.Duration
	c := asking("create --role ROLE", "Create a token for the HTTP API and the dashboard", 0, 0, "no arguments",
		func(ctx context.Context, c *cobra.Command, a *asks, _ []string) (err error) {
			if role == "" {
				return usageError{errors.New("--role is missing: choose view, operate or admin")}
			}
			if q.Role, err = client.ParseRole(role); err != nil {
				return usageError{fmt.Errorf("--role: %w", err)}
			}
			if c.Flags().Changed("expires") && expires < time.Second {
				return usageError{fmt.Errorf("--expires %v: give at least 1s", expires)}
			}
			if err := q.Check(); err != nil {
				return usageError{err}
			}
			if !q.Lasting {
				q.Seconds = int64(cmp.Or(expires, client.DefaultTokenLife) / time.Second)
			}
			t, err := a.client().CreateToken(ctx, q)
			if err != nil {
				return err
			}
			return a.print(c.OutOrStdout(), t, func(w io.Writer) { fmt.Fprintln(w, t.Text) })
		})
	c.Long = "The view role has read-only access. The operate role can also start, stop and migrate VMs, evacuate\n" +
		"hosts and, unless --no-console is given, open consoles, where many guests offer a root shell. The\n" +
		"admin role can also create and delete VMs, hosts and tokens.\n\n" +
		"With --vm the token sees and changes only the VMs whose names match, and nothing that belongs to\n" +
		"the whole cluster. As an admin it creates VMs only with replicated disks, and only from images\n" +
		"whose names match --vm or --image.\n\n" +
		"The token is printed only once. The cluster stores only its hash. The status warns a week before a\n" +
		"token of 30 days or more expires."
	f := c.Flags()
	f.StringVar(&role, "role", "", "view, operate or admin")
	f.StringVar(&q.Name, "name", "", "label that says who the token is for; default: the role")
	f.BoolVar(&q.NoConsole, "no-console", false, "let an operator manage VMs but not see or change the inside of a guest")
	f.StringArrayVar(&q.VMs, "vm", nil, "limit the token to the VMs whose names match this pattern, in which * stands for any characters; may be repeated")
	f.StringArrayVar(&q.Images, "image", nil, "with --vm: also let it create VMs from the images whose names match this pattern; may be repeated")
	f.DurationVar(&expires, "expires", 0, "lifetime of the token, for example 24h or 365d; default: 90d")
	f.BoolVar(&q.Lasting, "never-expires", false, "keep the token valid until it is revoked")
	c.MarkFlagsMutuallyExclusive("expires", "never-expires")
	return c
}

// awaitNewCA waits a while if the cluster is replacing its CA, as it does after a host was removed. Its daemons restart their
// listeners for that, so a join would fail. Any other trouble is left to the request that follows.
func awaitNewCA(ctx context.Context, w io.Writer, daemon *client.Client) {
	if !mayChangeCA(ctx, daemon) {
		return
	}
	fmt.Fprintln(w, "waiting until the hosts are connected and have the cluster's current CA")
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	_ = settled(ctx, daemon)
}

// mayChangeCA reports whether the cluster or one of its hosts is changing to a new CA. In the last step of that the daemons
// reconnect one after another, and meanwhile they can't tell.
func mayChangeCA(ctx context.Context, daemon *client.Client) bool {
	list, err := daemon.Certificates(ctx)
	if f, failed := errors.AsType[client.Failure](err); failed && f.Code == http.StatusServiceUnavailable {
		info, err := daemon.Info(ctx)
		return err == nil && info.Cluster != ""
	}
	return slices.ContainsFunc(list, func(i client.CertificateInfo) bool {
		known := i.Until.Unix() > 0 // a machine that is off may never have reported its certificate
		return i.Under && known
	})
}
