// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/base/textfile"
	"tandem/internal/cluster/ocf"
)

func addressCommand() *cobra.Command {
	list := asking("list", "List the routed addresses, where they arrive, and their agents", 0, 0, "no arguments", printAddresses)
	list.Example = "  tandem address list"
	return group(&cobra.Command{Use: "address", Short: "Make a provider send a routed VM's address to the server of its primary", Example: list.Example},
		addressSet(), addressTest(), list, addressDelete())
}

const whichAddressHelp = "the IP address that is meant, if the VM has two"

func addressSet() *cobra.Command {
	const mostParameters = 256
	var address string
	var secrets bool
	var timeout time.Duration
	c := asking("set NAME AGENT [[SERVER:]PARAMETER=VALUE...]", "Store the agent that moves a VM's address", 2, 2+mostParameters, "the name of a VM and of an agent",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			agent, err := parseAgent(list[1], list[2:])
			if err != nil {
				return usageError{err}
			}
			if agent.Address.UnmarshalText([]byte(address)) != nil {
				return usageError{fmt.Errorf("--address %.50s: give one of the VM's IP addresses", address)}
			}
			if c.Flags().Changed("timeout") {
				if timeout < time.Second || timeout > 10*time.Minute {
					return usageError{fmt.Errorf("--timeout %v: choose 1s to 10m", timeout)}
				}
				agent.Timeout = int64(timeout / time.Second)
			}
			if secrets {
				if agent.Secrets, err = readAgentSecrets(c.InOrStdin()); err != nil {
					return err
				}
			}
			ctx = keepingUnset(ctx, c, map[string]string{"timeout": "timeout_seconds", "secrets-stdin": "secrets"})
			if err := a.client().SetAddressAgent(ctx, list[0], agent); err != nil {
				return err
			}
			fmt.Fprintf(c.ErrOrStderr(), "The agent is stored. Check it on all servers with: tandem address test %s\n", list[0])
			return nil
		})
	c.Long = "The server of the VM's primary calls the agent until the address arrives there. AGENT is the name of a\n" +
		"program that root has installed in " + ocf.DefaultPrograms + " on every server, or one of these from\n" +
		"the package resource-agents:\n\n  " + strings.Join(ocf.StandardAgents(), "\n  ") + "\n\n" +
		"A parameter with SERVER: applies only on that server. The command replaces all parameters of the agent.\n" +
		"If the agent is the same, its secrets and its timeout stay unless you give new ones."
	c.Example = "  tandem address set db ocf:heartbeat:awsvip\n" +
		"  tandem address set db hetzner a:target=198.51.100.1 b:target=198.51.100.2 --secrets-stdin <secrets.txt"
	c.Flags().StringVar(&address, "address", "", whichAddressHelp)
	c.ValidArgsFunction = func(c *cobra.Command, list []string, word string) ([]string, cobra.ShellCompDirective) {
		if len(list) == 1 {
			return ocf.StandardAgents(), cobra.ShellCompDirectiveNoFileComp
		}
		return completeFrom(vmNames)(c, list, word)
	}
	c.Flags().BoolVar(&secrets, "secrets-stdin", false, "read secret parameters from standard input, as lines of PARAMETER=VALUE")
	c.Flags().DurationVar(&timeout, "timeout", 0, "how long one call may take; default: what a standard agent advises, or else 2m")
	return c
}

func parseAgent(name string, parameters []string) (client.AddressAgent, error) {
	a := client.AddressAgent{Agent: name, Parameters: map[string]string{}, ServerParameters: map[string]map[string]string{}}
	for at, parameter := range parameters {
		key, value, found := strings.Cut(parameter, "=")
		if !found {
			return a, fmt.Errorf("parameter %d has no value: write it like profile=default or b:interface=ens5", at+1)
		}
		switch server, name, forOne := strings.Cut(key, ":"); {
		case !forOne:
			a.Parameters[key] = value
		case a.ServerParameters[server] == nil:
			a.ServerParameters[server] = map[string]string{name: value}
		default:
			a.ServerParameters[server][name] = value
		}
	}
	return a, nil
}

// readAgentSecrets quotes nothing of its input in an error.
func readAgentSecrets(r io.Reader) (map[string]string, error) {
	const limit = 64 << 10
	b, err := io.ReadAll(io.LimitReader(r, limit+1))
	if err != nil {
		return nil, err
	} else if len(b) > limit {
		return nil, errors.New("standard input is too long for secrets: give at most 64 KiB")
	}
	secrets, err := textfile.Assignments(b)
	if err != nil {
		return nil, fmt.Errorf("standard input: %w", err)
	}
	if len(secrets) == 0 {
		return nil, errors.New("standard input has no secrets: give lines like password=VALUE, or leave out --secrets-stdin")
	}
	return secrets, nil
}

