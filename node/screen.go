// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"net"
	"net/http"
	"net/url"

	"tandem/api"
	"tandem/host/control"
	"tandem/host/viewer"
)

// The screen takes the same way from host to host as the console, and needs the same rights.

// getScreen joins a client with the screen of a VM.
func (n *Node) getScreen(w http.ResponseWriter, r *http.Request) {
	n.join(w, r, func() (net.Conn, error) { return n.openStream(r, "screen", n.screenHere) })
}

// getScreenshot answers with what a VM's screen shows, as a PNG.
func (n *Node) getScreenshot(w http.ResponseWriter, r *http.Request) {
	p, err := viewer.Screenshot(r.Context(), func(context.Context) (net.Conn, error) { return n.openStream(r, "screen", n.screenHere) })
	if err != nil {
		api.Tell(w, err)
		return
	}
	w.Header().Set("Content-Type", "image/png")
	w.Header().Set("Cache-Control", "no-store")
	_ = viewer.WritePNG(w, p) // it fails only if the client has left
}

// screenHere opens the screen of a primary on this host.
func (n *Node) screenHere(r *http.Request) (net.Conn, error) {
	p, err := n.primaryHere(r.PathValue("name"))
	if err != nil {
		return nil, err
	}
	n.mu.Lock()
	has := p.status.Screen // a replica of an older version would not understand the request
	n.mu.Unlock()
	if !has {
		return nil, api.Fail(http.StatusConflict, control.ErrNoScreen)
	}
	return control.DialScreen(r.Context(), p.file("control.sock"))
}

// Screen opens a stream of a VM's screen (package viewer). It ends when the primary does.
func (c *Client) Screen(ctx context.Context, name string) (net.Conn, error) {
	return c.upgrade(ctx, "/v1/vms/"+url.PathEscape(name)+"/screen")
}
