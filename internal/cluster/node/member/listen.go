// SPDX-License-Identifier: Apache-2.0

package member

import (
	"context"
	"errors"
	"fmt"

	"tandem/internal/base/async"
	"tandem/internal/cluster/node/local"
)

// checkAddress checks the address and the ports of a host that is about to join.
func (mb *Member) checkAddress(ctx context.Context, s *local.Settings) error {
	switch err := mb.local.AwaitPorts(ctx, s); {
	case errors.Is(err, local.ErrNoAddress):
		return fmt.Errorf("%w: give one of these with --address", err)
	case err != nil:
		return fmt.Errorf("%w: free this port, or choose other ports with --port", err)
	}
	return nil
}

// awaitAddress waits until this host has the address by which the cluster knows it. After a power cut, the network may come up
// later than the daemon.
func (mb *Member) awaitAddress(ctx context.Context, s *local.Settings) error {
	mb.mu.Lock()
	var own []string
	if mb.stopPort != nil {
		own = append(own, s.JoinAddr())
	}
	mb.mu.Unlock()
	logged := ""
	for {
		err := mb.local.AwaitPorts(ctx, s, own...)
		switch {
		case err == nil:
			return mb.SetRemoved(mb.keyring.State().Out)
		case !errors.Is(err, local.ErrNoAddress):
			return fmt.Errorf("%w: free this port, because the other hosts connect to it", err)
		}
		err = fmt.Errorf("%w; the cluster knows this host by that address, so the daemon is waiting for it: restore the address or, if it has "+
			"changed permanently, run tandem cluster remove %s on another host, then 'tandem cluster leave --yes' here, and join again",
			err, s.Name)
		mb.records.SetObstacle(err)
		if err.Error() != logged {
			logged = err.Error()
			mb.local.Log.Warn("this host can't take part in its cluster", "err", err)
		}
		if !async.Sleep(ctx, local.BeatEvery) {
			return ctx.Err()
		}
	}
}
