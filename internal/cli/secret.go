// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"tandem/client"
	"tandem/internal/base/textfile"
)

func secretCommand() *cobra.Command {
	set := asking("set NAME SECRET", "Store a password for a VM's checks, from standard input", 2, 2, "the name of a VM and a name for the secret",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			value, err := readSecret(c)
			if err != nil {
				return err
			}
			return a.client().SetSecret(ctx, list[0], client.SecretRequest{Name: list[1], Value: value})
		})
	set.Example = "  tandem secret set db redis <password.txt\n" +
		`  tandem set db --check 'tcp:6379,send=AUTH $SECRET\r\nPING\r\n,expect=PONG,secret=redis'`
	show := asking("list NAME", "List the names of a VM's secrets", 1, 1, "the name of a VM",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			names, err := a.client().Secrets(ctx, list[0])
			if err != nil {
				return err
			}
			return a.print(c.OutOrStdout(), names, func(w io.Writer) {
				for _, name := range names {
					fmt.Fprintln(w, name)
				}
			})
		})
	show.Example = "  tandem secret list db"
	remove := asking("delete NAME SECRET", "Remove a secret that no check uses", 2, 2, "the name of a VM and the name of a secret",
		func(ctx context.Context, _ *cobra.Command, a *asks, list []string) error {
			return a.client().DeleteSecret(ctx, list[0], list[1])
		})
	remove.Example = "  tandem secret delete db redis"
	return group(&cobra.Command{Use: "secret", Short: "Keep the passwords of checks where the API never returns them", Example: set.Example},
		set, show, remove)
}

// fromInput stands for a secret that comes from standard input, because all users can read a command's arguments.
const fromInput = "-"

// secretOf returns the value of a flag or an argument, or reads it if that is fromInput.
func secretOf(c *cobra.Command, given, name string) (string, error) {
	if given != fromInput {
		return given, nil
	}
	return readNamedSecret(c, name)
}

// readSecret asks for a password at a terminal, and otherwise reads it from standard input.
func readSecret(c *cobra.Command) (string, error) { return readNamedSecret(c, "Secret") }

func readNamedSecret(c *cobra.Command, name string) (string, error) {
	if f, ok := c.InOrStdin().(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		return askPassword(c.Context(), f, c.ErrOrStderr(), name+": "), c.Context().Err()
	}
	b, err := io.ReadAll(io.LimitReader(c.InOrStdin(), 8<<10)) // the daemon refuses what is too long
	if err != nil {
		return "", err
	}
	secret, err := textfile.Secret(b)
	if err != nil {
		return "", fmt.Errorf("standard input: %w", err)
	}
	return secret, nil
}
