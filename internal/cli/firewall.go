// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"fmt"
	"io"
	"time"

	"tandem/client"
)

// awaitNetwork waits until the copies of a VM that runs have its newest rules and the newest settings of its routed card.
func awaitNetwork(ctx context.Context, daemon *client.Client, vm string) error {
	ctx, cancel := context.WithTimeout(ctx, stuckTime)
	defer cancel()
	for ; ctx.Err() == nil; time.Sleep(pollEvery) {
		v, err := daemon.VM(ctx, vm)
		if err == nil && (v.Firewall == nil || !v.Firewall.Pending) && (v.RoutedCard == nil || len(v.RoutedCard.Pending) == 0) {
			return nil
		}
	}
	return fmt.Errorf("the whole change is stored, but a copy of %s has not confirmed it: tandem info %[1]s shows what is pending, and tandem status what delays that host", vm)
}

// printPackets prints the state of a VM's firewall, and what was dropped.
func printPackets(w io.Writer, v client.VMInfo) {
	switch f := v.Firewall; {
	case f == nil:
	case f.Pending:
		fmt.Fprintln(w, "firewall\tthe primary does not have the newest rules yet")
	default:
		fmt.Fprintf(w, "firewall\ton; connections of the guest: %d\n", f.Connections)
		for _, name := range f.Unknown {
			fmt.Fprintf(w, "firewall\tfrom=%s admits nobody, until a VM of that name has an address\n", name)
		}
	}
	for _, d := range v.Dropped {
		fmt.Fprintf(w, "dropped packets\t%d %s: %s", d.Packets, d.Reason, d.Explanation)
		if d.Last != "" {
			fmt.Fprintf(w, " (the last was %s)", d.Last)
		}
		fmt.Fprintln(w)
	}
}
