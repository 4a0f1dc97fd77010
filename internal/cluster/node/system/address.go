// SPDX-License-Identifier: Apache-2.0

package system

import (
	"context"
	"errors"
	"net/netip"

	"github.com/vishvananda/netlink"

	"tandem/internal/cluster/datapath"
	"tandem/internal/cluster/ocf"
	"tandem/internal/host/route"
)

// CallAgent implements Network.
func (Linux) CallAgent(ctx context.Context, c ocf.Call) error { return ocf.Run(ctx, c) }

// VetRoute implements Devices.
func (Linux) VetRoute(c route.Config, machines []netip.Addr) datapath.Opinion {
	return datapath.Vet(c, machines)
}

// DropAddress implements Devices.
func (Linux) DropAddress(address netip.Addr) error {
	network, err := route.Survey()
	if err == nil {
		err = datapath.CheckAddress(network, address)
	}
	if err != nil {
		return err
	}
	list, err := netlink.AddrList(nil, netlink.FAMILY_ALL)
	for _, a := range list {
		if a.IP.Equal(address.AsSlice()) {
			link := &netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: a.LinkIndex}}
			err = errors.Join(err, netlink.AddrDel(link, &netlink.Addr{IPNet: a.IPNet, Peer: a.Peer}))
		}
	}
	return err
}
