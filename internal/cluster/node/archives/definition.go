// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"context"
	"time"

	"tandem/client"
	"tandem/internal/cluster/node/snapshots"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
)

// definition is the part of a VM's records that is stored with each base.
type definition struct {
	snapshots.Definition
	Snapshots *client.ScheduleRequest       `json:"snapshots,omitempty"`
	Verifying *client.VerifyScheduleRequest `json:"verifying,omitempty"`
}

// definitionOf describes a VM as it runs. The result must not change with time alone, because each change causes a new base.
func definitionOf(s *registry.Snapshot, v registry.VM) definition {
	d := definition{Definition: snapshots.Definition{FT: v.FT, Spec: specs.AsItRuns(v, s.States[v.Name]).WithUUID()}}
	if r := s.Schedule(v); r != nil && r.Every > 0 {
		d.Snapshots = &client.ScheduleRequest{Every: r.Every, Keep: r.Keep, First: new(time.Unix(r.Next.Unix()%r.Every, 0).UTC())}
	}
	if r := s.Verifications[v.Name]; r.Every != 0 || r.Never {
		d.Verifying = &client.VerifyScheduleRequest{Every: r.Every, Rate: r.Rate}
	}
	return d
}

// restoreSchedules gives a VM the schedules of a definition.
func (rw *Rewinder) restoreSchedules(ctx context.Context, vm string, d definition) (err error) {
	if q := d.Snapshots; q != nil && q.Every > 0 && q.First != nil {
		now := time.Now().Unix()
		q.First = new(time.Unix(now+q.Every-(now-q.First.Unix())%q.Every, 0))
		_, err = rw.Scheduler.Set(ctx, vm, *q)
	}
	if d.Verifying != nil && err == nil {
		_, err = rw.Verifier.SetSchedule(ctx, vm, *d.Verifying)
	}
	return err
}
