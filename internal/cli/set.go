// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"tandem/client"
	"tandem/internal/cluster/vmspec"
)

func setCommand() *cobra.Command {
	var s client.Spec
	loss := gate{otherwise: "choose another value"}
	c := asking("set NAME", "Change a VM's CPUs, memory or other settings", 1, 1, "the name of a VM",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			if err := absoluteDisc(&s); err != nil {
				return err
			}
			empty := func(name string) bool { return name == "" }
			s.Labels, s.Groups = slices.DeleteFunc(s.Labels, empty), slices.DeleteFunc(s.Groups, empty)
			if len(s.CheckCommands) > 0 && !slices.Contains(s.CheckCommands, "") {
				v, err := a.client().VM(ctx, list[0])
				if err != nil {
					return err
				}
				s.CheckCommands = vmspec.KeepImageCheck(s.CheckCommands, v.Spec.CheckCommands)
			}
			s.Checks, s.CheckCommands = slices.DeleteFunc(s.Checks, empty), slices.DeleteFunc(s.CheckCommands, empty)
			s.Allow = slices.DeleteFunc(s.Allow, empty)
			q := client.VMChange{Settings: vmspec.Given(c.Flags(), &s)}
			if len(q.Settings) == 0 {
				return usageError{errors.New("nothing to change: give a setting, such as --cpus or --memory; see tandem set --help")}
			}
			if c.Flags().Changed("backups") && s.Backups == 0 {
				return usageError{errors.New("--backups 0: choose 1 or 2, or run tandem ft disable")}
			}
			// These three have fields of their own.
			q.CPUs, q.Memory, q.Service = take(q.Settings, "cpus", &s.CPUs), take(q.Settings, "memory", &s.Memory), take(q.Settings, "service_port", &s.Service)
			daemon := a.client()
			tellAgents := func() {}
			if c.Flags().Changed("network") {
				tellAgents = watchAgents(ctx, c.ErrOrStderr(), daemon, list[0])
			}
			err := loss.ifAsked(ctx, c, func(ctx context.Context) error {
				q.Force = client.IsConfirmed(ctx)
				return daemon.ChangeVM(ctx, list[0], q)
			})
			if err == nil && (c.Flags().Changed("allow") || c.Flags().Changed("network")) {
				err = awaitNetwork(ctx, daemon, list[0])
			}
			if err != nil {
				return err
			}
			tellAgents()
			v, err := daemon.VM(ctx, list[0])
			if err != nil {
				return err
			}
			return a.print(c.OutOrStdout(), v, func(w io.Writer) {
				fmt.Fprintf(w, "%s has %s and %s", v.Name, cpusOf(v.Spec.CPUs), size(v.Spec.Memory))
				if r := v.Running; r != nil {
					fmt.Fprintf(w, " from its next start on, and %s and %s until then; to apply the change, run tandem shutdown %s and tandem start %s", cpusOf(r.CPUs), size(r.Memory), v.Name, v.Name)
				}
				fmt.Fprintln(w)
				printSettings(w, v.Spec)
				if c.Flags().Changed("allow") {
					printPackets(w, client.VMInfo{Firewall: v.Firewall})
				}
				if c.Flags().Changed("network") {
					printCards(w, v.Name, v.Spec)
					printRoutedCard(w, v)
					printLease(w, v)
				}
				for _, atOnce := range []string{"network", "more_networks", "allow", "on_crash", "backups", "host", "labels", "groups", "spread", "start_order", "deletion_protection",
					"service_address", "checks", "check_commands", "on_check_failure", "on_poweroff", "start_timeout", "archive", "archive_keep", "archive_daily", "archive_verify"} {
					delete(q.Settings, atOnce)
				}
				if v.Power && len(q.Settings) > 0 {
					fmt.Fprintln(w, "Copies that are running keep their settings. New copies get these, after tandem migrate or the next start.")
				}
			})
		})
	c.Long = "Changes to CPUs and memory take effect at the next tandem start; a guest that only reboots keeps\n" +
		"what it has. To take memory from a running guest, use tandem memory. Setting --memory cancels such a\n" +
		"request.\n\n" +
		"The checks, --allow, --start-timeout, --service-address, --on-poweroff, --backups, --on-crash, --start-order\n" +
		"and --deletion-protection apply at once. So do --host, --label, --group and --spread, for the cluster's\n" +
		"next choice of a host. --allow, --check, --check-command, --label and --group each replace the whole list,\n" +
		"and an empty value clears it. Only that removes the check 'containers' of a Compose guest.\n\n" +
		"The other settings apply to each copy of the VM that starts afterwards, such as a new backup after\n" +
		"tandem migrate. Both copies must agree on the virtual hardware, --append, --timeout and --max-lag,\n" +
		"so these can be changed only while the VM is off. --network replaces all of the VM's network cards,\n" +
		"and --append all that was given for its kernel command line. The addresses, mtu= and dns= of a routed\n" +
		"card also change while the VM runs.\n\n" +
		"A size is refused if the kernel does not fit into it or no host has that much. --yes is required for\n" +
		"much less memory than the guest uses now, and for a size that leaves no host for the backup."
	loss.add(c, "proceed even if the guest may run out of memory or lose its backup, or if its archive deletes history")
	vmspec.AddFlags(c.Flags(), &s, vmspec.Set)
	c.Flags().Lookup("cpus").DefValue = "1" // as released
	return c
}

// take removes a setting from changes. It returns value if the setting was there, and otherwise nil.
func take[T any](changes client.Changes, name string, value *T) *T {
	if changes[name] == nil {
		return nil
	}
	delete(changes, name)
	return value
}

// printSettings prints the settings that differ from their defaults, except for the VM's size and network.
func printSettings(w io.Writer, s client.Spec) {
	s.CPUs, s.Memory, s.Target, s.Network, s.Labels = 0, 0, 0, "", vmspec.Parse(s).Labels
	for _, setting := range vmspec.Describe(s) {
		fmt.Fprintf(w, "%s\t%s\n", setting[0], setting[1])
	}
}

func memoryCommand() *cobra.Command {
	risk := gate{otherwise: "choose another size"}
	c := asking("memory NAME SIZE", "Ask a running guest to use only part of its memory (ballooning)", 2, 2, "the name of a VM and a size",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			n, err := sizeOf("SIZE", list[1])
			if err != nil {
				return err
			}
			return risk.ifAsked(ctx, c, func(ctx context.Context) error {
				return a.client().SetMemory(ctx, list[0], client.MemoryRequest{Bytes: int64(n), Force: client.IsConfirmed(ctx)})
			})
		})
	c.Long = "The guest's balloon driver returns as much memory as the guest can spare, down to SIZE. It takes\n" +
		"memory back when you grant more, up to the VM's configured size. Returned memory is freed on the\n" +
		"hosts of both copies, and is not copied to a new backup. Placement still counts the VM's full memory\n" +
		"size.\n\n" +
		"The change takes effect immediately. --yes is required for less than half of what the guest uses, or\n" +
		"less than 128M."
	risk.add(c, "proceed even if the guest may run out of memory")
	return c
}
