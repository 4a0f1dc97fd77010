// SPDX-License-Identifier: Apache-2.0

package route

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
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
	minMTU       = 1280
	usualMTU     = 1500
	maxMTU       = 9216
	maxServers   = 4
	maxAddresses = 16
	widest4      = 22 // bits of a prefix
	widest6      = 48
)

var tapName = regexp.MustCompile(`^tandem-[0-9a-f]{8}$`)

// Config is a routed card's part of --network.
type Config struct {
	Addresses []netip.Addr   // of the guest, with those of IPv4 first; DHCP hands out the first of each IP version
	Prefixes  []netip.Prefix // further addresses of the guest; each has one of Addresses, which stands for it in probes and agents
	MTU       int            // in bytes; 0 means the MTU of the server's network
	DNS       []netip.Addr   // the DNS servers that DHCP hands out; none means the gateway's own
	Private   bool           // only the cluster reaches it (private.go); it has one IPv4 address, or none until the cluster has chosen it
	Tap       string         // the name of the tap, if that does not follow from Addresses
}

// Parse reads addresses and prefixes or private[,ADDRESS], and then [,mtu=BYTES][,dns=ADDRESS]…[,tap=NAME]
func Parse(text string) (c Config, err error) {
	for part := range strings.SplitSeq(text, ",") {
		key, value, isOption := strings.Cut(part, "=")
		switch {
		case part == Private:
			c.Private = true
		case !isOption && strings.Contains(part, "/"):
			err = c.addPrefix(part)
		case !isOption:
			err = c.addAddress(part)
		case key == "dns":
			err = c.addServer(value)
		case key == "mtu":
			if c.MTU, err = strconv.Atoi(value); err != nil || c.MTU < minMTU || c.MTU > maxMTU {
				err = fmt.Errorf("%.40q is not an MTU: give %d to %d bytes", value, minMTU, maxMTU)
			}
		case key == "tap":
			if c.Tap = value; !tapName.MatchString(value) {
				err = fmt.Errorf("%.40q is not the tap of a routed card: leave out tap=, and the cluster chooses it", value)
			}
		default:
			err = fmt.Errorf("%.40q is unknown: use route:ADDRESS[,ADDRESS][,PREFIX/BITS] or route:private, and then [,mtu=BYTES][,dns=ADDRESS]", part)
		}
		if err != nil {
			return c, err
		}
	}
	for _, prefix := range c.Prefixes {
		if !slices.ContainsFunc(c.Addresses, prefix.Contains) {
			c.Addresses = append(c.Addresses, prefix.Addr().Next())
		}
	}
	slices.SortStableFunc(c.Addresses, func(a, b netip.Addr) int { return a.BitLen() - b.BitLen() })
	return c, c.check()
}

var errTooMany = fmt.Errorf("a routed card has room for %d addresses and prefixes: give a prefix instead of single addresses", maxAddresses)

func (c Config) check() error {
	switch {
	case len(c.Addresses) > maxAddresses:
		return errTooMany
	case c.Private && (c.HasSeveral() || slices.ContainsFunc(c.Addresses, func(ip netip.Addr) bool { return !ip.Is4() || !ip.IsPrivate() })):
		return errors.New("a private card has one IPv4 address in 10.0.0.0/8, 172.16.0.0/12 or 192.168.0.0/16: give route:private alone, and the cluster chooses it")
	case !c.Private && len(c.Addresses) == 0:
		return errors.New("the guest's address is missing: give it as in route:10.0.0.50, or give route:private")
	}
	return nil
}

func (c *Config) addAddress(text string) error {
	switch ip, err := parseAddress(text); {
	case err != nil:
		return err
	case c.Has(ip):
		return fmt.Errorf("%v is given twice: leave one out", ip)
	case len(c.Addresses) == maxAddresses:
		return errTooMany
	default:
		c.Addresses = append(c.Addresses, ip)
		return nil
	}
}

