// SPDX-License-Identifier: Apache-2.0

package bootfiles

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host"
	"tandem/internal/image"
)

// spreadTime is how long create waits for all hosts to have the boot files.
const spreadTime = 5 * time.Second

// Spread has all hosts fetch a spec's boot files, and waits a short time for them. A host that
// needs longer, or fails, goes on by itself once the VM exists.
func (bc *Cache) Spread(ctx context.Context, s *registry.Snapshot, spec vmspec.Spec) {
	ctx, cancel := context.WithTimeout(ctx, spreadTime)
	defer cancel()
	var asking sync.WaitGroup
	for _, h := range bc.records.PeersUp(s) {
		asking.Go(func() {
			_ = bc.peers.AskPeer(ctx, h, spreadTime, "POST", "images/fetch", BootRequestOf(spec), nil)
		})
	}
	if !bc.records.Settings().Witness {
		bc.awaitFetch(ctx, s, spec)
	}
	asking.Wait()
}

func (bc *Cache) awaitFetch(ctx context.Context, s *registry.Snapshot, spec vmspec.Spec) {
	if running := bc.NeedBootFiles(ctx, s, spec).running; running != nil {
		select {
		case <-running:
		case <-ctx.Done():
		}
	}
}

// FetchForPeer fetches boot files because another host has asked for that.
func (bc *Cache) FetchForPeer(ctx context.Context, q bootRequest) (struct{}, error) {
	_, s, err := bc.records.Load(ctx)
	if err != nil {
		return struct{}{}, err
	}
	bc.awaitFetch(ctx, s, q.spec())
	return struct{}{}, nil
}

// ServeBootFile sends a file of the boot cache.
func (bc *Cache) ServeBootFile(w http.ResponseWriter, r *http.Request) {
	sum := r.PathValue("sum")
	if !image.IsSum(sum) {
		api.Tell(w, api.Refuse("%.80q is not a SHA-256 in hex", sum))
		return
	}
	f, err := host.OpenPlain(bc.BootCache().Path(sum))
	if err != nil {
		f, err = host.OpenPlain(bc.discCache().Path(sum))
	}
	if err != nil {
		api.Tell(w, api.NotFound("boot file", sum))
		return
	}
	defer f.Close()
	_, _ = io.Copy(peers.StallWriter{W: w}, f) // the receiver checks the hash
}

// Download passes the file with a hash to put, from the first peer that has it intact.
func (bc *Cache) Download(ctx context.Context, peers []client.Node, sum string, put func(io.Reader) error) error {
	failure := errors.New("no host that is up has it")
	for _, h := range peers {
		body, err := bc.peers.GetFromPeer(ctx, h, "images/files/"+sum)
		if err == nil {
			err = put(body)
			body.Close()
		}
		if err == nil {
			return nil
		}
		if !client.Missing(err) {
			failure = fmt.Errorf("fetch it from %s: %w", h.Name, err)
		}
	}
	return failure
}
