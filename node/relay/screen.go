// SPDX-License-Identifier: Apache-2.0

package relay

import (
	"context"
	"errors"
	"net"
	"net/http"

	"tandem/api"
	"tandem/host/control"
	"tandem/host/viewer"
	"tandem/node/processes"
)

// The screen takes the same way from host to host as the console, and needs the same rights.

// GetScreen joins a client with the screen of a VM.
func (rl *Relay) GetScreen(w http.ResponseWriter, r *http.Request) {
	rl.Join(w, r, func() (net.Conn, error) { return rl.openStream(r, "screen", rl.table.ScreenHere) })
}

// GetScreenshot answers with what a VM's screen shows, as a PNG.
func (rl *Relay) GetScreenshot(w http.ResponseWriter, r *http.Request) {
	p, err := viewer.Screenshot(r.Context(), func(context.Context) (net.Conn, error) { return rl.openStream(r, "screen", rl.table.ScreenHere) })
	if err != nil {
		api.Tell(w, err)
		return
	}
	w.Header().Set("Content-Type", "image/png")
	w.Header().Set("Cache-Control", "no-store")
	_ = viewer.WritePNG(w, p) // it fails only if the client has left
}

// GetRecording joins a client with a new recorder of a VM.
func (rl *Relay) GetRecording(w http.ResponseWriter, r *http.Request) {
	rl.Join(w, r, func() (net.Conn, error) {
		if _, err := processes.RingOf(r); err != nil {
			return nil, err
		}
		conn, err := rl.openStream(r, "recording", rl.table.RecordingHere)
		if refusal, is := errors.AsType[control.UpgradeError](err); is && refusal.Status == http.StatusNotFound { // that daemon lacks the route
			return nil, api.Failf(http.StatusConflict, "the primary's host runs a release of tandem that cannot record: upgrade that host, or move the VM")
		}
		if err != nil {
			return nil, err
		}
		rl.local.Log.Info("started a recorder", "vm", r.PathValue("name"), "by", api.Who(r).String())
		if c, err := rl.records.Connected(); err == nil {
			rl.records.Asked(r, c, r.PathValue("name"), 0, "record the guest's memory and input")
		}
		return conn, nil
	})
}
