// SPDX-License-Identifier: Apache-2.0

// Package datapath connects the taps of routed cards with a server's network. The package comment of host/route has a diagram.
//
// It attaches small eBPF programs (programs.go) to the uplinks, the taps and the tunnel endpoint (endpoint.go). They take a guest's
// packets before the server's IP stack sees them, and hand its answers straight to the next hop. So the server forwards
// nothing, tracks no connection, and never answers for a guest with a reset or an ICMP error. None of its settings change.
//
// The programs hold no state. They are made from the server's devices and routes (plan.go), and are replaced when those change.
// They outlive the daemon, and they keep dropping a guest's packets while there is nobody to take them.
package datapath

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"tandem/internal/host/route"
	"tandem/internal/host/rtnl"
)

// Card is a routed card of the cluster.
type Card struct {
	route.Config
	HasAgent  bool // a provider moves its address, so a subnet that contains the address is no LAN
	Stuck     bool // its copy here serves nobody, and may never again
	Running   bool // a copy on this server has opened its tap
	Announced bool // this server can pass its packets on, so a routing daemon may announce its address
}

// Cluster is what the data path needs to know of the servers.
type Cluster struct {
	Self   route.ServerID
	Others [][]netip.Addr // the known addresses of each other server
	// HasTunnelProcess says that the tunnel endpoint belongs to that process. Otherwise Keep opens it, for Read and Write.
	HasTunnelProcess bool
}

// State is what a server has made of one address of a card.
type State struct {
	Uplink  string // empty if there is none
	OnLink  bool   // the address is in a subnet of that uplink
	Primary bool   // the card's tap is here, and has a carrier
	Private bool   // the card needs no uplink
	Trouble error  // why the address would not work here
}

// ErrTapLost is the trouble of a card whose copy runs without its tap.
var ErrTapLost = errors.New("the copy's tap device was deleted")

// lostTime is how long a copy that has closed its tap may take to end.
const lostTime = 5 * time.Second

// The routes for a routing daemon are in a table of their own, which the server itself does not use.
const (
	Table         = 7372
	primaryMetric = 100
	ingressMetric = 200
)

const (
	filterPriority = 7372
	filterPrefix   = "tandem-"
)

// Server is the data path of this server. One goroutine calls Keep and Close.
type Server struct {
	*endpoint
	plan     plan // that filters were made from
	filters  []filter
	filtered []int                    // the devices that have a filter of ours
	scanned  bool                     // filtered includes those of an earlier daemon
	tapless  map[netip.Addr]time.Time // since when a copy has been running without its tap
	changed  func()
	unwatch  chan struct{} // nil until there is a card
	watching atomic.Bool
}

// New returns a Server that has changed nothing yet. It calls changed when a device comes, goes, or changes its carrier.
func New(changed func()) *Server { return &Server{endpoint: newEndpoint(), changed: changed} }

// Keep brings the data path in line with the cluster's cards, and returns the state of each address.
func (s *Server) Keep(cards []Card, cluster Cluster) (map[netip.Addr]State, error) {
	if len(cards) == 0 && s.scanned && len(s.filtered) == 0 {
		return nil, nil
	}
	var common error
	if len(cards) == 0 || cluster.HasTunnelProcess {
		s.shut()
	} else {
		common = s.open()
	}
	if len(cards) > 0 {
		common = errors.Join(s.watch(), common)
	}
	network, err := route.Survey()
	if err != nil {
		return nil, err
	}
	p := newPlan(network, cards, cluster)
	if !s.scanned {
		s.filtered, s.scanned = filteredOf(network), true
	}
	states := p.states(common, s.attach(p), keepRoutes(p))
	s.findLostTaps(p, states)
	return states, nil
}

func (s *Server) findLostTaps(p plan, states map[netip.Addr]State) {
	tapless := map[netip.Addr]time.Time{}
	for _, g := range p.guests {
		if !g.Running || g.tap.Index != 0 {
			continue
		}
		tapless[g.ip] = cmp.Or(s.tapless[g.ip], time.Now())
		if time.Since(tapless[g.ip]) > lostTime {
			states[g.ip] = State{Trouble: ErrTapLost}
		}
	}
	s.tapless = tapless
}

