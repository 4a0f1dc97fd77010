// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"fmt"
	"io"

	"tandem/client"
)

// awaitRules waits until a VM's primary has its newest rules, if the VM runs.
func awaitRules(ctx context.Context, daemon *client.Client, vm string) error {
	if !awaitSettled(ctx, daemon, vm, func(v client.VMInfo) bool { return v.Firewall == nil || !v.Firewall.Pending }) {
		return fmt.Errorf("the rules are stored, but the primary of %s has not confirmed them: tandem status shows what delays its host", vm)
	}
	return nil
}

// awaitSettled reports whether a VM comes to fulfil a condition before it counts as stuck.
func awaitSettled(ctx context.Context, daemon *client.Client, vm string, settled func(client.VMInfo) bool) bool {
	ctx, cancel := context.WithTimeout(ctx, stuckTime)
	defer cancel()
	for ; ctx.Err() == nil; <-after() {
		if v, err := daemon.VM(ctx, vm); err == nil && settled(v) {
			return true
		}
	}
	return false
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
