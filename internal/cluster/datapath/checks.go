// SPDX-License-Identifier: Apache-2.0

package datapath

import (
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink"
)

// CheckKernel returns why this process could not load the programs. It attaches nothing.
func CheckKernel() error {
	b := begin(actionDrop)
	b.toNextHop(1, netip.Addr{})
	program, err := load(b.end())
	if err != nil {
		return fmt.Errorf("%w: %s", err, remedyFor(err))
	}
	return program.Close()
}

// EarlierFilter returns the kind of another program's filter that sees a device's packets before ours. It is empty if there is none.
func EarlierFilter(device int) string {
	list, _ := netlink.FilterList(linkAt(device), netlink.HANDLE_MIN_INGRESS) // after an error none is known
	for _, f := range list {
		if f.Attrs().Priority < filterPriority {
			return f.Type()
		}
	}
	return ""
}
