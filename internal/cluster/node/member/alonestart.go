// SPDX-License-Identifier: Apache-2.0

package member

import (
	"context"

	"tandem/internal/cluster/node/local"
)

// catchUpUnlessAlone is Keys.catchUp, unless this server is about to continue alone. The other machines are then known to be off,
// and asking them would only prolong the outage.
func (mb *Member) catchUpUnlessAlone(ctx context.Context, set *local.Settings) (told bool, _ error) {
	mb.survivor.mu.Lock()
	alone := mb.survivor.order != nil
	mb.survivor.mu.Unlock()
	if alone {
		return false, nil
	}
	return mb.keys.catchUp(ctx, set)
}
