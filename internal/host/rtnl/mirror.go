// SPDX-License-Identifier: Apache-2.0

package rtnl

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

const (
	// queueSize is how many bytes of notifications may wait between two looks. Each takes about a kilobyte.
	queueSize = 8 << 20
	// maxNotices bounds the notifications that one look reads, so that a flood can't hold its caller.
	maxNotices = 50000

	// After largeTable routes or more were read, the next reading waits for restPerRoute each. That keeps the readings at a few
	// percent of one core, whatever happens.
	largeTable   = 10000
	restPerRoute = 30 * time.Microsecond

	// settleTime is how long the kernel may take to remove routes, after it has announced the loss of their device or address.
	settleTime = time.Second
	// auditEvery is the time between two readings without a cause. A dump of IPv6 routes may skip some while others are deleted, and
	// does not say so.
	auditEvery = 15 * time.Minute
)

// mirror follows the kernel. It has no goroutine: the notifications wait in its socket until somebody looks.
//
// Devices, addresses and rules are few, so they are read again after each change. Routes are read again only if:
//
//   - notifications were lost (ENOBUFS), or a dump was interrupted;
//   - a device with routes, an IPv4 address or a nexthop object has changed, which changes routes without a notification;
//   - a notification does not show which of several routes it means, or the table has too few left.
type mirror struct {
	mu      sync.Mutex
	socket  int
	buffer  []byte // nil until the socket is open
	state   State
	objects nexthops
	table   *table // nil until the routes have been read

	staleDevices, staleRules, staleRoutes bool
	unpublished                           bool      // the table is ahead of the state
	rested                                time.Time // before which the routes are not read
	due                                   time.Time // when they are read in any case
	readings                              int       // of the routes
}

func (m *mirror) current() (State, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.buffer == nil {
		if err := m.subscribe(); err != nil {
			return State{}, fmt.Errorf("follow the changes of the network: %w", err)
		}
	}
	m.drain()
	if err := m.refresh(); err != nil {
		return State{}, err
	}
	if m.unpublished {
		m.table.publish(&m.state)
		m.unpublished = false
	}
	return m.state, nil
}

// subscribe comes before the first reading, so that no change falls between the two.
func (m *mirror) subscribe() error {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, unix.NETLINK_ROUTE)
	if err != nil {
		return err
	}
	address := &unix.SockaddrNetlink{Family: unix.AF_NETLINK}
	for _, group := range []int{unix.RTNLGRP_LINK, unix.RTNLGRP_IPV4_IFADDR, unix.RTNLGRP_IPV6_IFADDR, unix.RTNLGRP_IPV4_ROUTE, unix.RTNLGRP_IPV6_ROUTE,
		unix.RTNLGRP_IPV4_RULE, unix.RTNLGRP_IPV6_RULE, unix.RTNLGRP_NEXTHOP} {
		address.Groups |= 1 << (group - 1)
	}
	if err := unix.Bind(fd, address); err != nil {
		return errors.Join(err, unix.Close(fd))
	}
	if unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, queueSize) != nil { // that needs CAP_NET_ADMIN
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUF, queueSize) // a short queue only costs more readings
	}
	m.socket, m.buffer = fd, make([]byte, 32<<10)
	m.forget()
	return nil
}

func (m *mirror) forget() { m.staleDevices, m.staleRules, m.staleRoutes = true, true, true }

func (m *mirror) drain() {
	for range maxNotices {
		n, from, err := unix.Recvfrom(m.socket, m.buffer, unix.MSG_TRUNC)
		switch sender, _ := from.(*unix.SockaddrNetlink); {
		case errors.Is(err, unix.EAGAIN):
			return
		case errors.Is(err, unix.EINTR):
		case err != nil, n > len(m.buffer):
			m.forget()
		case sender != nil && sender.Pid == 0: // another process may send to this socket too
			messages, _ := syscall.ParseNetlinkMessage(m.buffer[:n])
			for _, message := range messages {
				m.note(message)
			}
		}
	}
	m.forget() // the older notifications that still wait could undo what is read now
}

