// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"path/filepath"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
)

// A host leaves its cluster by setting aside the files that make it a member. Its disks and snapshots stay. The daemon's parts
// assume that a membership lasts, so the files are moved between two runs of the daemon.

// Serve runs a daemon until ctx ends, and runs it again whenever the host leaves its cluster, or has room again.
func Serve(ctx context.Context, opt local.Options) error {
	for {
		leaves, err := serveOnce(ctx, opt)
		switch {
		case ctx.Err() != nil:
			return err
		case local.IsFull(err):
			awaitRoom(ctx, opt, err)
		case !leaves:
			return err
		}
	}
}

func serveOnce(ctx context.Context, opt local.Options) (leaves bool, _ error) {
	n, err := New(opt)
	if err != nil {
		return false, err
	}
	run, end := context.WithCancel(ctx)
	defer end()
	n.restart = end
	err = n.Run(run)
	return n.leaving.Load(), err
}

// awaitRoom waits after a run that could not write one of its own files.
func awaitRoom(ctx context.Context, opt local.Options, cause error) {
	opt.Log.Error("a drive is full: free some space there, and the daemon continues by itself", "err", cause)
	for again := time.Now().Add(5 * time.Second); ctx.Err() == nil && (time.Now().Before(again) || !local.CanStartEtcd(opt.State)); {
		_, _ = daemon.SdNotify(false, daemon.SdNotifyReady+"\n"+daemon.SdNotifyWatchdog) // systemd notices a failure by itself
		select {
		case <-ctx.Done():
		case <-time.After(time.Second):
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
	if err := api.Gate(ctx, lossOfQuorum(n.records.Votes(), n.records.Self())...); err != nil {
		return struct{}{}, err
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

// lossOfQuorum names the quorum of the other machines, if they have one now and need this host's vote for it.
func lossOfQuorum(votes records.Votes, self string) []string {
	othersHeard := false
	for name, heard := range votes.Present {
		othersHeard = othersHeard || heard && name != self
	}
	const nobody = ""
	if !othersHeard || !votes.Survives(nobody) || votes.Survives(self) {
		return nil
	}
	return []string{"the other machines would lose their quorum without " + self + ", and no VM could start or fail over"}
}
