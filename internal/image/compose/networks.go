// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"tandem/internal/image/origin"
)

// followNetworks compares the networks that a container is on, including those of docker network connect.
func (f *follower) followNetworks() {
	mode, endpoints := f.mode("NetworkMode", f.service.NetworkMode), f.stack.endpoints(f.c)
	switch _, isOnIt := endpoints[mode]; {
	case mode == "default":
		mode = "bridge"
	case isOnIt && mode == f.service.NetworkMode, isBuiltIn(mode), strings.Contains(mode, ":"):
	case len(endpoints) == 0 && mode != "": // it was disconnected
		mode = "none"
	default:
		mode = ""
	}
	if f.service.NetworkMode != "default" || mode != "bridge" {
		f.keep("network_mode", f.shared(f.service.NetworkMode), mode)
	}
	files, actual := object{}, object{}
	for key, n := range f.service.Networks {
		n = cmp.Or(n, &types.ServiceNetworkConfig{})
		files[key] = describeEndpoint(f.c, n.Aliases, n.Ipv4Address, n.Ipv6Address, n.MacAddress, n.LinkLocalIPs)
	}
	delete(endpoints, mode)
	for _, name := range sorted(endpoints) {
		if mode != "" || isBuiltIn(name) { // Compose has either a mode or networks
			f.lost = append(f.lost, "networks ("+name+")")
			continue
		}
		key := declare(f.document, "networks", f.Networks, name, func(n types.NetworkConfig) string { return n.Name })
		actual[key] = f.followEndpoint(endpoints[name], f.stack.network(name), peek(files, key))
	}
	if !slices.Equal(sorted(files), sorted(actual)) || !same(files, actual) {
		f.kept["networks"], f.details = replacement{actual}, append(f.details, "networks")
		if len(actual) == 0 {
			f.kept["networks"] = replacement{}
		}
	}
}

// endpoints returns a container's places by the names of their networks. Until it has started, Docker may list one by its ID.
func (s *stack) endpoints(c origin.Container) map[string]origin.Endpoint {
	endpoints := map[string]origin.Endpoint{}
	for name, e := range c.NetworkSettings.Networks {
		endpoints[cmp.Or(s.network(name).Name, name)] = e
	}
	return endpoints
}

func isBuiltIn(network string) bool {
	return network == "host" || network == "none" || network == "bridge"
}

// followEndpoint keeps the addresses that were asked for, and one that the clients on the LAN connect to.
func (f *follower) followEndpoint(e origin.Endpoint, n origin.Network, files object) object {
	address, mac := e.IPAMConfig.IPv4Address, ""
	if (n.Driver == "macvlan" || n.Driver == "ipvlan") && len(f.stack.moved[f.service.Name]) == 1 {
		address = cmp.Or(address, e.IPAddress)
	}
	if written, _ := files["mac_address"].(string); written != "" {
		mac = cmp.Or(e.MacAddress, written)
	} else if chosen := f.c.Config.MacAddress; strings.EqualFold(e.MacAddress, chosen) && !strings.EqualFold(chosen, f.service.MacAddress) {
		mac = chosen
	}
	if mac != "" && f.service.MacAddress != "" && !strings.EqualFold(mac, f.service.MacAddress) {
		f.kept["mac_address"] = replacement{}
	}
	return describeEndpoint(f.c, e.Aliases, address, e.IPAMConfig.IPv6Address, mac, e.IPAMConfig.LinkLocalIPs)
}

func describeEndpoint(c origin.Container, aliases []string, ipv4, ipv6, mac string, linkLocal []string) object {
	o := object{"aliases": usersAliases(c, aliases), "ipv4_address": ipv4, "ipv6_address": ipv6, "mac_address": strings.ToLower(mac), "link_local_ips": linkLocal}
	maps.DeleteFunc(o, func(_ string, v any) bool { return same(v, nil) })
	return o
}

// usersAliases leaves out the names that a container has anyway.
func usersAliases(c origin.Container, aliases []string) []string {
	given := []string{c.Label("service"), recreating.ReplaceAllString(c.String(), ""), c.Config.Hostname, fmt.Sprintf("%.12s", c.ID)}
	aliases = slices.DeleteFunc(slices.Clone(aliases), func(name string) bool { return slices.Contains(given, name) })
	slices.Sort(aliases)
	return slices.Compact(aliases)
}

// describeNetwork returns the keys of a network as the files have them, and as it is.
func describeNetwork(n types.NetworkConfig, old origin.Network) (files, actual object) {
	files = object{"name": n.Name, "driver": cmp.Or(n.Driver, "bridge"), "driver_opts": networkOptions(n.DriverOpts), "internal": n.Internal,
		"enable_ipv6": n.EnableIPv6, "labels": usersLabels(n.Labels)}
	actual = object{"driver": old.Driver, "driver_opts": networkOptions(old.Options), "internal": old.Internal,
		"enable_ipv6": old.EnableIPv6, "labels": usersLabels(old.Labels)}
	if len(n.Ipam.Config) > 0 {
		var written origin.Network
		for _, pool := range n.Ipam.Config {
			written.IPAM.Config = append(written.IPAM.Config, origin.Subnet{Subnet: pool.Subnet, IPRange: pool.IPRange, Gateway: pool.Gateway, AuxiliaryAddresses: pool.AuxiliaryAddresses})
		}
		files["ipam"], actual["ipam"] = object{"config": pools(written)}, object{"config": pools(old)}
	}
	return files, actual
}

