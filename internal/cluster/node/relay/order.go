// SPDX-License-Identifier: Apache-2.0

package relay

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
	"tandem/internal/host/snapshot"
)

// Order is a change that a VM's primary is asked to make. The replica's control socket reads its arguments (package control).
type Order struct {
	Name  string // one of orders
	Slot  int    // of a disk; or the number of a CD-ROM drive or a network card
	Bytes uint64 // of resize and memory; of a snapshot its number
	Disk  string // of attach and move

	Prefer, Host string // of verify: the token of the copy that the operator has chosen, and its host
}

// Orders about the verification of disks. Bytes is its rate.
const (
	OrderVerify        = "verify"
	OrderStopVerifying = "stop-verifying"
)

// Orders about the link of a network card.
const (
	OrderLinkUp   = "link-up"
	OrderLinkDown = "link-down"
)

// OrderCheckDrive changes nothing. It is refused unless the drive holds Disk.
const OrderCheckDrive = "check-drive"

// orders maps the names that daemons use to the commands of the control socket.
var orders = map[string]string{"resize": "disk-resize", "attach": "disk-attach", "detach": "disk-detach", "move": "disk-move", "stay": "disk-stay",
	"memory": "memory", "snapshot": "snapshot", "insert": "cdrom-insert", "eject": "cdrom-eject", OrderVerify: "disk-verify", OrderStopVerifying: "disk-verify-stop",
	OrderLinkUp: "link-up", OrderLinkDown: "link-down", OrderCheckDrive: "drive-check"}

func (o Order) Values() url.Values {
	slot, bytes := strconv.Itoa(o.Slot), strconv.FormatUint(o.Bytes, 10)
	return url.Values{"slot": {slot}, "drive": {slot}, "card": {slot}, "bytes": {bytes}, "number": {bytes}, "disk": {o.Disk}, "prefer": {o.Prefer}}
}

// Request sends an order to a VM's primary, and records who asked for it.
func (rl *Relay) Request(ctx context.Context, vm string, o Order) error {
	c, epoch, err := rl.Send(ctx, vm, o)
	if err == nil {
		e := client.Event{Epoch: epoch, Text: o.String()}
		if o.Name == "move" {
			e.Cause = records.CauseNewBackup
		}
		rl.records.RecordRequestFor(ctx, c, vm, e)
	}
	return err
}

// Send sends an order to a VM's primary, on whichever host that runs.
func (rl *Relay) Send(ctx context.Context, vm string, o Order) (c *etcd.Client, epoch uint64, err error) {
	p, s, c, err := rl.Find(ctx, vm)
	if err != nil {
		return c, 0, err
	}
	if p.here {
		err = rl.OrderHere(vm, o.Name, o.Values())
	} else {
		err = rl.peers.AskPeer(ctx, p.Peer, peers.OrderTime, "POST", "vms/"+url.PathEscape(vm)+"/order/"+o.Name+"?"+o.Values().Encode(), nil, nil)
	}
	return c, s.Claims[vm].Epoch, err
}

func (o Order) String() string {
	switch o.Name {
	case "memory":
		return fmt.Sprintf("memory: %d bytes", o.Bytes)
	case "snapshot":
		return "snapshot " + snapshot.Name(o.Bytes)
	case OrderVerify:
		if o.Host != "" {
			return "verify the disks, and use the copy on " + o.Host + " where in doubt"
		}
		return "verify the disks"
	case OrderStopVerifying:
		return "stop verifying the disks"
	}
	return strings.TrimSpace(fmt.Sprintf("%s disk %d %s", o.Name, o.Slot, o.Disk))
}

// OrderForPeer carries out an order that another host has passed on.
func (rl *Relay) OrderForPeer(name, order string, q url.Values) (struct{}, error) {
	if !q.Has("number") { // of an earlier daemon
		q.Set("number", q.Get("bytes"))
	}
	return struct{}{}, rl.OrderHere(name, order, q)
}

func (rl *Relay) OrderHere(vm, name string, arguments url.Values) error {
	p, err := rl.table.PrimaryHere(vm)
	if err != nil {
		return err
	}
	command, known := orders[name]
	if !known {
		return api.NotFound("order", name)
	}
	switch err = whenIdle(func() error { return p.Client.Command(command, arguments) }); {
	case err == nil:
		return nil
	case errors.Is(err, control.ErrRefused) && !errors.Is(err, control.ErrUndecided):
		return api.Fail(http.StatusConflict, err)
	}
	return api.Fail(http.StatusServiceUnavailable, err) // it may have been carried out
}

// idleTime is how long a disk that was just unmounted may take to become idle.
const idleTime = 3 * time.Second

// whenIdle asks again while a disk is in use.
func whenIdle(do func() error) error {
	for end := time.Now().Add(idleTime); ; time.Sleep(local.LookTime) {
		err := do()
		if !errors.Is(err, control.ErrInUse) || time.Now().After(end) {
			return err
		}
	}
}

// DiskMove returns the progress of a VM's latest move of a disk.
func (rl *Relay) DiskMove(ctx context.Context, name string) (*client.DiskMove, error) {
	return rl.diskMoveOf(ctx, name)
}

func (rl *Relay) diskMoveOf(ctx context.Context, vm string) (*client.DiskMove, error) {
	p, _, _, err := rl.Find(ctx, vm)
	if err != nil {
		return nil, err
	}
	if p.here {
		return rl.diskMoveHere(vm)
	}
	var m client.DiskMove
	return &m, rl.peers.AskPeer(ctx, p.Peer, peers.OrderTime, "GET", "vms/"+url.PathEscape(vm)+"/disk-move", nil, &m)
}

// DiskMoveHere is DiskMove for a primary on this host.
func (rl *Relay) DiskMoveHere(_ context.Context, name string) (*client.DiskMove, error) {
	return rl.diskMoveHere(name)
}

func (rl *Relay) diskMoveHere(vm string) (*client.DiskMove, error) {
	p, err := rl.table.PrimaryHere(vm)
	if err != nil {
		return nil, err
	}
	s, err := p.Client.Status()
	if err != nil {
		return nil, err
	}
	if s.DiskMove == nil {
		return nil, api.NotFound("disk move for", vm)
	}
	return s.DiskMove, nil
}

// MovingTo names the VM that is moving one of its disks to a replicated disk, if there is one.
func (rl *Relay) MovingTo(ctx context.Context, s *registry.Snapshot, disk string) string {
	for _, v := range s.VMs {
		if !v.Power || !s.Storage[s.Claims[v.Name].Node].VMs[v.Name].HasAll([]string{disk}) {
			continue
		}
		if m, err := rl.diskMoveOf(ctx, v.Name); err == nil && m.To == disk && m.Phase != "" {
			return v.Name
		}
	}
	return ""
}
