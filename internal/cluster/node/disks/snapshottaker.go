// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"context"
	"slices"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
	"tandem/internal/host/snapshot"
)

// taker is the copy that takes the snapshot of a running VM.
type taker struct {
	Host  string `json:"host"`
	Token string `json:"token"`
	Epoch uint64 `json:"epoch"` // a primary claims the next one when it has lost a backup, and so does a backup that takes over
}

func takerOf(s *registry.Snapshot, v registry.VM) taker {
	in := observe.InstanceOf(s, v)
	host := in.Primary.Host
	if in.Backup.State == cluster.Protected {
		host = in.Backup.Host
	}
	return taker{host, s.Copies[v.Name][host].Token, s.Claims[v.Name].Epoch}
}

func (t taker) isLost(s *registry.Snapshot, vm string) bool {
	c := s.Copies[vm][t.Host]
	return t.Token != "" && (s.Claims[vm].Epoch != t.Epoch || !c.Alive || c.Token != t.Token)
}

// orderSnapshot asks a VM's primary for a snapshot, and notes who takes it.
func (fl *Filler) orderSnapshot(ctx context.Context, s *registry.Snapshot, v registry.VM, number uint64, by *taker) error {
	_, _, err := fl.relay.Send(ctx, v.Name, control.TakeSnapshot{Number: number})
	if err == nil {
		*by = takerOf(s, v)
	}
	return err
}

// awaitSnapshot waits for a snapshot, and orders it again if the copy that was taking it is lost.
func (fl *Filler) awaitSnapshot(ctx context.Context, r *tasks.Run, vm, name string, by *taker) (client.SnapshotInfo, error) {
	return fl.catalog.AwaitSnapshot(ctx, vm, name, r.Progress, func(silent []client.Node) error {
		s := fl.records.Newest()
		v, _ := s.VM(vm)
		again, err := by.mustRepeat(s, v, silent)
		if again {
			_ = fl.orderSnapshot(ctx, s, v, uint64(snapshot.Time(name).UnixMilli()), by) // the primary refuses while it creates its next backup
		}
		return err
	})
}

// mustRepeat decides about a snapshot that no host reports. It is taken again only if the lost copy's host says that it does not
// have it, because two different snapshots must never have one name.
func (t taker) mustRepeat(s *registry.Snapshot, v registry.VM, silent []client.Node) (bool, error) {
	switch {
	case !t.isLost(s, v.Name):
		return false, nil
	case slices.ContainsFunc(silent, func(h client.Node) bool { return h.Name == t.Host }):
		return false, api.Refuse("%s was lost while it was taking the snapshot: try again", t.Host)
	case !observe.IsOn(s, v):
		return false, api.Refuse("%s has stopped before the snapshot was complete: try again", v.Name)
	}
	return true, nil
}
