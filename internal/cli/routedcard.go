// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"fmt"
	"io"
	"strings"

	"tandem/client"
	"tandem/internal/cluster/vmspec"
)

// printRoutedCard prints where the routed card of a VM that runs differs from its settings.
func printRoutedCard(w io.Writer, v client.VMInfo) {
	switch cfg, _ := vmspec.Parse(v.Spec).Route(); {
	case v.RoutedCard == nil:
	case len(v.RoutedCard.Pending) > 0:
		fmt.Fprintf(w, "routed card\tthe copy on %s does not have the newest settings yet\n", strings.Join(v.RoutedCard.Pending, " and "))
	case v.RoutedCard.MTU < cfg.MTU: // without mtu=, the card may have a small uplink's MTU
		fmt.Fprintf(w, "routed card\tits MTU is %d until the VM is shut down and started, because the guest's driver accepts no more\n", v.RoutedCard.MTU)
	}
}

// printLease says what a guest that runs has to do after a change of its routed card.
func printLease(w io.Writer, v client.VMInfo) {
	cfg, _ := vmspec.Parse(v.Spec).Route()
	if v.RoutedCard == nil {
		return
	}
	fmt.Fprintln(w, "The guest learns its first addresses, its DNS servers and its MTU when it renews its DHCP lease, within 5 minutes.")
	if cfg.HasSeveral() {
		fmt.Fprintln(w, "Add its other addresses in the guest's own network configuration.")
	}
}
