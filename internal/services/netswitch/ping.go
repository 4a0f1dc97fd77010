// SPDX-License-Identifier: Apache-2.0

package netswitch

import (
	"context"
	"errors"
	"net/netip"
)

// pingAddress is no guest's address. A reach for it only asks whether the switch is alive.
var pingAddress = netip.AddrPortFrom(netip.IPv4Unspecified(), 0)

// reachRefusal is the reason with which a switch has answered a reach.
type reachRefusal string

func (r reachRefusal) Error() string { return string(r) }

// Ping checks that the switch at addr answers. An older switch answers with a refusal and writes a
// line to its log each time; for such a switch logged is true, and callers should ask less often.
func Ping(ctx context.Context, addr string) (logged bool, err error) {
	dial, err := dialer(addr)
	if err != nil {
		return false, err
	}
	c, err := dial(ctx)
	if err != nil {
		return false, err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	_, err = ask(c, appendReach(nil, pingAddress))
	if errors.As(err, new(reachRefusal)) {
		return true, nil
	}
	return false, err
}
