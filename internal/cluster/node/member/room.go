// SPDX-License-Identifier: Apache-2.0

package member

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"time"

	"tandem/internal/base/async"
	"tandem/internal/cluster/node/local"
)

// A machine whose drive is full stops its member of etcd before that ends the daemon (package local, room.go), and starts it again when
// there is room. It can't write the cause to etcd, so it tells the servers directly.

// fullRoute is below keyring.Path.
const fullRoute = "drive-full"

// WatchRoom looks at the drive while the member runs. Supervise acts on what it finds.
func (mb *Member) WatchRoom(context.Context) {
	if mb.embedded() != nil && local.Room(mb.room.Load()) != local.NoRoom {
		mb.room.Store(int32(local.KeepReserve(mb.local.State)))
	}
}

// awaitRoom waits until the drive has room for the member.
func (mb *Member) awaitRoom(ctx context.Context, set *local.Settings) error {
	defer mb.room.Store(int32(local.HasRoom))
	for first := true; set.Embedded && !set.NoMember && !local.CanStartEtcd(mb.local.State); first = false {
		if first {
			err := fmt.Errorf("the drive that holds %s is full: free at least %d MiB there, and this host rejoins its cluster by itself", mb.local.State, local.StartRoom>>20)
			mb.room.Store(int32(local.NoRoom))
			mb.records.SetObstacle(err)
			mb.local.Log.Error("this host can't take part in its cluster", "err", err)
		}
		if !async.Sleep(ctx, local.BeatEvery) {
			return ctx.Err()
		}
	}
	return nil
}

// TellFull tells this machine's status and all other servers that the drive is full, if it is.
func (mb *Member) TellFull(ctx context.Context) {
	set := mb.records.Settings()
	if set == nil || local.Room(mb.room.Load()) == local.HasRoom {
		return
	}
	mb.health.NoteFull(set.Name, time.Now())
	ctx, cancel := context.WithTimeout(ctx, 2*local.BeatEvery)
	defer cancel()
	var all sync.WaitGroup
	for _, server := range mb.Caller.Servers(mb.History()) {
		if !server.Removed && !server.Stranger {
			all.Go(func() { _ = mb.keyring.Post(ctx, server.Machine.Machine, fullRoute, struct{}{}, &struct{}{}) }) // the next pass repeats it
		}
	}
	all.Wait()
}

func (mb *Member) hearFull(r *http.Request) (any, error) {
	m, err := mb.Caller.Admitted(r)
	if err == nil {
		mb.health.NoteFull(m.Name, time.Now())
	}
	return struct{}{}, err
}
