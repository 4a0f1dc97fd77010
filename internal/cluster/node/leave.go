// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"net/http"
	"path/filepath"
	"sync"
	"time"

	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
)

// A host leaves its cluster by setting aside the files that make it a member. Its disks and snapshots stay. The daemon's parts
// assume that a membership lasts, so the files are moved between two runs of the daemon.

// Serve runs a daemon until ctx ends, and runs it again whenever the host leaves its cluster.
func Serve(ctx context.Context, opt local.Options) error {
	for {
		n, err := New(opt)
		if err != nil {
			return err
		}
		run, end := context.WithCancel(ctx)
		n.restart = end
		err = n.Run(run)
		end()
		if ctx.Err() != nil || !n.leaving.Load() {
			return err
		}
	}
}

func (n *Node) leave(ctx context.Context) (struct{}, error) {
	if n.reporter.DaemonInfo().Name == "" {
		return struct{}{}, api.Refuse("this host is not in a cluster")
	}
	if here := n.reporter.VMsHere(); len(here) > 0 {
		return struct{}{}, api.Refuse("a copy of %s runs on this host: move it with tandem cluster evacuate, or shut the VM down first", here[0].Name)
	}
	if err := etcd.WriteFile(filepath.Join(n.local.State, local.LeavingFile), nil, 0o600); err != nil {
		return struct{}{}, err
	}
	n.leaving.Store(true)
	if n.restart != nil {
		context.AfterFunc(ctx, n.restart) // when the handler has returned
	}
	return struct{}{}, nil
}

// answerTime is how long a host that leaves waits for open requests. Streams never end, so they use it up.
const answerTime = 2 * time.Second

// finishAnswers lets the servers of a host that leaves send their last answers. Package http ends a request's context before
// it sends the answer, so the answer to the request that has ended this run may still be in its buffer.
func (n *Node) finishAnswers(servers ...*http.Server) {
	if !n.leaving.Load() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), answerTime)
	defer cancel()
	var all sync.WaitGroup
	for _, s := range servers {
		all.Go(func() { _ = s.Shutdown(ctx) }) // the caller closes what remains
	}
	all.Wait()
}
