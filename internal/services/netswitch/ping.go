// SPDX-License-Identifier: Apache-2.0

package netswitch

import (
	"context"
	"net/netip"
)

// pingAddress is no guest's address. A reach for it only asks whether the switch is alive.
var pingAddress = netip.AddrPortFrom(netip.IPv4Unspecified(), 0)

// Ping checks that the switch at addr answers.
func Ping(ctx context.Context, addr string) error {
	dial, err := dialer(addr)
	if err != nil {
		return err
	}
	c, err := dial(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	_, err = ask(c, appendReach(nil, pingAddress))
	return err
}
