// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"tandem/client"
)

func fenceCommand() *cobra.Command {
	remove := asking("delete NODE", "Remove the fence device of a server", 1, 1, "the name of a node",
		func(ctx context.Context, _ *cobra.Command, a *asks, list []string) error {
			return a.client().DeleteFenceDevice(ctx, list[0])
		})
	remove.Example = "  tandem fence delete b"
	return group(&cobra.Command{Use: "fence", Short: "Let two servers switch each other off, for a failover without a witness", Example: "  tandem fence list"},
		fenceSet(), fenceTest(), fenceList(), remove)
}

func fenceSet() *cobra.Command {
	const mostOptions = 32
	var password bool
	c := asking("set NODE AGENT [OPTION=VALUE...]", "Store the device that switches a server's power", 2, 2+mostOptions, "the name of a node and of a fence agent",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) (err error) {
			d := client.FenceDevice{Agent: list[1], Options: map[string]string{}}
			for at, option := range list[2:] {
				name, value, found := strings.Cut(option, "=")
				if !found {
					return usageError{fmt.Errorf("option %d has no value: write it like ip=10.0.0.12 or lanplus=1", at+1)}
				}
				d.Options[strings.ReplaceAll(strings.ToLower(name), "-", "_")] = value
			}
			if password {
				if d.Options["password"], err = readSecret(c); err != nil {
					return err
				}
			}
			if _, given := d.Options["password"]; !given {
				ctx = client.Keeping(ctx, "password")
			}
			if err := a.client().SetFenceDevice(ctx, list[0], d); err != nil {
				return err
			}
			return printFenceDevices(ctx, c, a, nil)
		})
	c.Long = "AGENT is a program of the package fence-agents, and its manual page lists the options. A new device\n" +
		"is used only after tandem fence test. A server without power has no BMC that could confirm that it is off."
	c.Example = "  tandem fence set b fence_ipmilan ip=10.0.1.12 username=fence lanplus=1 --password-stdin"
	c.Flags().BoolVar(&password, "password-stdin", false, "read the device's password from standard input; default: the stored one, if the agent is the same")
	return c
}

func fenceTest() *cobra.Command {
	var yes bool
	c := asking("test NODE", "Prove that a device controls its server, by switching that server off and on", 1, 1, "the name of a node",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			if !yes {
				return fmt.Errorf("this cuts the power of whatever the device of %s controls, without a shutdown: check its address with tandem fence list, then add --yes", list[0])
			}
			err := a.waiter(c.ErrOrStderr()).run(ctx, false, nil, func(ctx context.Context) error { return a.client().TestFenceDevice(ctx, list[0]) })
			if err != nil {
				return err
			}
			fmt.Fprintf(c.ErrOrStderr(), "The device controls %s. Put that server back into service with: tandem cluster restore %[1]s\n", list[0])
			return printFenceDevices(ctx, c, a, nil)
		})
	c.Long = "Evacuate the server first, and run this command on the other one. The test passes only if the server reboots.\n" +
		"It measures how long the device takes, and failovers allow it that time."
	c.Example = "  tandem cluster evacuate b --force --wait 10m\n  tandem fence test b --yes"
	c.Flags().BoolVar(&yes, "yes", false, "confirm that the power may be cut")
	return c
}

func fenceList() *cobra.Command {
	c := asking("list", "List the fence devices, and whether they are ready", 0, 0, "no arguments", printFenceDevices)
	c.Example = "  tandem fence list"
	return c
}

func printFenceDevices(ctx context.Context, c *cobra.Command, a *asks, _ []string) error {
	list, err := a.client().FenceDevices(ctx)
	if err != nil {
		return err
	}
	return a.print(c.OutOrStdout(), list, func(w io.Writer) {
		fmt.Fprintln(w, "SERVER\tDEVICE\tTAKES\tSTATE")
		for _, d := range list {
			for _, name := range slices.Sorted(maps.Keys(d.Options)) {
				d.Agent += " " + name + "=" + d.Options[name]
			}
			takes := "not measured"
			if d.Seconds > 0 {
				takes = fmt.Sprintf("%.1f s", d.Seconds)
			}
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", d.Host, d.Agent, takes, cmp.Or(d.Trouble, "ready"))
		}
	})
}
