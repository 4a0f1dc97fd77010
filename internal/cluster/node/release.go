// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"tandem/internal/base/release"
	"tandem/internal/cluster/node/local"
)

// releaseFile is in STATE. It has the newest release whose daemon has run there. Releases before 0.11 wrote none.
const releaseFile = "release"

// checkOwnReleases refuses a state directory that is too new, and a running copy that is too old. Stored data is never too old.
// It returns the release of the directory.
func (n *Node) checkOwnReleases() (stored release.Number, _ error) {
	path := filepath.Join(n.local.State, releaseFile)
	if err := local.LoadJSON(path, &stored); err != nil {
		return 0, fmt.Errorf("%s can't be read (%w): remove it, unless a newer release has run on this machine", path, err)
	}
	if err := release.Check("the state directory "+n.local.State, max(stored, release.Current)); err != nil {
		return 0, err
	}
	return stored, n.table.CheckReleases()
}

// checkPeerReleases refuses a running server that is too old or too new. Otherwise it marks the state directory with this release.
// A server that is too old stops only the upgrade itself. Afterwards that server is the one to change, and the status says so.
func (n *Node) checkPeerReleases(ctx context.Context, stored release.Number) error {
	err := n.member.CheckReleases(ctx)
	if other, is := errors.AsType[*release.Mismatch](err); is && other.Release < release.Current && stored >= release.Current {
		n.local.Log.Warn("another server must be upgraded", "err", err)
		return nil
	}
	if err != nil || stored >= release.Current {
		return err
	}
	if err := local.SaveJSON(filepath.Join(n.local.State, releaseFile), release.Current); err != nil { // a full drive must not stop the daemon
		n.local.Log.Warn("cannot note this release in the state directory; the next start tries again", "err", err)
	}
	return nil
}
