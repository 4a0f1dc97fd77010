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
			if err := client.ChangeVM(ctx, list[0], q); err != nil {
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
	c.Long = "They hold from the next start on, which is a start by tandem start: a guest that reboots keeps what it has. A\n" +
		"guest with a balloon driver gives back at once what is over when its memory becomes less."
	c.Flags().Uint16Var(&service, "service-port", 0, "TCP port at which the guest is to answer: the dashboard says whether it does; 0 for none")
	c.Flags().IntVar(&cpus, "cpus", 1, "number of harts")
	c.Flags().StringVarP(&memory, "memory", "m", "", "guest memory, in bytes or with K, M or G")
	return c
}
