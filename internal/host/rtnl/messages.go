// SPDX-License-Identifier: Apache-2.0

package rtnl

import (
	"encoding/binary"
	"errors"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// Package netlink knows neither nexthop objects nor the actions of rules, so routes, rules and nexthops are decoded here.

var native = binary.NativeEndian

const (
	attrNexthopID = 30 // RTA_NH_ID
	headerLen     = unix.SizeofRtMsg
	nexthopLen    = 8 // of struct nhmsg, struct nexthop_grp and struct rtnexthop alike
)

// attributes are those of one message, by type.
type attributes [32][]byte

func attributesOf(b []byte) (all attributes) {
	list, _ := nl.ParseRouteAttr(b) // the kernel's messages are well formed
	for _, a := range list {
		if kind := int(a.Attr.Type & nl.NLA_TYPE_MASK); kind < len(all) {
			all[kind] = a.Value
		}
	}
	return all
}

func (a *attributes) number(kind, otherwise int) int {
	if len(a[kind]) != 4 {
		return otherwise
	}
	return int(native.Uint32(a[kind]))
}

// prefix returns the prefix of all addresses of a family if the attribute is missing.
func (a *attributes) prefix(kind int, family, bits byte) netip.Prefix {
	ip, ok := netip.AddrFromSlice(a[kind])
	if !ok {
		if ip = netip.IPv6Unspecified(); family == unix.AF_INET {
			ip = netip.IPv4Unspecified()
		}
	}
	return netip.PrefixFrom(ip, int(bits)).Masked()
}

func isIP(family byte) bool { return family == unix.AF_INET || family == unix.AF_INET6 }

// dump passes all objects of one kind and family to each. A kernel that lacks that kind or family has none.
func dump(command int, family byte, size int, each func(message []byte)) error {
	request := nl.NewNetlinkRequest(command, unix.NLM_F_DUMP)
	request.AddRawData(append([]byte{family}, make([]byte, size-1)...))
	err := request.ExecuteIter(unix.NETLINK_ROUTE, 0, func(message []byte) bool {
		if len(message) >= size && (family == unix.AF_UNSPEC || message[0] == family) {
			each(message)
		}
		return true
	})
	if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.EAFNOSUPPORT) {
		return nil
	}
	return err
}

// parseRoute reads a struct rtmsg. It reports false for a route that no ordinary packet to another machine takes.
func parseRoute(b []byte, objects nexthops) (r Route, ok bool) {
	if len(b) < headerLen {
		return r, false
	}
	head, a := nl.DeserializeRtMsg(b), attributesOf(b[headerLen:])
	r = Route{To: a.prefix(unix.RTA_DST, head.Family, head.Dst_len), Table: a.number(unix.RTA_TABLE, int(head.Table)), Metric: a.number(unix.RTA_PRIORITY, 0),
		Protocol: head.Protocol, Throw: head.Type == unix.RTN_THROW, Source: addrOf(a[unix.RTA_PREFSRC])}
	if head.Src_len > 0 {
		r.From = a.prefix(unix.RTA_SRC, head.Family, head.Src_len)
	}
	switch {
	case head.Type != unix.RTN_UNICAST:
	case a[attrNexthopID] != nil: // with nexthop_compat_mode=0, the route has nothing else
		r.Hops = objects.hops(a.number(attrNexthopID, 0))
	case a[unix.RTA_MULTIPATH] != nil:
		r.Hops = parseHops(a[unix.RTA_MULTIPATH])
	default:
		r.Hops = []Hop{{a.number(unix.RTA_OIF, 0), a.router()}}
	}
	isLocal := r.Table == unix.RT_TABLE_LOCAL || r.To.Addr().IsLinkLocalUnicast() || r.To.Addr().IsMulticast()
	return r, isIP(head.Family) && head.Flags&unix.RTM_F_CLONED == 0 && head.Tos == 0 && !isLocal
}

func (a *attributes) router() netip.Addr {
	const familyLen = 2
	if via := a[unix.RTA_VIA]; len(via) > familyLen {
		return addrOf(via[familyLen:])
	}
	return addrOf(a[unix.RTA_GATEWAY])
}

