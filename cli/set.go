// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"tandem/node"
)

func setCommand() *cobra.Command {
	var cpus int
	var memory string
	var service uint16
	var yes bool
	c := asking("set NAME", "Change a VM's CPUs, memory or monitored service port", 1, 1, "the name of a VM",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			var q node.VMChange
			if c.Flags().Changed("cpus") {
				q.CPUs = &cpus
			}
			if c.Flags().Changed("memory") {
				n, err := sizeOf("memory", memory)
				if err != nil {
					return err
				}
				bytes := int64(n)
				q.Memory = &bytes
			}
			if c.Flags().Changed("service-port") {
				q.Service = &service
			}
			if q == (node.VMChange{}) {
				return usageError{errors.New("nothing to change: give --cpus, --memory or --service-port")}
			}
			client := a.client()
			err := confirmed(yes, func(force bool) error {
				q.Force = force
				return client.ChangeVM(ctx, list[0], q)
			})
			if err != nil {
				return err
			}
			v, err := client.VM(ctx, list[0])
			if err != nil {
				return err
			}
			return a.print(c.OutOrStdout(), v, func(w io.Writer) {
				fmt.Fprintf(w, "%s has %s and %s", v.Name, cpusOf(v.Spec.CPUs), size(v.Spec.Memory))
				if r := v.Running; r != nil {
					fmt.Fprintf(w, " from its next start on; until then %s and %s: tandem shutdown %s, then tandem start %s", cpusOf(r.CPUs), size(r.Memory), v.Name, v.Name)
				}
				fmt.Fprintln(w)
			})
		})
	c.Long = "Changes to CPUs and memory take effect at the next tandem start; a guest that only reboots keeps\n" +
		"what it has. To take memory from a running guest, use tandem memory. Setting --memory cancels such a\n" +
		"request.\n\n" +
		"A size is refused if the kernel does not fit into it or no host has that much. --yes is required for\n" +
		"much less memory than the guest uses now, and for a size that leaves no host for the backup."
	c.Flags().BoolVar(&yes, "yes", false, "proceed even if the guest may run out of memory or lose its backup")
	c.Flags().Uint16Var(&service, "service-port", 0, "TCP port of the guest's service; the dashboard shows whether it answers; 0 for none")
	c.Flags().IntVar(&cpus, "cpus", 1, "number of vCPUs")
	c.Flags().StringVarP(&memory, "memory", "m", "", "guest memory, in bytes or with K, M or G")
	return c
}

func memoryCommand() *cobra.Command {
	var yes bool
	c := asking("memory NAME SIZE", "Ask a running guest to use only part of its memory (ballooning)", 2, 2, "the name of a VM and a size",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			n, err := sizeOf("SIZE", list[1])
			if err != nil {
				return err
			}
			return confirmed(yes, func(force bool) error {
				return a.client().SetMemory(ctx, list[0], node.MemoryRequest{Bytes: int64(n), Force: force})
			})
		})
	c.Long = "The guest's balloon driver returns as much memory as the guest can spare, down to SIZE. It takes\n" +
		"memory back when you grant more, up to the VM's configured size. Returned memory is freed on the\n" +
		"hosts of both copies, and is not copied to a new backup. Placement still counts the VM's full memory\n" +
		"size.\n\n" +
		"The change takes effect immediately. --yes is required for less than half of what the guest uses, or\n" +
		"less than 128M."
	c.Flags().BoolVar(&yes, "yes", false, "proceed even if the guest may run out of memory")
	return c
}

// confirmed makes a request that the daemon may want to be confirmed, and confirms it if yes is
// set. An older daemon never asks, and so never sees the field that it does not know.
func confirmed(yes bool, request func(force bool) error) error {
	err := request(false)
	switch why, asks := node.Unconfirmed(err); {
	case !asks:
		return err
	case yes:
		return request(true)
	default:
		return usageError{fmt.Errorf("%s: choose another size, or say --yes", why)}
	}
}