// networkOptions leaves out those in which newer releases of Docker repeat other settings.
func networkOptions(options map[string]string) map[string]string {
	options = maps.Clone(options)
	maps.DeleteFunc(options, func(name, _ string) bool { return strings.HasPrefix(name, "com.docker.network.enable_ipv") })
	return options
}

// pools writes a network's subnets for Compose. It leaves out a gateway that Docker would choose anyway.
func pools(n origin.Network) (list []object) {
	for _, s := range n.IPAM.Config {
		gateway, _, _ := strings.Cut(s.Gateway, "/")
		if pool, err := netip.ParsePrefix(s.Subnet); err == nil && s.IPRange == "" && gateway == pool.Masked().Addr().Next().String() {
			gateway = ""
		}
		o := object{"subnet": s.Subnet, "ip_range": s.IPRange, "gateway": gateway, "aux_addresses": s.AuxiliaryAddresses}
		maps.DeleteFunc(o, func(_ string, v any) bool { return same(v, nil) })
		list = append(list, o)
	}
	return list
}

// addressSettings keeps the guest's Docker from giving the project's subnets to its default bridge, or to a network that is added later.
// If a container is on the default bridge, that keeps its subnet too.
func (b *build) addressSettings() object {
	var taken []netip.Prefix
	take := func(subnet string) {
		if prefix, err := netip.ParsePrefix(subnet); err == nil {
			taken = append(taken, prefix)
		}
	}
	for _, n := range b.project.Networks {
		for _, pool := range n.Ipam.Config {
			take(pool.Subnet)
		}
		for _, s := range b.stack.network(n.Name).IPAM.Config {
			take(s.Subnet)
		}
	}
	settings := object{}
	for _, s := range b.stack.network("bridge").IPAM.Config {
		isUsed := slices.ContainsFunc(b.stack.containers, func(c origin.Container) bool { _, ok := c.NetworkSettings.Networks["bridge"]; return ok })
		if subnet, err := netip.ParsePrefix(s.Subnet); err == nil && subnet.Addr().Is4() && isUsed {
			settings["bip"] = fmt.Sprintf("%s/%d", cmp.Or(s.Gateway, subnet.Masked().Addr().Next().String()), subnet.Bits())
		}
	}
	var free []object
	for _, pool := range dockersPools() {
		if !slices.ContainsFunc(taken, pool.Overlaps) {
			free = append(free, object{"base": pool.String(), "size": pool.Bits()})
		}
	}
	if len(free) < len(dockersPools()) {
		settings["default-address-pools"] = free
	}
	return settings
}

// dockersPools are the subnets that Docker gives to networks by default.
func dockersPools() (list []netip.Prefix) {
	for n := byte(17); n < 32; n++ {
		list = append(list, netip.PrefixFrom(netip.AddrFrom4([4]byte{172, n}), 16))
	}
	for n := range byte(16) {
		list = append(list, netip.PrefixFrom(netip.AddrFrom4([4]byte{192, 168, 16 * n}), 20))
	}
	return list
}

// guestNetwork returns a network in the form that the guest can have.
func guestNetwork(n origin.Network) origin.Network {
	if n.Options = networkOptions(n.Options); n.Options["parent"] != "" {
		n.Options["parent"] = guestCard(n.Options["parent"])
	}
	if n.Driver == "overlay" { // the guest is in no swarm
		n.Driver, n.Options = "", nil
	}
	return n
}

// guessSubnet returns the flags for a network of which only the services' fixed addresses are known.
func (p *project) guessSubnet(network string) []string {
	var subnet netip.Prefix
	for _, s := range p.Services {
		address, err := netip.ParseAddr(cmp.Or(s.Networks[network], &types.ServiceNetworkConfig{}).Ipv4Address)
		if err != nil || !address.Is4() {
			continue
		}
		for subnet = cmp.Or(subnet, netip.PrefixFrom(address, 24)); !subnet.Contains(address); {
			subnet = netip.PrefixFrom(subnet.Addr(), subnet.Bits()-1)
		}
	}
	if !subnet.IsValid() {
		return nil
	}
	return []string{"--subnet", subnet.Masked().String()}
}

func networkFlags(n origin.Network) (flags []string) {
	add := func(wanted bool, words ...string) {
		if wanted {
			flags = append(flags, words...)
		}
	}
	add(n.Internal, "--internal")
	add(n.EnableIPv6, "--ipv6")
	for _, name := range sorted(n.Labels) {
		add(true, "--label", name+"="+n.Labels[name])
	}
	for _, c := range n.IPAM.Config {
		add(c.Subnet != "", "--subnet", c.Subnet)
		add(c.IPRange != "", "--ip-range", c.IPRange)
		add(c.Gateway != "", "--gateway", c.Gateway)
		for _, name := range sorted(c.AuxiliaryAddresses) {
			add(true, "--aux-address", name+"="+c.AuxiliaryAddresses[name])
		}
	}
	return flags
}