// Close closes the tunnel endpoint. The filters stay, so the guests that run here keep their network.
func (s *Server) Close() {
	s.stopWatching()
	s.end()
}

func (s *Server) stopWatching() {
	if s.unwatch != nil {
		close(s.unwatch)
		s.unwatch = nil
	}
}

func (s *Server) watch() error {
	if s.watching.Load() {
		return nil
	}
	s.stopWatching()
	updates, stop := make(chan netlink.LinkUpdate, 16), make(chan struct{})
	if err := netlink.LinkSubscribe(updates, stop); err != nil {
		return fmt.Errorf("watch the network devices: %w", err)
	}
	s.unwatch = stop
	s.watching.Store(true)
	go func() {
		for range updates {
			s.changed()
		}
		s.watching.Store(false) // the kernel has dropped a notification, or Close has ended them
		s.changed()
	}()
	return nil
}

// attach gives each device of the plan its program, and removes our programs from all other devices. It returns the errors by
// device.
func (s *Server) attach(p plan) map[int]error {
	errs := map[int]error{}
	if !reflect.DeepEqual(p, s.plan) {
		s.plan, s.filters = p, p.filters()
	}
	var wanted []int
	for _, f := range s.filters {
		wanted = append(wanted, f.device.Index)
		if failed := f.attach(); failed != nil && !errors.Is(failed, unix.ENODEV) { // a copy may just have ended
			errs[f.device.Index] = fmt.Errorf("attach a filter to %s: %w: %s", f.device.Name, failed, remedyFor(failed))
		}
	}
	for _, index := range s.filtered {
		if slices.Contains(wanted, index) || filterOn(index) == "" {
			continue
		}
		if err := netlink.FilterDel(&netlink.BpfFilter{FilterAttrs: filterAt(index)}); err != nil { // the next pass tries again
			wanted = append(wanted, index)
		}
	}
	s.filtered = wanted
	return errs
}

func remedyFor(err error) string {
	if errors.Is(err, unix.EPERM) {
		return "run the daemon as root, and not in a container without CAP_BPF and CAP_NET_ADMIN"
	}
	return "a routed card needs Linux 5.10 or later, with the modules sch_ingress and cls_bpf"
}

func filterAt(device int) netlink.FilterAttrs {
	return netlink.FilterAttrs{LinkIndex: device, Parent: netlink.HANDLE_MIN_INGRESS, Priority: filterPriority, Protocol: unix.ETH_P_ALL, Handle: 1}
}

// filterOn returns the name of our filter on a device, which stands for its program. It is empty if there is none.
func filterOn(device int) string {
	list, _ := netlink.FilterList(linkAt(device), netlink.HANDLE_MIN_INGRESS) // after an error the filter is attached again
	for _, f := range list {
		if f, ok := f.(*netlink.BpfFilter); ok && f.Priority == filterPriority && strings.HasPrefix(f.Name, filterPrefix) {
			return f.Name
		}
	}
	return ""
}

func linkAt(device int) netlink.Link {
	return &netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: device}}
}

func filteredOf(network route.Network) (list []int) {
	for _, d := range network.Devices {
		if d.Ethernet && filterOn(d.Index) != "" {
			list = append(list, d.Index)
		}
	}
	return list
}

