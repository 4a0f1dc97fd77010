// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"context"
	"net/url"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/older"
	"tandem/internal/cluster/registry"
)

// Daemons up to 0.5 have no tasks. They ask each other to fill disks, and report their progress in a registry.Filling.

// fillingBegun is the answer of the host that fills the disks.
type fillingBegun struct {
	Stops bool `json:"stops,omitempty"` // that host stops the VM when it is ready; an older daemon waits for the caller to do so
}

// FillForPeer begins a filling that an older daemon has asked for.
func (fl *Filler) FillForPeer(ctx context.Context, name string, f Filling) (fillingBegun, error) {
	_, _, v, err := fl.records.LoadVM(ctx, name)
	if err == nil {
		err = fl.Begin(byOlder(ctx), v, fl.records.Self(), f, func(context.Context) error { return nil })
	}
	return fillingBegun{Stops: true}, err
}

// byOlder names "an older daemon" as the requester, because such a daemon does not pass on the user's name.
func byOlder(ctx context.Context) context.Context {
	return api.WithGrant(ctx, api.Grant{By: "an older daemon"})
}

// askOlder leaves the filling to an older daemon.
func (w *Fill) askOlder(ctx context.Context, r *tasks.Run, peer client.Node) error {
	var begun fillingBegun
	r.Release()
	err := w.filler.peers.AskPeer(ctx, peer, peers.OrderTime, "POST", "vms/"+url.PathEscape(w.VM.Name)+"/fill", w.Job, &begun)
	if older.Unsupported(err) {
		return api.Refuse("%s runs an older tandem, which does not support this operation: upgrade it first", peer.Name)
	}
	w.Older = err == nil
	if w.Older && !begun.Stops && !w.Job.Empty {
		_, err = w.filler.records.Change(ctx, w.VM.Name, func(v *client.VM) { v.Power = false })
	}
	return err
}

func (w *Fill) followOlder(ctx context.Context, r *tasks.Run) error {
	return r.Follow(ctx, func(s *registry.Snapshot) (bool, error) {
		return older.Filled(s, w.VM.Name, r.Progress)
	})
}
