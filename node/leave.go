// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"

	"tandem/etcd"
	"tandem/host/atomicfile"
)

// A host leaves its cluster by setting aside the files that make it a member. Its disks and snapshots
// stay. The daemon's parts assume that a membership lasts, so the files move between two runs of it.

const (
	leavingFile = "leaving" // in STATE: the next run sets the membership aside
	leftDir     = "left"    // in STATE: the last membership
)

// Serve runs a daemon until ctx ends, and runs it again whenever the host leaves its cluster.
func Serve(ctx context.Context, opt Options) error {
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

// Leave has the host forget its cluster.
func (c *Client) Leave(ctx context.Context) error {
	return c.call(ctx, "POST", "/cluster/leave", nil, nil)
}

func (n *Node) postLeave(r *http.Request) (any, error) {
	if n.daemonInfo().Name == "" {
		return nil, refuse("this host is not in a cluster")
	}
	if here := n.vmsHere(); len(here) > 0 {
		return nil, refuse("a copy of %s runs on this host: move it with tandem cluster evacuate, or shut the VM down first", here[0].Name)
	}
	if err := etcd.WriteFile(filepath.Join(n.opt.State, leavingFile), nil, 0o600); err != nil {
		return nil, err
	}
	n.leaving.Store(true)
	if n.restart != nil {
		context.AfterFunc(r.Context(), n.restart) // when the request is over
	}
	return struct{}{}, nil
}

// finishLeaving sets the membership aside if an operator has asked for that. A crash only delays it.
func (n *Node) finishLeaving() error {
	state := n.opt.State
	if _, err := os.Stat(filepath.Join(state, leavingFile)); err != nil {
		return nil
	}
	if err := os.MkdirAll(filepath.Join(state, leftDir), 0o700); err != nil {
		return err
	}
	for _, name := range []string{settingsFile, pkiDir, etcdDir, etcdFile, guardFile, doubtsFile, peersFile, ownLedgerFile} {
		from, to := filepath.Join(state, name), filepath.Join(state, leftDir, filepath.Base(name))
		if _, err := os.Lstat(from); errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err := errors.Join(os.RemoveAll(to), os.Rename(from, to), atomicfile.SyncDir(filepath.Dir(from))); err != nil {
			return fmt.Errorf("leave the cluster: %w", err)
		}
	}
	n.opt.Log.Info("this host has left its cluster", "kept", filepath.Join(state, leftDir))
	return errors.Join(os.Remove(filepath.Join(state, leavingFile)), atomicfile.SyncDir(state))
}

// errRemoved is why a host that the cluster has no record of stays outside.
var errRemoved = errors.New("this host was removed from the cluster: to join again, run 'tandem cluster leave --yes' and then tandem cluster join")

// stayOutside keeps the daemon running, so that it can say why it takes no part and can be told to leave.
func (n *Node) stayOutside(ctx context.Context, why error) error {
	n.opt.Log.Warn("this host can't take part in its cluster", "err", why)
	n.hinder(why)
	<-ctx.Done()
	return nil
}
