// SPDX-License-Identifier: Apache-2.0

package hosts

import (
	"context"
	"fmt"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
)

// evacuating is the work of the task that follows an evacuation. The host stays closed to new copies after the task is done.
type evacuating struct {
	hosts *Hosts

	Host string `json:"host"`
}

func (w *evacuating) Phases() []tasks.Phase {
	return []tasks.Phase{w.phase("vms", "moving the VMs", w.vmsLeft), w.phase("data", "copying the disks and snapshots", w.dataLeft)}
}

// phase waits until nothing is left on the host, and shows how much is.
func (w *evacuating) phase(name, doing string, left func(context.Context, *tasks.Run, *registry.Snapshot) (int, error)) tasks.Phase {
	return tasks.Phase{Name: name, Doing: doing, Do: func(ctx context.Context, r *tasks.Run) error {
		return r.Follow(ctx, func(s *registry.Snapshot) (bool, error) {
			h, member := s.Node(w.Host)
			n, err := left(ctx, r, s)
			switch {
			case !member || err == nil && n == 0:
				return true, nil
			case h.Evacuation == "":
				return false, tasks.Cancelled(w.Host + " was put back into service")
			case err == nil:
				r.Show(ctx, name, fmt.Sprintf("%s: %d left on %s", doing, n, w.Host))
			}
			return false, nil
		})
	}}
}

func (w *evacuating) vmsLeft(_ context.Context, _ *tasks.Run, s *registry.Snapshot) (n int, _ error) {
	through := judge.AddressesThrough(s, w.Host, time.Now())
	for _, v := range s.VMs {
		in := observe.InstanceOf(s, v)
		if slices.ContainsFunc(in.Copies(), func(c cluster.Copy) bool { return c.Host == w.Host && observe.MayRun(s, c) }) ||
			slices.ContainsFunc(through, func(a client.RoutedAddress) bool { return a.VM == v.Name }) {
			n++
		}
	}
	return n, nil
}

func (w *evacuating) dataLeft(ctx context.Context, r *tasks.Run, _ *registry.Snapshot) (int, error) {
	only, err := w.hosts.OnlyCopies(ctx, w.Host)
	stays := slices.DeleteFunc(slices.Clone(only), func(c client.OnlyCopy) bool { return c.Stays == "" })
	if len(only) > 0 && len(stays) == len(only) {
		r.Warn("%s still has the only copy of some data: 'tandem cluster evacuate %s --dry-run' says why", w.Host, w.Host)
	}
	return len(only) - len(stays), err
}

// Undo puts the host back into service. The copies that have left the host stay where they are.
func (w *evacuating) Undo(ctx context.Context, r *tasks.Run) error {
	if t := r.Task(); t.CancelledBy == "" && t.Step != "" {
		return nil // an operator has already put it back
	}
	_, err := w.hosts.Change(ctx, w.Host, client.NodeChange{Evacuation: new("")})
	return err
}
