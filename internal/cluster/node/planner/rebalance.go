// SPDX-License-Identifier: Apache-2.0

package planner

import (
	"context"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
)

// Rebalancing lists the moves that would spread the primaries over the hosts. It changes nothing.
func (pl *Planner) Rebalancing(ctx context.Context) ([]client.Shift, error) {
	_, s, err := pl.records.Load(ctx)
	if err != nil {
		return nil, err
	}
	shifts, err := cluster.Rebalance(pl.observe(s, time.Now(), nil))
	list := []client.Shift{}
	for _, shift := range shifts {
		list = append(list, client.Shift(shift))
	}
	return list, err
}