func (m *mirror) note(message syscall.NetlinkMessage) {
	b := message.Data
	if m.table == nil || len(b) < nexthopLen {
		return
	}
	switch kind := message.Header.Type; kind {
	case unix.RTM_NEWLINK, unix.RTM_DELLINK:
		m.staleDevices = true
		if len(b) >= unix.SizeofIfInfomsg && b[0] == unix.AF_UNSPEC { // a bridge also speaks of its ports
			index, up := int(native.Uint32(b[4:])), kind == unix.RTM_NEWLINK && native.Uint32(b[8:])&unix.IFF_UP != 0
			m.noteLink(index, up, native.Uint32(b[8:])&unix.IFF_LOWER_UP != 0)
		}
	case unix.RTM_NEWADDR, unix.RTM_DELADDR:
		m.staleDevices = true
		a := attributesOf(b[unix.SizeofIfAddrmsg:])
		isRenewal := kind == unix.RTM_NEWADDR && slices.Contains(m.state.Device(int(native.Uint32(b[4:]))).Addresses, addrOf(a[unix.IFA_LOCAL]))
		if b[0] == unix.AF_INET && !isRenewal {
			m.changedSilently()
		}
	case unix.RTM_NEWRULE, unix.RTM_DELRULE:
		m.staleRules = true
	case unix.RTM_NEWNEXTHOP, unix.RTM_DELNEXTHOP:
		id, n := parseNexthop(b)
		if old, known := m.objects[id]; kind == unix.RTM_DELNEXTHOP || known && !reflect.DeepEqual(old, n) {
			m.changedSilently()
		}
		m.objects[id] = n
	case unix.RTM_NEWROUTE, unix.RTM_DELROUTE:
		if r, ok := parseRoute(b, m.objects); ok {
			m.noteRoute(r, kind == unix.RTM_DELROUTE, message.Header.Flags&unix.NLM_F_REPLACE != 0)
		}
	}
}

// noteLink looks at each notification, and not only at the final state, because a device may have been down in between. A nexthop
// object is even deleted when its device loses the carrier.
func (m *mirror) noteLink(index int, up, carrier bool) {
	if m.table.uses(index) && (!up || !m.state.Device(index).Up || !carrier && len(m.objects) > 0) {
		m.changedSilently()
	}
}

func (m *mirror) changedSilently() {
	m.staleRoutes, m.due = true, time.Now().Add(settleTime)
}

func (m *mirror) noteRoute(r Route, deleted, replaces bool) {
	t, certain := m.table, false
	switch namesakes := t.keys[r.key()]; {
	case namesakes == 0 && deleted, !deleted && t.has(r):
		return
	case namesakes == 0:
		m.unpublished = t.add(r) || m.unpublished
		return
	case deleted: // this may also be one hop of an IPv6 route
		certain = t.remove(r.equal)
	case replaces && namesakes == 1:
		certain = t.remove(func(old Route) bool { return old.key() == r.key() })
		t.add(r)
	}
	m.unpublished, m.staleRoutes = true, m.staleRoutes || !certain
}

// refresh reads what the notifications have not told. What fails stays stale, so the next look tries again.
func (m *mirror) refresh() (err error) {
	if m.staleDevices {
		devices, err := readDevices()
		if err != nil {
			return err
		}
		m.state.Devices, m.staleDevices = devices, false
	}
	if m.staleRules {
		if m.state.Rules, err = readRules(); err != nil {
			return fmt.Errorf("list the routing rules: %w", err)
		}
		m.staleRules = false
	}
	if now := time.Now(); (m.staleRoutes || now.After(m.due)) && !now.Before(m.rested) {
		if err := m.readRoutes(now); err != nil {
			return fmt.Errorf("list the routes: %w", err)
		}
	}
	return nil
}

func (m *mirror) readRoutes(now time.Time) error {
	objects, err := readNexthops()
	if err != nil {
		return err
	}
	t, count, interrupted := newTable(), 0, false
	for _, family := range []byte{unix.AF_INET, unix.AF_INET6} {
		err := dump(unix.RTM_GETROUTE, family, headerLen, func(b []byte) {
			count++
			if r, ok := parseRoute(b, objects); ok {
				t.add(r)
			}
		})
		if errors.Is(err, netlink.ErrDumpInterrupted) { // a large table may never hold still, so this one serves until the next look
			interrupted = true
		} else if err != nil {
			return err
		}
	}
	m.table, m.objects, m.staleRoutes, m.unpublished = t, objects, interrupted, true
	m.readings++
	if now.After(m.due) {
		m.due = now.Add(auditEvery)
	}
	if count >= largeTable {
		m.rested = time.Now().Add(time.Duration(count) * restPerRoute)
	}
	return nil
}
