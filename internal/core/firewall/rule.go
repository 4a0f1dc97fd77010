// SPDX-License-Identifier: Apache-2.0

package firewall

import (
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Service is what a rule admits.
type Service string

// The services.
const (
	TCP      Service = "tcp"
	Connect  Service = "connect" // TCP without data, which shows only whether a port is open
	UDP      Service = "udp"
	Ping     Service = "icmp"
	Protocol Service = "ip" // an IP protocol, by its number
	All      Service = "all"
)

// Rule admits packets to a guest.
type Rule struct {
	Service     Service
	First, Last uint16 // ports, or protocol numbers

	// Without both of these, a rule admits any sender.
	From []netip.Prefix
	VMs  []string // match nothing themselves: a daemon adds their addresses to From

	// Privileged admits only packets from a port below FirstPublicPort, which no NAT of a guest and no ordinary program uses.
	Privileged bool
}

// FirstPublicPort is the lowest port that Linux lets every program bind.
const FirstPublicPort = 1024

const privilegedOption = "privileged"

// vmName has a letter, so that it is no mistyped address.
var vmName = regexp.MustCompile(`^[0-9_.-]*[A-Za-z][A-Za-z0-9_.-]*$`)

// ParseRules reads values of --allow. An error begins with the value that is wrong.
func ParseRules(texts []string) (rules []Rule, _ error) {
	for _, text := range texts {
		r, err := parseRule(text)
		if err != nil {
			return nil, fmt.Errorf("%.80q: %w", text, err)
		}
		rules = append(rules, r)
	}
	return rules, nil
}

// parseRule reads SERVICE[:FIRST[-LAST]][,privileged][,from=SENDER]...
func parseRule(text string) (r Rule, err error) {
	fields := strings.Split(text, ",")
	service, numbers, hasNumbers := strings.Cut(strings.TrimSpace(fields[0]), ":")
	switch r.Service = Service(strings.ToLower(service)); {
	case r.Service == TCP, r.Service == Connect, r.Service == UDP:
		err = r.readRange(numbers, 16, "give a port from 1 to 65535 or a range of them, such as tcp:443 or udp:60000-60010, and repeat --allow for more")
	case r.Service == Protocol:
		err = r.readRange(numbers, 8, "give the number of an IP protocol from 1 to 255, such as ip:50 for ESP")
	case hasNumbers || r.Service != Ping && r.Service != All:
		err = errors.New("begin with tcp:PORT, udp:PORT, icmp, ip:NUMBER or all")
	}
	for _, option := range fields[1:] {
		if option == privilegedOption {
			r.Privileged = true
		} else if err == nil {
			err = r.readSender(strings.TrimSpace(option))
		}
	}
	return r, err
}

func (r *Rule) readRange(text string, bits int, remedy string) error {
	low, high, isRange := strings.Cut(text, "-")
	if !isRange {
		high = low
	}
	first, badFirst := strconv.ParseUint(low, 10, bits)
	last, badLast := strconv.ParseUint(high, 10, bits)
	if badFirst != nil || badLast != nil || first == 0 || last < first {
		return errors.New(remedy)
	}
	r.First, r.Last = uint16(first), uint16(last)
	return nil
}

func (r *Rule) readSender(option string) error {
	sender, isFrom := strings.CutPrefix(option, "from=")
	ip, badIP := netip.ParseAddr(sender)
	prefix, badPrefix := netip.ParsePrefix(sender)
	switch {
	case !isFrom:
		return errors.New("only from= may follow a comma: repeat it for more senders, and repeat --allow for more ports")
	case badIP == nil && ip.Zone() == "" && !ip.Is4In6():
		r.AddSenders(ip)
	case badPrefix == nil && prefix != prefix.Masked():
		return fmt.Errorf("write from=%v for that one address, or from=%v for its network", prefix.Addr(), prefix.Masked())
	case badPrefix == nil && !prefix.Addr().Is4In6():
		r.From = append(r.From, prefix)
	case len(sender) <= 63 && vmName.MatchString(sender):
		r.VMs = append(r.VMs, sender)
	default:
		return errors.New("from= takes the name of a VM, an IP address, or a network such as 192.0.2.0/24")
	}
	return nil
}

// AddSenders adds single addresses to From.
func (r *Rule) AddSenders(list ...netip.Addr) {
	for _, ip := range list {
		r.AddNetworks(netip.PrefixFrom(ip, ip.BitLen()))
	}
}

// AddNetworks adds prefixes to From.
func (r *Rule) AddNetworks(list ...netip.Prefix) {
	for _, prefix := range list {
		if !slices.Contains(r.From, prefix) {
			r.From = append(r.From, prefix)
		}
	}
}

// String returns the rule as ParseRules reads it.
func (r Rule) String() string {
	parts := []string{string(r.Service)}
	if r.First > 0 {
		parts[0] += ":" + strconv.Itoa(int(r.First))
	}
	if r.Last > r.First {
		parts[0] += "-" + strconv.Itoa(int(r.Last))
	}
	if r.Privileged {
		parts[0] += "," + privilegedOption
	}
	parts = append(parts, r.VMs...)
	for _, prefix := range r.From {
		parts = append(parts, prefix.String())
	}
	return strings.Join(parts, ",from=")
}

// Texts returns rules as ParseRules reads them.
func Texts(rules []Rule) (texts []string) {
	for _, r := range rules {
		texts = append(texts, r.String())
	}
	return texts
}

// matches reports whether the rule admits a packet for the guest.
func (r Rule) matches(p summary) bool {
	within := func(n uint16) bool { return r.First <= n && n <= r.Last }
	var named bool
	switch r.Service {
	case All:
		named = true
	case Ping:
		named = p.kind == echoRequest
	case Protocol:
		named = within(uint16(p.Protocol))
	case TCP:
		named = p.Protocol == tcp && within(p.To.Port())
	case Connect:
		named = p.Protocol == tcp && within(p.To.Port()) && !p.hasData && !p.extended
	case UDP:
		named = p.Protocol == udp && within(p.To.Port())
	}
	named = named && (!r.Privileged || p.From.Port() < FirstPublicPort)
	return named && (len(r.From)+len(r.VMs) == 0 || slices.ContainsFunc(r.From, func(n netip.Prefix) bool { return n.Contains(p.From.Addr()) }))
}