func (c *Config) addPrefix(text string) error {
	prefix, err := netip.ParsePrefix(text)
	widest := widest6
	if prefix.Addr().Is4() {
		widest = widest4
	}
	switch {
	case err != nil:
		return fmt.Errorf("%.50q is not a prefix: give one such as 203.0.113.8/29 or 2001:db8:1::/64", text)
	case prefix.IsSingleIP():
		return c.addAddress(prefix.Addr().String())
	case prefix != prefix.Masked():
		return fmt.Errorf("a routed guest has no subnet: give only its address, as in route:%v, or %v if all of that prefix is the guest's", prefix.Addr(), prefix.Masked())
	case prefix.Bits() < widest:
		return fmt.Errorf("%v is too large for one guest: give a /%d or a smaller prefix", prefix, widest)
	case slices.ContainsFunc(c.Prefixes, prefix.Overlaps):
		return fmt.Errorf("%v overlaps another prefix of the card: leave the smaller one out", prefix)
	case len(c.Prefixes) == maxAddresses:
		return errTooMany
	}
	c.Prefixes = append(c.Prefixes, prefix)
	_, err = parseAddress(prefix.Addr().String())
	return err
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

// String returns the settings as Parse reads them. Equal settings have the same text.
func (c Config) String() string {
	var parts []string
	add := func(given bool, part ...any) {
		if given {
			parts = append(parts, fmt.Sprint(part...))
		}
	}
	add(c.Private, Private)
	for _, ip := range c.Addresses {
		add(true, ip)
	}
	for _, prefix := range c.Prefixes {
		add(true, prefix)
	}
	add(c.MTU != 0, "mtu=", c.MTU)
	for _, ip := range c.DNS {
		add(true, "dns=", ip)
	}
	add(c.Tap != "", "tap=", c.Tap)
	return strings.Join(parts, ",")
}

// Has reports whether an address is among the guest's Addresses.
func (c Config) Has(ip netip.Addr) bool { return slices.Contains(c.Addresses, ip) }

// Owns reports whether the guest may use an address. That includes those in its prefixes.
func (c Config) Owns(ip netip.Addr) bool {
	return c.Has(ip) || !c.Range(ip).IsSingleIP() && ip.IsValid()
}

// Range returns the card's prefix that contains an address, and otherwise that address alone.
func (c Config) Range(ip netip.Addr) netip.Prefix {
	for _, prefix := range c.Prefixes {
		if prefix.Contains(ip) {
			return prefix
		}
	}
	return netip.PrefixFrom(ip, ip.BitLen())
}

// Ranges returns all that the guest owns. No two overlap.
func (c Config) Ranges() (list []netip.Prefix) {
	for _, ip := range c.Addresses {
		if r := c.Range(ip); !slices.Contains(list, r) {
			list = append(list, r)
		}
	}
	return list
}

// HasSeveral reports whether the card has more than one address of an IP version.
func (c Config) HasSeveral() bool { return len(c.Prefixes) > 0 || len(c.First()) < len(c.Addresses) }

// First returns the first address of each IP version.
func (c Config) First() []netip.Addr {
	return slices.CompactFunc(slices.Clone(c.Addresses), func(a, b netip.Addr) bool { return a.Is4() == b.Is4() })
}

// Gained returns the settings with only those addresses and prefixes that the card did not have before.
func (c Config) Gained(before Config) Config {
	had := before.Ranges()
	c.Addresses = slices.DeleteFunc(slices.Clone(c.Addresses), func(ip netip.Addr) bool { return slices.Contains(had, c.Range(ip)) })
	c.Prefixes = slices.DeleteFunc(slices.Clone(c.Prefixes), func(prefix netip.Prefix) bool { return slices.Contains(had, prefix) })
	return c
}

// Public returns the addresses that the network has to deliver to the guest.
func (c Config) Public() []netip.Addr {
	if c.Private {
		return nil
	}
	return c.Addresses
}

// Device returns the name of the card's tap, which is the same on every server.
func (c Config) Device() string { return cmp.Or(c.Tap, TapName(fmt.Sprint(c.Addresses))) }

// TapName derives the name of a tap from a text.
func TapName(seed string) string {
	sum := sha256.Sum256([]byte(seed))
	return fmt.Sprintf("tandem-%x", sum[:4])
}

// IsOrContains begins a sentence about an address that is in a Range.
func IsOrContains(r netip.Prefix) string {
	if r.IsSingleIP() {
		return r.Addr().String() + " is"
	}
	return r.String() + " contains"
}

// MTUOrUsual returns the card's MTU, or that of Ethernet if it has none.
func (c Config) MTUOrUsual() int { return cmp.Or(c.MTU, usualMTU) }
