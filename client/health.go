// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"fmt"
	"net/url"
	"strings"
	"time"
)

// Component is something that VMs depend on, and its state.
type Component struct {
	// The last four are listed only while they have failed.
	Kind string `json:"kind" jsonschema:"enum=host,enum=witness,enum=etcd,enum=store,enum=switch,enum=link,enum=bridge,enum=uplink,enum=drive,enum=disk,enum=service,enum=guest,enum=tap,enum=address"`
	// A node's name, HOST:PORT of a store or switch, BRIDGE on HOST, for ADDRESS on HOST of an uplink, VM/SLOT of a disk, or a
	// guest's VM; empty for etcd.
	Name    string    `json:"name"`
	Machine string    `json:"machine,omitempty"` // the machine that runs a store or switch: a node's name, or else an address
	Host    string    `json:"host,omitempty"`    // the host that has it, if every host has one of its own
	State   string    `json:"state" jsonschema:"enum=up,enum=degraded,enum=down,enum=unknown"`
	Since   time.Time `json:"since,omitzero"`   // when it failed or recovered, if that is known
	Detail  string    `json:"detail,omitempty"` // what is wrong
	Cause   string    `json:"cause,omitempty"`  // kind and name of another component whose failure explains this one
}

// Kinds of components.
const (
	KindHost    = "host"
	KindWitness = "witness"
	KindEtcd    = "etcd"
	KindStore   = "store"
	KindSwitch  = "switch"
	KindBridge  = "bridge"
	KindUplink  = "uplink" // one server's way to the network for a routed address
	KindDisk    = "disk"
	KindLink    = "link"  // a network between two machines
	KindDrive   = "drive" // the file system that holds a host's replicated disks

	// These are checked, and reported as a host or witness and as a disk.
	KindMember = "member"
	KindExport = "export"
)

// States of components.
const (
	Up       = "up"
	Degraded = "degraded" // only some hosts reach it; of a replicated disk, only one copy is current
	Down     = "down"
	Unknown  = "unknown" // no host has checked it
)

// Subject identifies the component in checks, outages and events.
func (c Component) Subject() string { return Subject(c.Kind, c.Name) }

func Subject(kind, name string) string { return strings.TrimSpace(kind + " " + name) }

// KindOf returns the kind of component that a subject names.
func KindOf(subject string) string {
	kind, _, _ := strings.Cut(subject, " ")
	return kind
}

// Title names the component in a sentence.
func (c Component) Title() string {
	if vm, slot, ok := strings.Cut(c.Name, "/"); ok && c.Kind == KindDisk {
		return "disk " + slot + " of " + vm
	}
	if c.Machine != "" && !strings.Contains(c.Name, c.Machine+":") && !strings.Contains(c.Name, "["+c.Machine+"]") {
		return c.Subject() + " on " + c.Machine
	}
	return c.Subject()
}

// String is a sentence such as "store 10.0.0.9:10809 is down: connection refused".
func (c Component) String() string {
	return strings.TrimSuffix(fmt.Sprintf("%s is %s: %s", c.Title(), c.State, c.Detail), ": ")
}

// LeadsToLAN reports whether a kind of component connects one server's guests with their clients.
func LeadsToLAN(kind string) bool { return kind == KindBridge || kind == KindUplink }

// Failed reports whether the component is down or degraded.
func (c Component) Failed() bool { return c.State == Down || c.State == Degraded }

// Kinds of the events at the start and at the end of an outage.
const (
	EventOutage    = "outage"
	EventRecovered = "recovered"
)

// SinglePoint is a machine whose loss stops a VM, although the VM may be protected from the loss of
// a host.
type SinglePoint struct {
	Machine string   `json:"machine"` // a node's name, an address, or a shared device
	Roles   []string `json:"roles"`   // what it is to the VM, such as "the store 10.0.0.9:10809"

	// Temporary says that the cluster removes it by itself, by making a second copy of the disks.
	Temporary bool `json:"temporary,omitempty"`
}

// String is a phrase such as "w, which has the store 10.0.0.9:10809 and the switch 10.0.0.9:7077".
func (p SinglePoint) String() string {
	return p.Machine + ", which has " + strings.Join(p.Roles, " and ")
}

// ClusterEvents returns the outages of hosts, witnesses, stores and switches, the oldest first.
func (c *Client) ClusterEvents(ctx context.Context) (list []Event, err error) {
	return list, c.call(ctx, "GET", "/events", nil, &list)
}

// These kinds of components are listed only while they are down.
const (
	KindService = "service" // a guest as its clients see it
	KindTap     = "tap"     // the path from one copy's tap device to the LAN
	KindAddress = "address" // of a guest, that another machine uses too
)

// KindGuest is the kind of component that stands for a VM's operating system. It is listed only while
// the guest is known to have crashed, because nothing shows that a guest is well.
const KindGuest = "guest"

// NotificationTarget describes a target without its secrets.
type NotificationTarget struct {
	Name    string `json:"name"`
	Address string `json:"address"`
	Waiting int    `json:"waiting"`           // messages that it has not taken yet
	Trouble string `json:"trouble,omitempty"` // why the last attempt failed

	SMTP   string   `json:"smtp,omitempty"`
	From   string   `json:"from,omitempty"`
	To     []string `json:"to,omitempty"`
	Digest string   `json:"digest,omitempty"` // NotifyTarget.Digest

	RemindSeconds int64 `json:"remind_seconds,omitempty"`
	MonthlyReport bool  `json:"monthly_report,omitempty"`
	EverySeconds  int64 `json:"every_seconds,omitempty"` // only a heartbeat has it
}

func notificationPath(name string) string { return "/notifications/" + url.PathEscape(name) }

// NotificationTargets lists where notifications go.
func (c *Client) NotificationTargets(ctx context.Context) (list []NotificationTarget, err error) {
	return list, c.call(ctx, "GET", "/notifications", nil, &list)
}

// SetNotificationTarget adds a target, or replaces the one of that name.
func (c *Client) SetNotificationTarget(ctx context.Context, t NotifyTarget) error {
	return c.call(ctx, "PUT", notificationPath(t.Name), t, nil)
}

// RemoveNotificationTarget removes a target.
func (c *Client) RemoveNotificationTarget(ctx context.Context, name string) error {
	return c.call(ctx, "DELETE", notificationPath(name), nil, nil)
}

// TestNotificationTarget has the daemon send a test message.
func (c *Client) TestNotificationTarget(ctx context.Context, name string) error {
	return c.call(ctx, "POST", notificationPath(name)+"/test", nil, nil)
}