func addressTest() *cobra.Command {
	c := asking("test NAME", "Rehearse a VM's agents on all servers, without moving an address", 1, 1, "the name of a VM",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			tests, err := a.client().TestAddressAgents(ctx, list[0])
			if err != nil {
				return err
			}
			err = a.print(c.OutOrStdout(), tests, func(w io.Writer) {
				fmt.Fprintln(w, "ADDRESS\tSERVER\tRESULT")
				for _, t := range tests {
					fmt.Fprintf(w, "%v\t%s\t%s\n", t.Address, t.Server, cmp.Or(t.Trouble, "passed"))
				}
			})
			if at := slices.IndexFunc(tests, func(t client.AddressTest) bool { return t.Trouble != "" }); err == nil && at >= 0 {
				return fmt.Errorf("%s could not move %v: remove the cause that the list gives, and test again", tests[at].Server, tests[at].Address)
			}
			return err
		})
	c.Long = "Each server runs the agent's action validate-all. The standard agents do not try their permissions in that\n" +
		"action, so move the VM once with tandem migrate, and see that the address follows."
	c.Example = "  tandem address test db"
	return c
}

func addressDelete() *cobra.Command {
	var address string
	c := asking("delete NAME", "Remove the agent of a VM's address, which stays where it is", 1, 1, "the name of a VM",
		func(ctx context.Context, _ *cobra.Command, a *asks, list []string) error {
			return a.client().DeleteAddressAgent(ctx, list[0], address)
		})
	c.Example = "  tandem address delete db"
	c.Flags().StringVar(&address, "address", "", whichAddressHelp)
	return c
}

var arrivalTexts = map[client.Arrival]string{
	client.ArrivesHere:      "at the primary's server",
	client.ArrivalMoving:    "at another server, for now",
	client.ArrivesElsewhere: "at another server",
	client.ArrivalAwaited:   "not yet",
	client.ArrivalUnproven:  "not proven",
}

func printAddresses(ctx context.Context, c *cobra.Command, a *asks, _ []string) error {
	list, err := a.client().Addresses(ctx)
	if err != nil {
		return err
	}
	return a.print(c.OutOrStdout(), list, func(w io.Writer) {
		fmt.Fprintln(w, "VM\tADDRESS\tPRIMARY\tARRIVES\tAGENT")
		for _, i := range list {
			fmt.Fprintf(w, "%s\t%v\t%s\t%s\t%s\n", i.VM, i.Address, cmp.Or(i.Primary, "-"), cmp.Or(arrivalTexts[i.Arrival], string(i.Arrival), "-"), agentText(i.AddressAgent))
		}
		for _, i := range list {
			if i.Trouble != "" {
				fmt.Fprintf(w, "%v: %s\n", i.Address, i.Trouble)
			}
		}
	})
}

func agentText(a client.AddressAgent) string {
	words := []string{cmp.Or(a.Agent, "none")}
	add := func(prefix string, values map[string]string) {
		for _, name := range slices.Sorted(maps.Keys(values)) {
			words = append(words, prefix+name+"="+cmp.Or(values[name], "(secret)"))
		}
	}
	add("", a.Parameters)
	for _, server := range slices.Sorted(maps.Keys(a.ServerParameters)) {
		add(server+":", a.ServerParameters[server])
	}
	add("", a.Secrets)
	return strings.Join(words, " ")
}

// watchAgents notes a VM's address agents before its network changes. The function that it returns says what has become of them.
func watchAgents(ctx context.Context, w io.Writer, daemon *client.Client, vm string) (tell func()) {
	agents := func() ([]client.AddressInfo, error) {
		list, err := daemon.Addresses(ctx)
		return slices.DeleteFunc(list, func(i client.AddressInfo) bool { return i.VM != vm || i.Agent == "" }), err
	}
	before, _ := agents() // The change itself reports a daemon that does not answer.
	return func() {
		after, err := agents()
		if err != nil {
			return
		}
		for _, was := range before {
			kept := slices.IndexFunc(after, func(i client.AddressInfo) bool { return i.Address == was.Address })
			heir := slices.IndexFunc(after, func(i client.AddressInfo) bool { return i.Address.Is4() == was.Address.Is4() && i.Agent == was.Agent })
			switch {
			case kept >= 0 && after[kept].Trouble != "":
				fmt.Fprintf(w, "The agent of %v has a problem: %s\n", was.Address, after[kept].Trouble)
			case kept >= 0:
			case heir >= 0:
				fmt.Fprintf(w, "The agent %s now moves %v instead of %v. Check it with: tandem address test %s\n", was.Agent, after[heir].Address, was.Address, vm)
			default:
				fmt.Fprintf(w, "%s no longer has %v, so its agent is deleted: %s\n", vm, was.Address, agentText(was.AddressAgent))
			}
		}
	}
}