// parseHops reads a list of struct rtnexthop. It leaves out a hop whose device has lost its addresses. It keeps one that only lacks
// a carrier, because that changes without a notification of the route.
func parseHops(b []byte) (list []Hop) {
	for len(b) >= nexthopLen {
		size := min(len(b), max(nexthopLen, int(native.Uint16(b))))
		if a := attributesOf(b[nexthopLen:size]); b[2]&(unix.RTNH_F_DEAD|unix.RTNH_F_LINKDOWN) != unix.RTNH_F_DEAD {
			list = append(list, Hop{int(native.Uint32(b[4:])), a.router()})
		}
		b = b[size:]
	}
	return list
}

// nexthops are the objects of "ip nexthop", by ID.
type nexthops map[int]nexthop

type nexthop struct {
	Hop           // zero for a group or a black hole
	members []int // of a group
}

func readNexthops() (nexthops, error) {
	return consistently(func() (nexthops, error) {
		all := nexthops{}
		return all, dump(unix.RTM_GETNEXTHOP, unix.AF_UNSPEC, nexthopLen, func(b []byte) {
			id, n := parseNexthop(b)
			all[id] = n
		})
	})
}

// parseNexthop reads a struct nhmsg.
func parseNexthop(b []byte) (id int, n nexthop) {
	a := attributesOf(b[min(len(b), nexthopLen):])
	n.Hop = Hop{a.number(unix.NHA_OIF, 0), addrOf(a[unix.NHA_GATEWAY])}
	for member := range slices.Chunk(a[unix.NHA_GROUP], nexthopLen) {
		n.members = append(n.members, int(native.Uint32(member)))
	}
	return a.number(unix.NHA_ID, 0), n
}

func (all nexthops) hops(id int) (list []Hop) {
	for _, id := range append([]int{id}, all[id].members...) {
		if all[id].Device != 0 {
			list = append(list, all[id].Hop)
		}
	}
	return list
}

func readRules() ([]Rule, error) {
	return consistently(func() (list []Rule, err error) {
		for _, family := range []byte{unix.AF_INET, unix.AF_INET6} {
			before := len(list)
			err = errors.Join(err, dump(unix.RTM_GETRULE, family, headerLen, func(b []byte) { list = append(list, parseRule(b)) }))
			if len(list) == before { // a kernel without policy routing
				all := new(attributes).prefix(unix.FRA_SRC, family, 0)
				list = append(list, Rule{from: all, to: all, action: unix.FR_ACT_TO_TBL, table: unix.RT_TABLE_MAIN, suppress: -1})
			}
		}
		return list, err
	})
}

// parseRule reads a struct fib_rule_hdr, which has the layout of a struct rtmsg.
func parseRule(b []byte) Rule {
	head, a := nl.DeserializeRtMsg(b), attributesOf(b[headerLen:])
	r := Rule{Priority: a.number(unix.FRA_PRIORITY, 0), from: a.prefix(unix.FRA_SRC, head.Family, head.Src_len), to: a.prefix(unix.FRA_DST, head.Family, head.Dst_len),
		inverted: head.Flags&unix.FIB_RULE_INVERT != 0, action: head.Type, table: a.number(unix.FRA_TABLE, int(head.Table)), target: a.number(unix.FRA_GOTO, 0),
		suppress: int(int32(a.number(unix.FRA_SUPPRESS_PREFIXLEN, -1)))}
	isSet := func(kind int) bool { return slices.ContainsFunc(a[kind], func(b byte) bool { return b != 0 }) }
	forOtherDevice := a[unix.FRA_IIFNAME] != nil && unix.ByteSliceToString(a[unix.FRA_IIFNAME]) != "lo"
	forOtherUsers := len(a[unix.FRA_UID_RANGE]) >= 4 && native.Uint32(a[unix.FRA_UID_RANGE]) != 0
	r.special = head.Tos != 0 || forOtherDevice || forOtherUsers ||
		slices.ContainsFunc([]int{unix.FRA_FWMARK, unix.FRA_OIFNAME, unix.FRA_TUN_ID, unix.FRA_L3MDEV, unix.FRA_IP_PROTO, unix.FRA_SPORT_RANGE, unix.FRA_DPORT_RANGE}, isSet)
	return r
}
