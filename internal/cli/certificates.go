// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/base/async"
)

// certificatesCommand is about what hosts know each other by.
func certificatesCommand() *cobra.Command {
	c := asking("certificates", "List the certificates of the cluster's CA and hosts; hosts renew theirs automatically", 0, 0, "no arguments",
		func(ctx context.Context, c *cobra.Command, a *asks, _ []string) error {
			list, err := a.client().Certificates(ctx)
			if err != nil {
				return err
			}
			return a.print(c.OutOrStdout(), list, func(w io.Writer) {
				fmt.Fprintln(w, "OF\tEXPIRES\tSTATE\t")
				for _, i := range list {
					fmt.Fprintf(w, "%s\t%s\t%s\t\n", cmp.Or(i.Name, "(CA)"), minute(i.Until), i.State)
				}
			})
		})
	rotate := asking("rotate", "Replace the cluster's CA and all host and VM certificates, without downtime", 0, 0, "no arguments",
		func(ctx context.Context, c *cobra.Command, a *asks, _ []string) error {
			if err := a.client().Rotate(ctx); err != nil {
				return err
			}
			if err := settled(ctx, a.client()); err != nil {
				return err
			}
			fmt.Fprintln(c.ErrOrStderr(), "The cluster has a new CA, and no longer trusts the old one. A machine that is off gets its certificate when it returns.")
			return nil
		})
	var yes bool
	revoke := asking("revoke NODE", "Remove a host whose key was stolen, even if it is still online, and replace the CA", 1, 1, "the name of a node",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			force := func() error { return a.client().ForceRemoveNode(ctx, list[0], true) }
			if err := confirmLoss(c.ErrOrStderr(), list[0], yes, a.client().Revoke(ctx, list[0]), force); err != nil {
				return err
			}
			return settled(ctx, a.client())
		})
	revoke.Long = "The other daemons refuse the host immediately, and etcd refuses it when the command ends. The host\n" +
		"must not run any copies of VMs: evacuate it first, or disconnect it and run tandem cluster dead. To\n" +
		"add the host back, remove its state directory and join it again."
	addAcceptLoss(revoke, &yes)
	c.AddCommand(rotate, revoke)
	return c
}

// rotationTime is how long a rotation is waited for. It goes on without us.
const rotationTime = 5 * time.Minute

// settled waits until no host that is heard goes by an old CA. A daemon that enters the
// cluster again can't say.
func settled(ctx context.Context, c *client.Client) error {
	for end := time.Now().Add(rotationTime); time.Now().Before(end); {
		list, err := c.Certificates(ctx)
		if err == nil && !slices.ContainsFunc(list, func(i client.CertificateInfo) bool { return i.Under }) {
			return nil
		}
		if !async.Sleep(ctx, pollEvery) {
			return ctx.Err()
		}
	}
	return errors.New("an old CA is still trusted: tandem cluster certificates shows by which hosts")
}
