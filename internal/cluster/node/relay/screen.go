// SPDX-License-Identifier: Apache-2.0

package relay

import (
	"context"
	"net"
	"net/url"

	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/processes"
)

// The screen takes the same way from host to host as the console, and needs the same rights.

// Screen opens the screen of a VM.
func (rl *Relay) Screen(ctx context.Context, vm string, query url.Values) (net.Conn, error) {
	return rl.openStream(ctx, vm, "screen", query, rl.table.ScreenHere, watchedSilence)
}

// Recording starts a recorder of a VM.
func (rl *Relay) Recording(ctx context.Context, vm string, query url.Values) (net.Conn, error) {
	if _, err := processes.RingOf(query); err != nil {
		return nil, err
	}
	conn, err := rl.openStream(ctx, vm, "recording", query, rl.table.RecordingHere, watchedSilence)
	if err != nil {
		return nil, err
	}
	rl.local.Log.Info("started a recorder", "vm", vm, "by", api.Who(ctx).String())
	if c, err := rl.records.Connected(); err == nil {
		rl.records.RecordRequest(ctx, c, vm, 0, "record the guest's memory and input")
	}
	return conn, nil
}
