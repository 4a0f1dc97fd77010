// SPDX-License-Identifier: Apache-2.0

package main

import (
	"encoding/binary"
	"errors"
	"runtime"
	"syscall"
	"unsafe"
)

// The interface of pf in FreeBSD 14 on amd64 (net/pfvar.h).
const (
	pfStart          = 0x20004401
	pfBegin          = 0xc0104451
	pfCommit         = 0xc0104452
	pfAddRule        = 0xcbe04404
	pfBeginAddresses = 0xc4704433

	filterRules = 1
	pass, block = 0, 1
	inbound     = 1
	syn, ack    = 0x02, 0x10

	// Offsets in struct pfioc_rule.
	ruleTicket, rulePool = 4, 8
	rule                 = 2064
	ruleInterface        = rule + 240
	ruleTable            = rule + 700
	ruleAction           = rule + 904
	ruleDirection        = rule + 905
	ruleKeepsState       = rule + 912
	ruleProtocol         = rule + 914
	ruleFlags, ruleMask  = rule + 917, rule + 918
)

func sizeOf(request uintptr) uintptr { return request >> 16 & 0x1fff }

// firewall loads these rules for an outer interface. A connection from inside gets its answers only while pf has its state.
//
//	block in on OUTER proto tcp
//	pass out on OUTER proto tcp flags S/SA keep state
func firewall(args []string) (string, error) {
	const outbound = 2
	fd, err := syscall.Open("/dev/pf", syscall.O_RDWR, 0)
	if err != nil {
		return "", err
	}
	defer syscall.Close(fd)
	le := binary.LittleEndian
	set := make([]byte, 1032) // struct pfioc_trans_e, which ends with a ticket
	var pinned runtime.Pinner
	pinned.Pin(&set[0])
	defer pinned.Unpin()
	set[0] = filterRules
	transaction := le.AppendUint32(le.AppendUint32(nil, 1), uint32(len(set)))
	transaction = le.AppendUint64(transaction, uint64(uintptr(unsafe.Pointer(&set[0]))))
	add := func(fields map[int]byte) error {
		pool, r := make([]byte, sizeOf(pfBeginAddresses)), make([]byte, sizeOf(pfAddRule))
		if err := ioctl(fd, pfBeginAddresses, pool); err != nil {
			return err
		}
		copy(r[ruleTicket:], set[1028:])
		copy(r[rulePool:], pool[4:8])
		copy(r[ruleInterface:], args[0])
		le.PutUint32(r[ruleTable:], ^uint32(0))
		r[ruleProtocol] = syscall.IPPROTO_TCP
		for at, value := range fields {
			r[at] = value
		}
		return ioctl(fd, pfAddRule, r)
	}
	return "", errors.Join(
		ioctl(fd, pfBegin, transaction),
		add(map[int]byte{ruleAction: block, ruleDirection: inbound}),
		add(map[int]byte{ruleAction: pass, ruleDirection: outbound, ruleKeepsState: 1, ruleFlags: syn, ruleMask: syn | ack}),
		ioctl(fd, pfCommit, transaction),
		ioctl(fd, pfStart, nil),
	)
}
