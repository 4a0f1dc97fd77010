// SPDX-License-Identifier: Apache-2.0

package member

import (
	"context"
	"time"

	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
)

// retestTime is how long each member is tested with reads after a request has failed. By then, one whose drive hangs is known to be stuck.
const retestTime = 15 * time.Second

// watchVoters keeps the list of voters up to date until ctx ends.
func (mb *Member) watchVoters(ctx context.Context, c *etcd.Client, embedded bool) {
	h := c.Hearing()
	defer h.Close()
	var members []etcd.Member
	var failed time.Time // when a request for them last failed
	doubts := loadDoubts(mb.local.State)
	b, p := &bench{silent: map[uint64]time.Time{}}, &prober{}
	for {
		if !embedded {
			mb.records.SetVotes(ctx, records.Votes{External: true, Refuses: p.whyNoWrites(ctx, c, false)}, nil)
		} else {
			if list, err := c.Members(ctx); err == nil {
				members = list
			} else {
				failed = time.Now()
			}
			asked := time.Now()
			heard := h.Ask(ctx, members)
			if ctx.Err() == nil {
				mb.health.Hear(members, h.Answered(), h.Stuck(), asked)
			}
			mb.chooseEndpoints(ctx, c, h, members, heard, time.Since(failed) < retestTime)
			now := records.Count(members, heard, p.whyNoWrites(ctx, c, h.Full()))
			now.Answers = records.Count(members, h.Answered(), nil).Present
			now.Stuck = records.Count(members, h.Stuck(), nil).Present
			if ctx.Err() == nil {
				now.MayBeAlone = mb.noteDoubts(&doubts, members, heard)
			}
			mb.records.SetVotes(ctx, now, members)
			mb.reclaimSpace(ctx, c, p, members)
			mb.preside(ctx, c, b, b.seats(members, heard, time.Now()))
		}
		select {
		case <-ctx.Done():
			return
		case <-local.Next(local.BeatEvery):
		}
	}
}
