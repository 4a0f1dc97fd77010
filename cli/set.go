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
	c := asking("set NAME", "Give a VM other CPUs or memory, or tell where its service answers", 1, 1, "the name of a VM",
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
	c.Long = "They hold from the next start on, which is a start by tandem start: a guest that reboots keeps what it has.\n" +
		"To take memory from a running guest, use tandem memory; --memory ends such a request.\n\n" +
		"Sizes that the kernel does not fit into, or that no host has, are refused. Much less memory than the guest\n" +
		"uses now, or a size that leaves no host for the backup, needs --yes."
	c.Flags().BoolVar(&yes, "yes", false, "go ahead even if the guest may starve, or lose its backup")
	c.Flags().Uint16Var(&service, "service-port", 0, "TCP port at which the guest is to answer: the dashboard says whether it does; 0 for none")
	c.Flags().IntVar(&cpus, "cpus", 1, "number of harts")
	c.Flags().StringVarP(&memory, "memory", "m", "", "guest memory, in bytes or with K, M or G")
	return c
}

func memoryCommand() *cobra.Command {
	var yes bool
	c := asking("memory NAME SIZE", "Ask a guest to run in some of its memory, and to give back the rest", 2, 2, "the name of a VM and a size",
		func(ctx context.Context, c *cobra.Command, a *asks, list []string) error {
			n, err := sizeOf("SIZE", list[1])
			if err != nil {
				return err
			}
			return confirmed(yes, func(force bool) error {
				return a.client().SetMemory(ctx, list[0], node.MemoryRequest{Bytes: int64(n), Force: force})
			})
		})
	c.Long = "The guest's balloon driver gives memory back as far as the guest can do without it, and takes it again when\n" +
		"more is granted, up to what the VM was made with. What it has given back the hosts of both copies have, and a\n" +
		"new backup is cloned without it. Placement counts the VM's whole memory all the same.\n\n" +
		"This takes effect at once. Less than half of what the guest uses, or less than 128M, needs --yes."
	c.Flags().BoolVar(&yes, "yes", false, "go ahead even if the guest may starve")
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
