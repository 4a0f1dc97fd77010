// SPDX-License-Identifier: Apache-2.0

package relay

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
)

// peerNames maps the commands of the control socket to the names that daemons use for them. A peer can ask for no others.
var peerNames = map[control.Command]string{
	control.CmdDiskResize: "resize", control.CmdDiskAttach: "attach", control.CmdDiskDetach: "detach", control.CmdDriveCheck: "check-drive",
	control.CmdDiskMove: "move", control.CmdDiskStay: "stay", control.CmdDiskVerify: "verify", control.CmdDiskVerifyStop: "stop-verifying",
	control.CmdCDROMInsert: "insert", control.CmdCDROMEject: "eject", control.CmdLinkUp: "link-up", control.CmdLinkDown: "link-down",
	control.CmdMemory: "memory", control.CmdSnapshot: "snapshot",
}

// peerRequest returns the end of the URL that takes an order to another daemon.
func peerRequest(o control.Order) string {
	command, arguments := o.Request()
	return peerNames[command] + "?" + arguments.Encode()
}

// Request sends an order to a VM's primary, and records an event that says who asked for it.
func (rl *Relay) Request(ctx context.Context, vm string, o control.Order, e client.Event) error {
	c, epoch, err := rl.Send(ctx, vm, o)
	if err == nil {
		e.Epoch = epoch
		rl.records.RecordRequestFor(ctx, c, vm, e)
	}
	return err
}

// Send sends an order to a VM's primary, on whichever host that runs.
func (rl *Relay) Send(ctx context.Context, vm string, o control.Order) (c *etcd.Client, epoch uint64, err error) {
	p, s, c, err := rl.Find(ctx, vm)
	if err != nil {
		return c, 0, err
	}
	if p.here {
		err = rl.OrderHere(vm, o)
	} else {
		err = rl.peers.AskPeer(ctx, p.Peer, peers.OrderTime, "POST", "vms/"+url.PathEscape(vm)+"/order/"+peerRequest(o), nil, nil)
	}
	return c, s.Claims[vm].Epoch, err
}

// OrderForPeer carries out an order that another host has passed on. The replica checks its arguments.
func (rl *Relay) OrderForPeer(vm, order string, q url.Values) (none struct{}, _ error) {
	for command, name := range peerNames {
		if name == order {
			return none, rl.askPrimary(vm, command, q)
		}
	}
	return none, api.NotFound("order", order)
}

// OrderHere gives an order to a primary on this host.
func (rl *Relay) OrderHere(vm string, o control.Order) error {
	command, arguments := o.Request()
	return rl.askPrimary(vm, command, arguments)
}

// StatusHere returns the status of a VM's primary on this host, if that primary has the given token.
func (rl *Relay) StatusHere(vm, token string) (control.Status, error) {
	p, err := rl.table.PrimaryHere(vm)
	if err != nil || p.Token != token {
		return control.Status{}, cmp.Or(err, etcd.ErrChanged)
	}
	return p.Client.Status()
}

func (rl *Relay) askPrimary(vm string, command control.Command, arguments url.Values) error {
	p, err := rl.table.PrimaryHere(vm)
	if err != nil {
		return err
	}
	err = whenIdle(func() error { return p.Client.Command(command, arguments) })
	switch {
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
func (rl *Relay) DiskMove(ctx context.Context, vm string) (*client.DiskMove, error) {
	p, _, _, err := rl.Find(ctx, vm)
	if err != nil {
		return nil, err
	}
	if p.here {
		return rl.DiskMoveHere(ctx, vm)
	}
	var m client.DiskMove
	return &m, rl.peers.AskPeer(ctx, p.Peer, peers.OrderTime, "GET", "vms/"+url.PathEscape(vm)+"/disk-move", nil, &m)
}

// DiskMoveHere is DiskMove for a primary on this host.
func (rl *Relay) DiskMoveHere(_ context.Context, vm string) (*client.DiskMove, error) {
	p, err := rl.table.PrimaryHere(vm)
	if err != nil {
		return nil, err
	}
	s, err := p.Client.Status()
	if err != nil {
		return nil, err
	}
	if s.DiskMove == nil {
		return nil, api.NotFound("disk move", "for "+vm)
	}
	return s.DiskMove, nil
}

// MovingTo names the VM that is moving one of its disks to a replicated disk, if there is one.
func (rl *Relay) MovingTo(ctx context.Context, s *registry.Snapshot, disk string) string {
	for _, v := range s.VMs {
		if !v.Power || !s.Storage[s.Claims[v.Name].Node].VMs[v.Name].HasAll([]string{disk}) {
			continue
		}
		if m, err := rl.DiskMove(ctx, v.Name); err == nil && m.To == disk && m.Phase != "" {
			return v.Name
		}
	}
	return ""
}
