// SPDX-License-Identifier: Apache-2.0

// Package cli is the command tandem: flags in, packages called, tables and
// errors out. A command ends with 0, with 1 for a failure or with 2 for wrong
// usage; tandem run ends with what the guest gave the test device.
package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"tandem/internal/cli/assemble"
	"tandem/internal/host/control/server"
)

// exitError carries an exit code without a message of its own.
type exitError int

func (e exitError) Error() string { return fmt.Sprintf("exit status %d", int(e)) }

// usageError is wrong usage: exit code 2.
type usageError struct{ error }

func isUsage(err error) bool { return errors.As(err, new(usageError)) || assemble.IsUsage(err) }

// Main runs the command and returns its exit code.
func Main(args []string) int {
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) { // by nohup
		signals = append(signals, syscall.SIGHUP)
	}
	server.Program = readBuild().String()
	ctx, stop := signal.NotifyContext(context.Background(), signals...)
	defer stop()
	root := newRoot()
	root.SetArgs(args)
	err := root.ExecuteContext(ctx)
	var exit exitError
	switch {
	case err == nil:
		return 0
	case errors.As(err, &exit):
		return int(exit)
	case isUsage(err):
		fmt.Fprintf(os.Stderr, "tandem: %v\n", err)
		return 2
	}
	fmt.Fprintf(os.Stderr, "tandem: %v\n", err)
	return 1
}

func newRoot() *cobra.Command {
	root := &cobra.Command{
		Use:   "tandem",
		Short: "Fault-tolerant virtual machines by deterministic replay",
		Long: "tandem runs a virtual machine on two hosts at once, as a primary and a backup in virtual lockstep.\n" +
			"If the primary's host fails, the backup continues from the same instruction. Unlike high\n" +
			"availability that restarts the VM, this failover keeps TCP connections open, loses no acknowledged\n" +
			"write, and is invisible to the guest.",
		SilenceErrors: true,
		SilenceUsage:  true,
	}
	root.SetFlagErrorFunc(flagError)
	group(root, runCommand(), recordCommand(), replayCommand(), imageCommand(), storeCommand(), switchCommand(),
		replicaCommand(), demoCommand(), versionCommand(), nodeCommand(), witnessCommand(), clusterCommand(), nodesCommand(), topCommand(), reportCommand(), notifyCommand())
	root.AddCommand(vmCommands()...)
	root.AddCommand(doctorCommand(), benchCommand(), bundleCommand(), manCommand())
	root.InitDefaultCompletionCmd()
	arrange(root)
	finish(root)
	return root
}

// kinds are the types of flags as people call them.
var kinds = map[string]string{"int": "number", "bool": "true or false", "duration": "duration like 300ms or 5s, or with m, h, d or w"}

// group makes c a command that only has others: alone it prints its help.
func group(c *cobra.Command, others ...*cobra.Command) *cobra.Command {
	c.AddCommand(others...)
	c.Args = func(c *cobra.Command, a []string) error {
		if len(a) == 0 {
			return nil
		}
		hint := ""
		if near := c.SuggestionsFor(a[0]); len(near) > 0 {
			hint = fmt.Sprintf(", perhaps you meant %s", strings.Join(near, " or "))
		}
		return usageError{fmt.Errorf("%s has no command %q%s; see %s --help", c.CommandPath(), a[0], hint, c.CommandPath())}
	}
	c.SuggestionsMinimumDistance = 2
	c.RunE = func(c *cobra.Command, _ []string) error { return c.Help() }
	return c
}

// args checks the number of arguments as usage.
func args(min, max int, what string) cobra.PositionalArgs {
	return func(c *cobra.Command, a []string) error {
		if len(a) < min || len(a) > max {
			return usageError{fmt.Errorf("%s needs %s; see %s --help", c.CommandPath(), what, c.CommandPath())}
		}
		return nil
	}
}
