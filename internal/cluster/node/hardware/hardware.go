// SPDX-License-Identifier: Apache-2.0

// Package hardware is the one way to change a VM that may be running: its disks, discs, links and memory target.
//
// A request stores what is wanted, and waits for the outcome (this file). The daemon of the primary's host does what package
// converge says (drive.go), also after a restart or a failover. kinds.go has all that differs between the kinds of change.
package hardware

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/converge"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/relay"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
	"tandem/internal/host/volume"
)

// changeTime is how long a request waits for an earlier change to end, and then again for its own outcome.
const changeTime = time.Minute

// Changer receives requests for changes, and carries out the changes that this host is responsible for.
type Changer struct {
	local   *local.Host
	records *records.Records
	relay   Primaries
	next    func(converge.Report) converge.Step
	prepare Prepare
	driving sync.Map // the names of the VMs on whose changes a goroutine is working
}

// Primaries is what a Changer needs of a relay.Relay.
type Primaries interface {
	Find(ctx context.Context, vm string) (relay.Place, *registry.Snapshot, *etcd.Client, error)
	Send(ctx context.Context, vm string, o control.Order) (*etcd.Client, uint64, error)
	OrderHere(vm string, o control.Order) error
	LendCertificates(ctx context.Context, s *registry.Snapshot, vm string, disk volume.Disk) error
	StatusHere(vm, token string) (control.Status, error)
}

// Prepare does the part of a change that is not the primary's, such as creating a disk. It may be repeated.
// primary is the primary's host, or empty if the VM is off.
type Prepare func(ctx context.Context, s *registry.Snapshot, v registry.VM, c client.HardwareChange, primary string) error

// NewChanger connects a Changer to the parts that it uses.
func NewChanger(lh *local.Host, rc *records.Records, rl Primaries, prepare Prepare) *Changer {
	return &Changer{local: lh, records: rc, relay: rl, next: converge.Next, prepare: prepare}
}

// Plan checks a request against a VM's definition, and returns the change. It is called again if the definition changes meanwhile.
type Plan func(s *registry.Snapshot, v registry.VM) (client.HardwareChange, error)

var errTurn = errors.New("another change is pending")

// Change makes a change, and returns the VM's new definition.
func (ch *Changer) Change(ctx context.Context, name string, plan Plan) (registry.VM, error) {
	var id string
	turn, cancel := context.WithTimeout(ctx, changeTime)
	defer cancel()
	again := func(err error) bool {
		return errors.Is(err, errTurn) || errors.Is(err, etcd.ErrChanged) || id != "" && records.Silent(err)
	}
	if err := local.RetryWhile(turn, again, func() error { return ch.store(ctx, name, plan, &id) }); err != nil {
		return registry.VM{}, err
	}
	return ch.await(ctx, name, id)
}

// store enters a change into the VM's record. It sets id first, because a write without an answer may have been stored.
func (ch *Changer) store(ctx context.Context, name string, plan Plan, id *string) error {
	c, s, v, err := ch.records.LoadVM(ctx, name)
	if err != nil {
		return err
	}
	request := records.RequestOf(ctx)
	pending, busy := v.PendingChange()
	switch _, stored := find(v, *id); {
	case stored:
		return nil
	case busy && request != "" && pending.Request == request:
		*id = pending.ID
		return nil
	case busy:
		return api.Fail(http.StatusConflict, fmt.Errorf("%w (%v): try again when tandem status no longer shows it", errTurn, pending))
	case v.Deleted:
		return api.Refuse("%s is being deleted, and can no longer be changed", name)
	}
	change, err := plan(s, v)
	if err == nil && !isOff(s, v) {
		err = ch.checkPrimary(ctx, name)
	}
	if err != nil {
		return err
	}
	*id = cmp.Or(*id, rand.Text())
	change.ID, change.Host, change.Request = *id, ch.records.Self(), request
	if who := api.Who(ctx); who.By != "" && who.By != api.BySocket {
		change.By = who.String()
	}
	v.Revision++
	v.PutChange(change)
	return c.SaveVM(ctx, s, v)
}

// checkPrimary refuses a change if the primary or its daemon is unreachable.
func (ch *Changer) checkPrimary(ctx context.Context, name string) error {
	p, s, _, err := ch.relay.Find(ctx, name)
	if err != nil {
		return err
	}
	if _, up := s.Alive[p.Peer.Name]; !up {
		return api.Failf(http.StatusServiceUnavailable, "%s runs on %s, whose daemon is down: try again when that is back", name, p.Peer.Name)
	}
	return nil
}

func find(v registry.VM, id string) (client.HardwareChange, bool) {
	if at := slices.IndexFunc(v.HardwareChanges, func(c client.HardwareChange) bool { return c.ID == id }); at >= 0 {
		return v.HardwareChanges[at], true
	}
	return client.HardwareChange{}, false
}

// isOff reports whether no copy of a VM runs, and none should.
func isOff(s *registry.Snapshot, v registry.VM) bool {
	return !observe.IsOn(s, v) && !observe.MayRun(s, observe.InstanceOf(s, v).Primary)
}

// await returns the outcome of a change.
func (ch *Changer) await(ctx context.Context, name, id string) (v registry.VM, err error) {
	ended := ch.records.AwaitFor(ctx, changeTime, func(s *registry.Snapshot) bool {
		var exists bool
		v, exists = s.VM(name)
		c, known := find(v, id)
		switch {
		case !exists:
			err = api.NotFound("VM", name)
		case !known:
			err = api.Refuse("the VM's record no longer has the change: compare tandem info %s with the guest, and repeat the command", name)
		case c.Error != "":
			err = api.Failf(c.Status, "%s", c.Error)
		}
		return c.Done || err != nil
	})
	if ended {
		return v, err
	}
	return registry.VM{}, api.Failf(http.StatusServiceUnavailable, "the change is stored, but has not been made within %v: tandem status shows it until the cluster has made or undone it", changeTime)
}
