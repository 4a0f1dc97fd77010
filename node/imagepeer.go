// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"tandem/api"
	"tandem/host"
	"tandem/image"
	"tandem/registry"
)

// serveImages adds the routes by which hosts get boot files and image disks from each other.
func (n *Node) serveImages(mux *http.ServeMux) {
	mux.HandleFunc("POST "+peerPath+"images/find", n.known(api.Answer(n.postFindHere)))
	mux.HandleFunc("POST "+peerPath+"images/fetch", n.known(api.Answer(n.postFetchHere)))
	mux.HandleFunc("POST "+peerPath+"images/disc", n.known(api.Answer(n.postDiscHere)))
	mux.HandleFunc("GET "+peerPath+"images/files/{sum}", n.known(n.getBootFile))
	mux.HandleFunc("GET "+peerPath+"images/disk", n.known(n.getImageDisk))
	mux.HandleFunc("GET "+peerPath+"images/disk-ranges", n.known(api.Answer(n.getImageRanges)))
}

const (
	spreadTime = 5 * time.Second  // that create waits for all hosts to have the boot files
	stallTime  = 30 * time.Second // without a byte, after which a transfer is given up
)

// peersUp lists the other hosts that run VMs and have a heartbeat.
func (n *Node) peersUp(s *registry.Snapshot) []registry.Node {
	return slices.DeleteFunc(n.vmHosts(s), func(h registry.Node) bool {
		_, up := s.Alive[h.Name]
		return !up || h.Name == n.set.Name
	})
}

// spread has all hosts fetch a spec's boot files, and waits a short time for them. A host that
// needs longer, or fails, goes on by itself once the VM exists.
func (n *Node) spread(ctx context.Context, s *registry.Snapshot, spec registry.Spec) {
	ctx, cancel := context.WithTimeout(ctx, spreadTime)
	defer cancel()
	var asking sync.WaitGroup
	for _, h := range n.peersUp(s) {
		asking.Go(func() {
			by := n.peerClient(h, spreadTime)
			defer by.CloseIdleConnections()
			_ = n.askPeer(ctx, by, h, "POST", "images/fetch", bootRequestOf(spec), nil)
		})
	}
	if !n.set.Witness {
		n.awaitFetch(ctx, s, spec)
	}
	asking.Wait()
}

func (n *Node) awaitFetch(ctx context.Context, s *registry.Snapshot, spec registry.Spec) {
	if running := n.needBootFiles(ctx, s, spec).running; running != nil {
		select {
		case <-running:
		case <-ctx.Done():
		}
	}
}

func (n *Node) postFetchHere(r *http.Request) (any, error) {
	q, err := api.Read[bootRequest](r)
	if err != nil {
		return nil, err
	}
	_, s, err := n.look(r.Context())
	if err != nil {
		return nil, err
	}
	n.awaitFetch(r.Context(), s, q.spec())
	return struct{}{}, nil
}

// getBootFile sends a file of the boot cache.
func (n *Node) getBootFile(w http.ResponseWriter, r *http.Request) {
	sum := r.PathValue("sum")
	if !image.IsSum(sum) {
		api.Tell(w, refuse("%.80q is not a SHA-256 in hex", sum))
		return
	}
	f, err := host.OpenPlain(n.bootCache().Path(sum))
	if err != nil {
		f, err = host.OpenPlain(n.discCache().Path(sum))
	}
	if err != nil {
		api.Tell(w, missing("boot file", sum))
		return
	}
	defer f.Close()
	_, _ = io.Copy(stallWriter{w}, f) // the receiver checks the hash
}

// download passes the file with a hash to put, from the first peer that has it intact.
func (n *Node) download(ctx context.Context, peers []registry.Node, sum string, put func(io.Reader) error) error {
	failure := errors.New("no host that is up has it")
	for _, h := range peers {
		body, err := n.getFromPeer(ctx, h, "images/files/"+sum)
		if err == nil {
			err = put(body)
			body.Close()
		}
		if err == nil {
			return nil
		}
		if !Missing(err) {
			failure = fmt.Errorf("fetch it from %s: %w", h.Name, err)
		}
	}
	return failure
}

// getFromPeer returns the body of an answer that may take as long as it keeps coming.
func (n *Node) getFromPeer(ctx context.Context, peer registry.Node, path string) (io.ReadCloser, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	by := n.peerClient(peer, 0)
	r := &stallReader{
		timer: time.AfterFunc(stallTime, func() { cancel(fmt.Errorf("%s has sent nothing for %v", peer.Name, stallTime)) }),
		end:   func() { cancel(nil); by.CloseIdleConnections() },
	}
	defer r.timer.Stop()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+peer.Join+peerPath+path, nil)
	var resp *http.Response
	if err == nil {
		resp, err = by.Do(req) //nolint:bodyclose // stallReader.Close closes it
	}
	if err != nil {
		r.end()
		return nil, err
	}
	r.body = resp.Body
	if resp.StatusCode != http.StatusOK {
		defer r.Close()
		resp.Body = r
		return nil, api.Problem(resp)
	}
	return r, nil
}

// stallReader fails when a peer stops sending, as one does that has lost power.
type stallReader struct {
	body  io.ReadCloser
	timer *time.Timer
	end   func()
}

func (r *stallReader) Read(b []byte) (int, error) {
	r.timer.Reset(stallTime)
	defer r.timer.Stop()
	return r.body.Read(b)
}

func (r *stallReader) Close() error {
	defer r.end()
	return r.body.Close()
}

// stallWriter fails when a peer stops receiving. It sends what it gets at once.
type stallWriter struct{ w http.ResponseWriter }

func (s stallWriter) Write(b []byte) (int, error) {
	c := http.NewResponseController(s.w)
	if err := c.SetWriteDeadline(time.Now().Add(stallTime)); err != nil {
		return 0, err
	}
	n, err := s.w.Write(b)
	if err != nil {
		return n, err
	}
	return n, c.Flush()
}
