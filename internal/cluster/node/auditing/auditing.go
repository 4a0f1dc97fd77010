// SPDX-License-Identifier: Apache-2.0

// Package auditing records a daemon's requests in the audit trail, and sends the trail to the other servers.
// It does not use etcd, so it also works without a quorum.
package auditing

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"path/filepath"
	"sync"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/audit"
	"tandem/internal/cluster/controller"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/node/records"
)

// Trail keeps this machine's copy of the trail.
type Trail struct {
	Noted, Saved controller.Signal

	local   *local.Host
	records *records.Records
	peers   *peers.Peers
	store   *audit.Store
	writer  *audit.Writer
	copies  map[string]*remoteCopy // by server; only Spread uses it
}

// remoteCopy is what another server is known to have.
type remoteCopy struct {
	boot  string      // sizes is valid only for this boot, because the server may lose its drive between two boots
	sizes audit.Sizes // nil if it has to be asked
}

// NewTrail connects a Trail to the parts that it uses.
func NewTrail(lh *local.Host, rc *records.Records, ps *peers.Peers) *Trail {
	store := audit.NewStore(filepath.Join(lh.State, "audit"))
	return &Trail{local: lh, records: rc, peers: ps, store: store, writer: audit.NewWriter(store), copies: map[string]*remoteCopy{}}
}

// Note records a request, and logs it.
func (t *Trail) Note(e client.AuditEntry) {
	e.Host = t.records.Self()
	if t.writer.Note(e) {
		t.Noted.Raise()
		t.local.Log.Info("audit", "kind", e.Kind, "by", e.By, "from", e.From, "request", e.Request, "status", e.Status)
	}
}

// Save writes the new entries to this machine's drive.
func (t *Trail) Save(context.Context) error {
	defer t.Saved.Raise()
	return t.writer.Save()
}

// List answers GET /v1/audit.
func (t *Trail) List(_ context.Context, query url.Values, commands audit.Commands) ([]client.AuditEntry, error) {
	if set := t.records.Settings(); set != nil && set.Witness {
		return nil, api.Refuse("a witness has no copy of the audit trail: run this on a server")
	}
	q, err := audit.ParseQuery(query)
	if err != nil {
		return nil, api.Fail(http.StatusBadRequest, err)
	}
	entries, err := t.store.List(q, t.writer.Unsaved())
	for i := range entries {
		entries[i].Command = commands.Of(entries[i].Request)
	}
	return entries, err
}

// Sizes tells another machine how much of each segment this machine has.
func (t *Trail) Sizes(context.Context) (audit.Sizes, error) { return t.store.Sizes() }

// Receive takes a piece from another machine.
func (t *Trail) Receive(_ context.Context, p audit.Piece) (struct{}, error) {
	return struct{}{}, t.store.Add(p)
}

// Spread sends each other server what it lacks. It makes no request while they are known to have everything.
func (t *Trail) Spread(ctx context.Context) error {
	own, err := t.store.Sizes()
	if len(own) == 0 {
		return err
	}
	s := t.records.Newest()
	servers := t.records.SnapshotPeers(s)
	errs := make([]error, len(servers))
	var sending sync.WaitGroup
	for i, server := range servers {
		alive, up := s.Alive[server.Name]
		known := t.copies[server.Name]
		if known == nil || up && known.boot != alive.Boot {
			known = &remoteCopy{boot: alive.Boot}
			t.copies[server.Name] = known
		}
		sending.Go(func() {
			if err := t.send(ctx, server, own, known); err != nil {
				known.sizes = nil
				if up {
					errs[i] = err
				}
			}
		})
	}
	sending.Wait()
	return errors.Join(errs...)
}

func (t *Trail) send(ctx context.Context, server client.Node, own audit.Sizes, known *remoteCopy) error {
	by := t.peers.PeerClient(server, peers.OrderTime)
	defer by.CloseIdleConnections()
	if known.sizes == nil {
		var told audit.Sizes
		if err := t.peers.AskBy(ctx, by, server, "GET", "audit", nil, &told); err != nil {
			return err
		}
		known.sizes = audit.Sizes{}
		maps.Copy(known.sizes, told)
	}
	for segment, size := range own {
		if known.sizes[segment] >= size {
			continue
		}
		p, err := t.store.Read(segment, known.sizes[segment])
		if err == nil {
			err = t.peers.AskBy(ctx, by, server, "POST", "audit", p, nil)
		}
		if err != nil {
			return err
		}
		known.sizes[segment] = size
	}
	return nil
}
