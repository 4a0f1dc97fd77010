// SPDX-License-Identifier: Apache-2.0

package status

import (
	"context"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/incident"
)

// Past says what a VM's events amount to.
func (rp *Reporter) Past(ctx context.Context, name string) (client.VMPast, error) {
	events, err := rp.records.Events(ctx, name)
	if err != nil {
		return client.VMPast{}, err
	}
	v, _ := rp.records.Newest().VM(name)
	if voters, _ := rp.records.Votes().Count(); v.FT && v.Power && 0 < voters && voters < 3 { // no event says so
		events = append(events, client.Event{Time: v.Made, Kind: client.EventOutage, Subject: client.KindEtcd,
			Text: "etcd has too few members to survive the loss of a host: add a witness"})
	}
	return incident.Of(events), nil
}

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
