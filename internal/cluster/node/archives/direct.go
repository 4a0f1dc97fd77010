// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"context"
	"strconv"
	"strings"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/services/archive"
)

// Direct reads an archive in a command's own process, without a cluster.
type Direct struct {
	*archive.Archive
	name string
}

// OpenDirect opens the archive of a request that has its key.
func OpenDirect(ctx context.Context, q client.ArchiveRequest) (*Direct, error) {
	r, _, err := recordFor(&registry.Snapshot{}, q)
	if err != nil {
		return nil, err
	}
	a, err := open(r, q.AsOf)
	if err != nil {
		return nil, err
	}
	name, err := a.Open(archive.RetryFor(ctx, answerTime))
	if err != nil {
		return nil, explainOpening(q, err)
	}
	return &Direct{a, strings.Trim(strconv.Quote(name), `"`)}, nil
}

// VMs lists the VMs of which the archive has a history.
func (d *Direct) VMs(ctx context.Context) ([]string, error) { return vmsOf(ctx, d.Archive) }
