// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"

	"tandem/client"
	"tandem/internal/base/seal"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/member"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/relay"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
	"tandem/internal/services/viewer"
)

// These are the handlers that package api has no adapter for.

// ofSnapshot serves a route that names a snapshot.
func ofSnapshot[R any](do func(ctx context.Context, vm, snapshot string) (R, error)) api.Handler {
	return func(r *http.Request) (any, error) {
		return do(r.Context(), r.PathValue("name"), r.PathValue("snapshot"))
	}
}

// backUp adds the records of outages to the definitions of the VMs.
func (n *Node) backUp(ctx context.Context, query url.Values) (client.Backup, error) {
	b, err := n.creator.Backup(ctx, seal.PublicKey(query.Get("seal_to")))
	if err == nil {
		b.Origins = n.forks.OriginsOf(n.records.Newest())
		b.Outages, err = n.outages.BackUp(ctx, registry.ParseVMs(b.VMs))
	}
	return b, err
}

// restore creates a VM from a cluster backup, and saves the dump of the records at once, even if the VM could not be started.
func (n *Node) restore(ctx context.Context, q client.RestoreRequest) (any, error) {
	defer n.member.DumpNow()
	return n.creator.Restore(ctx, q)
}

// changeVM changes a VM. Without a quorum, it lets one of two servers stop and start its own VMs.
func (n *Node) changeVM(ctx context.Context, name string, q client.VMChange) (registry.VM, error) {
	if q.Power != nil && (n.records.Client() == nil || records.Silent(n.records.Trouble())) {
		if err := api.Gate(ctx); err != nil { // a dry run ends here
			return registry.VM{}, err
		}
		if err := n.forks.TakeOverRecords(ctx, name); err != nil {
			return registry.VM{}, err
		}
	}
	if q.Power != nil && *q.Power && !n.local.Witness {
		n.succession.BeforeStart(ctx, name)
	}
	v, err := n.editor.Change(ctx, name, q)
	if err == nil && (q.Settings["archive_keep"] != nil || q.Settings["archive_daily"] != nil) {
		err = n.archives.NotePeriods(ctx, v)
	}
	return v, err
}

// viaServer lets a server answer for a witness, which lacks the key to the archives' secrets. The route must also exist between
// peers.
func (n *Node) viaServer(do api.Handler) api.Handler {
	return func(r *http.Request) (any, error) {
		s := n.records.Newest()
		servers := n.records.PeersUp(s)
		if !n.local.Witness || !s.Trust.SealsSecrets() || len(servers) == 0 {
			return do(r)
		}
		var in any
		if body := api.Body(r); len(body) > 0 {
			if _, err := api.Peek[any](r); err != nil {
				return nil, err
			}
			in = json.RawMessage(body)
		}
		var out json.RawMessage
		err := n.peers.AskPeer(r.Context(), servers[0], peers.OrderTime, r.Method, strings.TrimPrefix(r.URL.RequestURI(), "/v1/"), in, &out)
		return out, err
	}
}

func (n *Node) restoreSnapshot(r *http.Request) (any, error) {
	q, err := api.Read[client.RestoreSnapshotRequest](r)
	if err != nil {
		return nil, err
	}
	return n.filler.RestoreSnapshot(r.Context(), r.PathValue("name"), r.PathValue("snapshot"), q)
}

func (n *Node) archiveJob(r *http.Request) (any, error) {
	return n.rewinder.Job(r.Context(), r.PathValue("name"), r.PathValue("id"))
}

// command serves a route that has the primary do something.
func (n *Node) command(name relay.Command) api.Handler {
	return func(r *http.Request) (any, error) {
		return struct{}{}, n.relay.AskCommand(r.Context(), r.PathValue("name"), name)
	}
}

func (n *Node) commandHere(r *http.Request) (any, error) {
	return struct{}{}, n.relay.CommandHere(r.PathValue("name"), relay.Command(r.PathValue("command")))
}

func (n *Node) orderHere(r *http.Request) (any, error) {
	return n.relay.OrderForPeer(r.PathValue("name"), r.PathValue("order"), r.URL.Query())
}

func (n *Node) renewCertificate(r *http.Request) (any, error) {
	q, err := api.Read[member.Renewal](r)
	if err != nil {
		return nil, err
	}
	return n.keys.RenewFor(r.TLS, q)
}

// screenshot answers with what a VM's screen shows, as a PNG.
func (n *Node) screenshot(w http.ResponseWriter, r *http.Request) {
	p, err := viewer.Screenshot(r.Context(), func(context.Context) (net.Conn, error) {
		return n.relay.Screen(r.Context(), r.PathValue("name"), r.URL.Query())
	})
	if err != nil {
		api.Tell(w, err)
		return
	}
	w.Header().Set("Content-Type", "image/png")
	w.Header().Set("Cache-Control", "no-store")
	_ = viewer.WritePNG(w, p) // it fails only if the client has left
}

// joining connects a client with a stream of a VM, for as long as its token is valid. A browser uses a WebSocket.
func joining(open relay.Opener) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if !api.IsSocket(r) && r.Header.Get("Upgrade") != client.ConsoleProtocol {
			api.Tell(w, api.Failf(http.StatusUpgradeRequired, "a console or screen requires a connection upgrade to websocket or %s", client.ConsoleProtocol))
			return
		}
		ctx, cancel := api.While(r.Context())
		defer cancel()
		far, err := open(r.Context(), r.PathValue("name"), r.URL.Query())
		if err != nil {
			api.Tell(w, err)
			return
		}
		var near io.ReadWriteCloser
		if api.IsSocket(r) {
			near, err = api.Socket(w, r)
		} else {
			near, err = control.Hijack(w)
		}
		if err != nil {
			far.Close()
			return
		}
		defer context.AfterFunc(ctx, func() { far.Close() })()
		control.Splice(near, far)
	}
}

// versioned has each route that changes a VM refuse a request that was made from another version of it.
func (n *Node) versioned(routes []api.Route) []api.Route {
	for i, route := range routes {
		if method, path, _ := strings.Cut(route.Pattern, " "); method == http.MethodGet || route.Do == nil || !strings.HasPrefix(path, "/v1/vms/{name}") {
			continue
		}
		routes[i].Do = func(r *http.Request) (any, error) {
			if api.IfMatch(r.Context()) == "" {
				return route.Do(r)
			}
			_, s, v, err := n.records.LoadVM(r.Context(), r.PathValue("name"))
			if err == nil { // otherwise the route knows whether it can do without the records
				if err := observe.CheckVersion(r.Context(), s, v); err != nil {
					return nil, err
				}
			}
			return route.Do(r)
		}
	}
	return routes
}
