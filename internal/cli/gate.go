// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"tandem/client"
)

// gate stands before each command that destroys data. It says what would be lost, and gets a yes from a flag or at a terminal.
type gate struct {
	yes       bool
	otherwise string // what the user can do instead of accepting the loss; may be empty

	since client.Release // the first release whose daemon names this loss
}

func (g *gate) add(c *cobra.Command, help string) { c.Flags().BoolVar(&g.yes, "yes", false, help) }

// pass asks the daemon what a request would destroy, and returns that request in the form that the user has agreed to.
func (g *gate) pass(ctx context.Context, c *cobra.Command, request func(context.Context) error) (func(context.Context) error, error) {
	if !g.yes {
		found, err := g.dryRun(ctx, request)
		if errors.Is(err, client.ErrOlder) {
			found.Lost, err = []string{unknownLoss}, nil
		}
		if err != nil || len(found.Lost) == 0 {
			return request, err // the daemon still refuses it if there is a loss by then
		}
		if err := g.accept(ctx, c, found.Lost...); err != nil {
			return nil, err
		}
	}
	return func(ctx context.Context) error { return request(client.Confirmed(ctx)) }, nil
}

const unknownLoss = "data may be lost, and the daemon on this host is too old to say which until it is restarted"

func (g *gate) dryRun(ctx context.Context, request func(context.Context) error) (client.Consequences, error) {
	found, err := client.DryRun(ctx, request)
	if err == nil && found.Release < g.since {
		err = client.ErrOlder
	}
	return found, err
}

// do is pass, and makes the request.
func (g *gate) do(ctx context.Context, c *cobra.Command, request func(context.Context) error) error {
	request, err := g.pass(ctx, c, request)
	if err != nil {
		return err
	}
	return request(ctx)
}

// ifAsked is do for a request that seldom destroys anything. It makes no dry run, and so does not ask because a daemon is too old for one.
func (g *gate) ifAsked(ctx context.Context, c *cobra.Command, request func(context.Context) error) error {
	err := request(ctx)
	why, asks := client.Unconfirmed(err)
	if !asks {
		return err
	}
	if err := g.accept(ctx, c, why); err != nil {
		return err
	}
	return request(client.Confirmed(ctx))
}

// accept fails unless the user accepts the losses.
func (g *gate) accept(ctx context.Context, c *cobra.Command, lost ...string) error {
	if g.yes {
		return nil
	}
	in, _ := c.InOrStdin().(*os.File)
	if in == nil || !term.IsTerminal(int(in.Fd())) {
		remedy := "Add --yes to accept that"
		if g.otherwise != "" {
			remedy += ", or " + g.otherwise
		}
		return usageError{fmt.Errorf("%s. %s", strings.Join(lost, "; "), remedy)}
	}
	for _, loss := range lost {
		fmt.Fprintf(c.ErrOrStderr(), "warning: %s\n", loss)
	}
	if !askYesOrNo(ctx, in, c.ErrOrStderr(), "Do you accept that?") {
		return errors.New("nothing was changed")
	}
	return nil
}