// attach replaces the device's filter in one step, unless it has this one already.
func (f filter) attach() error {
	if f.own && !f.device.Up { // a restart of the network brings the device down
		if err := netlink.LinkSetUp(linkAt(f.device.Index)); err != nil {
			return err
		}
	}
	if f.own && f.device.MAC != route.GatewayMAC { // udev may give a new device an address of its own
		if err := netlink.LinkSetHardwareAddr(linkAt(f.device.Index), route.GatewayMAC[:]); err != nil {
			return err
		}
	}
	if filterOn(f.device.Index) == f.name {
		return nil
	}
	if f.own {
		if err := prepare(f.device); err != nil {
			return err
		}
	}
	program, err := load(f.program)
	if err != nil {
		return err
	}
	defer program.Close()
	hook := &netlink.GenericQdisc{QdiscType: "clsact", QdiscAttrs: netlink.QdiscAttrs{LinkIndex: f.device.Index, Parent: netlink.HANDLE_CLSACT, Handle: netlink.MakeHandle(0xffff, 0)}}
	if err := netlink.QdiscAdd(hook); err != nil && !errors.Is(err, unix.EEXIST) {
		return err
	}
	return netlink.FilterReplace(&netlink.BpfFilter{FilterAttrs: filterAt(f.device.Index), Fd: program.FD(), Name: f.name, DirectAction: true})
}

func load(program asm.Instructions) (*ebpf.Program, error) {
	return ebpf.NewProgramWithOptions(&ebpf.ProgramSpec{Name: "tandem_route", Type: ebpf.SchedCLS, Instructions: program, License: "Apache-2.0"},
		ebpf.ProgramOptions{LogDisabled: true})
}

// prepare makes a tap or the tunnel endpoint a device that asks for no neighbours, and whose routes count only while it has a carrier.
func prepare(d route.Device) error {
	for _, setting := range []string{"ipv4/conf/%s/ignore_routes_with_linkdown", "ipv6/conf/%s/ignore_routes_with_linkdown"} {
		if err := os.WriteFile("/proc/sys/net/"+fmt.Sprintf(setting, d.Name), []byte("1"), 0); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	return netlink.LinkSetARPOff(linkAt(d.Index))
}

// entry is a route of ours.
type entry struct {
	place
	source netip.Addr
}

// place is what the kernel tells our routes apart by.
type place struct {
	to                    netip.Prefix
	device, table, metric int
}

func (e entry) route() *netlink.Route {
	return &netlink.Route{Dst: &net.IPNet{IP: e.to.Addr().AsSlice(), Mask: net.CIDRMask(e.to.Bits(), e.to.Addr().BitLen())}, Src: e.source.AsSlice(), LinkIndex: e.device, Table: e.table, Priority: e.metric,
		Protocol: rtnl.ProtocolGuests, Scope: netlink.SCOPE_LINK}
}

// keepRoutes adds the routes that are missing before it removes any, so that no address is withdrawn in between.
func keepRoutes(p plan) map[netip.Prefix]error {
	var have []entry
	for _, r := range p.network.Own {
		if r.Protocol == rtnl.ProtocolGuests {
			have = append(have, entry{place{r.To, p.network.LiveHop(r).Device, r.Table, r.Metric}, r.Source})
		}
	}
	wanted, errs := p.routes(), map[netip.Prefix]error{}
	for _, e := range wanted {
		if slices.Contains(have, e) {
			continue
		}
		if e.to.Addr().Is6() { // the server may have IPv6 turned off for new devices; adding the route reports an error
			_ = os.WriteFile("/proc/sys/net/ipv6/conf/"+p.network.Device(e.device).Name+"/disable_ipv6", []byte("0"), 0)
		}
		if route.Servers.Contains(e.source) { // adding the route reports an error
			_ = netlink.AddrReplace(linkAt(e.device), &netlink.Addr{IPNet: rtnl.Host(e.source), Scope: unix.RT_SCOPE_LINK})
		}
		if err := netlink.RouteReplace(e.route()); err != nil && !errors.Is(err, unix.ENODEV) {
			errs[e.to] = fmt.Errorf("add a route for %v: %w: check that no other program manages the devices tandem-*", e.to, err)
		}
	}
	for _, e := range have {
		if !slices.ContainsFunc(wanted, func(w entry) bool { return w.place == e.place }) {
			_ = netlink.RouteDel(e.route()) // it may have gone with its device
		}
	}
	return errs
}

// Beacon is route.Beacon.
func (*Server) Beacon(ip netip.Addr, uplink string) { route.Beacon(ip, uplink) }
