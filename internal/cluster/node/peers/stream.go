// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"tandem/client"
)

// How long a transfer may go without a byte before it is given up.
const (
	stallTime       = 30 * time.Second
	streamStallTime = 2 * time.Minute
)

// GetFromPeer returns the body of an answer. The transfer has no time limit, as long as data keeps coming.
func (ps *Peers) GetFromPeer(ctx context.Context, peer client.Node, path string) (io.ReadCloser, error) {
	return ps.get(ctx, peer, path, stallTime)
}

// OpenPeerStream is GetFromPeer for a stream whose sender may have to pause for longer.
func (ps *Peers) OpenPeerStream(ctx context.Context, peer client.Node, path string) (io.ReadCloser, error) {
	return ps.get(ctx, peer, path, streamStallTime)
}

func (ps *Peers) get(ctx context.Context, peer client.Node, path string, limit time.Duration) (io.ReadCloser, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	httpClient := ps.PeerClient(peer, 0)
	r := &stallReader{
		timer: time.AfterFunc(limit, func() { cancel(fmt.Errorf("%s has sent nothing for %v", peer.Name, limit)) }),
		limit: limit,
		end:   func() { cancel(nil); httpClient.CloseIdleConnections() },
	}
	defer r.timer.Stop()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+peer.Join+PeerPath+path, nil)
	var resp *http.Response
	if err == nil {
		resp, err = httpClient.Do(req) //nolint:bodyclose // stallReader.Close closes it
	}
	if err != nil {
		r.end()
		return nil, err
	}
	r.body = resp.Body
	if resp.StatusCode != http.StatusOK {
		defer r.Close()
		resp.Body = r
		return nil, client.Problem(resp)
	}
	return r, nil
}

// stallReader fails when a peer stops sending, as one does that has lost power.
type stallReader struct {
	body  io.ReadCloser
	timer *time.Timer
	limit time.Duration
	end   func()
}

func (r *stallReader) Read(b []byte) (int, error) {
	r.timer.Reset(r.limit)
	defer r.timer.Stop()
	return r.body.Read(b)
}

func (r *stallReader) Close() error {
	defer r.end()
	return r.body.Close()
}

// StallWriter fails when a peer stops receiving. It sends what it gets at once.
type StallWriter struct{ W http.ResponseWriter }

func (s StallWriter) Write(b []byte) (int, error) {
	c := http.NewResponseController(s.W)
	if err := c.SetWriteDeadline(time.Now().Add(stallTime)); err != nil {
		return 0, err
	}
	n, err := s.W.Write(b)
	if err != nil {
		return n, err
	}
	return n, c.Flush()
}
