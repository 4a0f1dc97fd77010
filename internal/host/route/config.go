// SPDX-License-Identifier: Apache-2.0

package route

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// Prefix begins the --network value of a routed card.
const Prefix = "route:"

// Private is the word that makes a routed card private.
const Private = "private"

// Limits of a card's settings. IPv6 needs an MTU of 1280 (RFC 8200 §5).
const (
	minMTU     = 1280
	maxMTU     = 9216
	maxServers = 4
)

// Config is a routed card's part of --network.
type Config struct {
	Addresses []netip.Addr // of the guest: one of IPv4, one of IPv6, or both in that order
	MTU       int          // in bytes; 0 means the MTU of the server's network
	DNS       []netip.Addr // the DNS servers that DHCP hands out; none means the gateway's own
	Private   bool         // only the cluster reaches it (private.go); it has one IPv4 address, or none until the cluster has chosen it
}

// Parse reads ADDRESS[,ADDRESS] or private[,ADDRESS], and then [,mtu=BYTES][,dns=ADDRESS]…
func Parse(text string) (c Config, err error) {
	for part := range strings.SplitSeq(text, ",") {
		key, value, isOption := strings.Cut(part, "=")
		switch {
		case part == Private:
			c.Private = true
		case !isOption:
			err = c.addAddress(part)
		case key == "dns":
			err = c.addServer(value)
		case key == "mtu":
			if c.MTU, err = strconv.Atoi(value); err != nil || c.MTU < minMTU || c.MTU > maxMTU {
				err = fmt.Errorf("%.40q is not an MTU: give %d to %d bytes", value, minMTU, maxMTU)
			}
		default:
			err = fmt.Errorf("%.40q is unknown: use route:ADDRESS[,ADDRESS] or route:private, and then [,mtu=BYTES][,dns=ADDRESS]", part)
		}
		if err != nil {
			return c, err
		}
	}
	switch {
	case c.Private && slices.ContainsFunc(c.Addresses, func(ip netip.Addr) bool { return !ip.Is4() || !ip.IsPrivate() }):
		return c, errors.New("a private card has one IPv4 address in 10.0.0.0/8, 172.16.0.0/12 or 192.168.0.0/16: give route:private alone, and the cluster chooses it")
	case !c.Private && len(c.Addresses) == 0:
		return c, errors.New("the guest's address is missing: give it as in route:10.0.0.50, or give route:private")
	}
	return c, nil
}

func (c *Config) addAddress(text string) error {
	if prefix, err := netip.ParsePrefix(text); err == nil {
		return fmt.Errorf("a routed guest has no subnet: give only its address, as in route:%v", prefix.Addr())
	}
	ip, err := parseAddress(text)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(c.Addresses, func(other netip.Addr) bool { return other.Is4() == ip.Is4() }) {
		return errors.New("a routed card has at most one IPv4 and one IPv6 address: leave one out")
	}
	c.Addresses = append(c.Addresses, ip)
	slices.SortFunc(c.Addresses, netip.Addr.Compare)
	return nil
}

func (c *Config) addServer(text string) error {
	ip, err := parseAddress(text)
	c.DNS = append(c.DNS, ip)
	if err == nil && len(c.DNS) > maxServers {
		return fmt.Errorf("there are too many DNS servers: give at most %d", maxServers)
	}
	return err
}

func parseAddress(text string) (netip.Addr, error) {
	ip, err := netip.ParseAddr(text)
	switch {
	case err != nil:
		return ip, fmt.Errorf("%.50q is not an IP address: give one such as 10.0.0.50 or 2001:db8::50", text)
	case !isRoutable(ip):
		return ip, fmt.Errorf("%.50q can't be routed: give a unicast address that is neither link-local nor loopback", text)
	}
	return ip, nil
}

func isRoutable(ip netip.Addr) bool {
	reserved := ip.Is4() && (ip.As4()[0] == 0 || ip.As4()[0] >= 240)
	plain := ip.Zone() == "" && !ip.Is4In6()
	return ip.IsGlobalUnicast() && plain && !reserved
}

// Has reports whether an address is the guest's.
func (c Config) Has(ip netip.Addr) bool { return slices.Contains(c.Addresses, ip) }

// Public returns the addresses that the network has to deliver to the guest.
func (c Config) Public() []netip.Addr {
	if c.Private {
		return nil
	}
	return c.Addresses
}

// Device returns the name of the card's tap, which is the same on every server.
func (c Config) Device() string {
	sum := sha256.Sum256(fmt.Append(nil, c.Addresses))
	return fmt.Sprintf("tandem-%x", sum[:4])
}
