// SPDX-License-Identifier: Apache-2.0

package tiebreakcontroller

import (
	"cmp"
	"context"
	"errors"
	"time"

	"tandem/internal/cluster/fence"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/tiebreak"
)

// agent is the last run of the fence agent. Only one runs at a time, because some devices allow only one session.
type agent struct {
	end     context.CancelFunc
	ended   chan struct{}
	trouble string // of the last run that has failed
}

// beginAgent returns a function that ends the running fence agent, if there is one, and runs the next. ct.mu is held.
func (ct *Controller) beginAgent(ctx context.Context, a tiebreak.Action) func() tiebreak.Outcome {
	before, device, action := ct.agent, ct.saved.Device, fence.Status
	if a.Kind == tiebreak.SwitchOff {
		action = fence.Off
	}
	ctx, end := context.WithDeadline(ctx, ct.began.Add(time.Duration(a.Until)-ct.uptime))
	ended := make(chan struct{})
	ct.agent.end, ct.agent.ended = end, ended
	return func() tiebreak.Outcome {
		defer close(ended)
		defer end()
		if before.end != nil {
			before.end()
			<-before.ended
		}
		off, err := ct.Devices.Run(ctx, device, action)
		if err != nil && !errors.Is(ctx.Err(), context.Canceled) {
			ct.mu.Lock()
			defer ct.mu.Unlock()
			ct.agent.trouble = err.Error()
		}
		return tiebreak.Outcome{Off: off, Failed: err != nil}
	}
}

// notify puts news about fencing into the events, and into the status, which causes a notification. ct.mu is held.
func (ct *Controller) notify(ctx context.Context, news tiebreak.News) {
	o := registry.FenceOrder{Host: ct.saved.Other.Name, At: time.Now().UTC(), Given: news != tiebreak.FoundOff, Off: news == tiebreak.SwitchedOff || news == tiebreak.FoundOff}
	text := o.Text(ct.Records.Self())
	switch news {
	case tiebreak.Ordered:
		ct.agent.trouble = ""
		o.Trouble, text = "its fence device has not answered yet", o.Host+" does not answer, so tandem on "+ct.Records.Self()+" switches it off"
	case tiebreak.Unconfirmed:
		o.Trouble = cmp.Or(ct.agent.trouble, "its fence device has not confirmed that in time")
		text += ", but " + o.Trouble
	default:
		text += ": it stays off until you switch it on"
	}
	ct.setLastOrder(o)
	ct.Records.EventSoon(ctx, "", records.KindFenced, text)
}

// lastOrderTime is the least time for which an order stays in the status. That is long enough for a notification.
const lastOrderTime = time.Minute

// expireLastOrder takes the last order out of the status once its server is back.
func (ct *Controller) expireLastOrder(s *registry.Snapshot) {
	ct.mu.Lock()
	defer ct.mu.Unlock()
	o := ct.saved.LastOrder
	_, up := s.Alive[o.Host]
	_, member := s.Node(o.Host)
	isBackOrGone := o.Host != "" && (up || !member)
	if isBackOrGone && ct.saved.Order == 0 && time.Since(o.At).Abs() > lastOrderTime {
		ct.setLastOrder(registry.FenceOrder{})
	}
}
