// SPDX-License-Identifier: Apache-2.0

package status

import (
	"context"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/incident"
)

// Incidents lists those of the whole cluster. A token that is limited to some VMs gets only theirs.
func (rp *Reporter) Incidents(ctx context.Context) (client.Incidents, error) {
	c, s, err := rp.records.Load(ctx)
	if err != nil {
		return client.Incidents{}, err
	}
	scope := api.Who(ctx).Scope
	var names []string
	for _, v := range s.VMs {
		if scope.HasVM(v.Name) {
			names = append(names, v.Name)
		}
	}
	vms, err := c.EventsOf(ctx, names...)
	if err != nil {
		return client.Incidents{}, err
	}
	var own []client.Event
	if !scope.Limited() {
		own, err = c.Events(ctx, "")
	}
	return incident.OfCluster(own, vms, time.Now()), err
}
