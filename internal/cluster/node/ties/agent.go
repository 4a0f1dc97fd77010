// SPDX-License-Identifier: Apache-2.0

package ties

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

// beginAgent ends the agent that runs, and returns the run of the next. k.mu is held.
func (k *Controller) beginAgent(ctx context.Context, a tiebreak.Action) func() tiebreak.Outcome {
	before, device, action := k.agent, k.memory.Device, fence.Status
	if a.Kind == tiebreak.SwitchOff {
		action = fence.Off
	}
	ctx, end := context.WithDeadline(ctx, k.began.Add(time.Duration(a.Until)-k.uptime))
	ended := make(chan struct{})
	k.agent.end, k.agent.ended = end, ended
	return func() tiebreak.Outcome {
		defer close(ended)
		defer end()
		if before.end != nil {
			before.end()
			<-before.ended
		}
		off, err := k.Devices.Run(ctx, device, action)
		if err != nil && !errors.Is(ctx.Err(), context.Canceled) {
			k.mu.Lock()
			defer k.mu.Unlock()
			k.agent.trouble = err.Error()
		}
		return tiebreak.Outcome{Off: off, Failed: err != nil}
	}
}

// tell puts news into the status, from where it gets into a message, and into the events. k.mu is held.
func (k *Controller) tell(ctx context.Context, news tiebreak.News) {
	o := registry.FenceOrder{Host: k.memory.Other.Name, At: time.Now().UTC(), Given: news != tiebreak.FoundOff, Off: news == tiebreak.SwitchedOff || news == tiebreak.FoundOff}
	text := o.Text(k.Records.Self())
	switch news {
	case tiebreak.Ordered:
		k.agent.trouble = ""
		o.Trouble, text = "its fence device has not answered yet", o.Host+" does not answer, so tandem on "+k.Records.Self()+" switches it off"
	case tiebreak.Unconfirmed:
		o.Trouble = cmp.Or(k.agent.trouble, "its fence device has not confirmed that in time")
		text += ", but " + o.Trouble
	default:
		text += ": it stays off until you switch it on"
	}
	k.setTold(o)
	k.Records.EventSoon(ctx, "", records.KindFenced, text)
}

// newsTime is how long an order stays in the status at least. That is enough for a message.
const newsTime = time.Minute

// endNews takes the last order out of the status once its server is back.
func (k *Controller) endNews(s *registry.Snapshot) {
	k.mu.Lock()
	defer k.mu.Unlock()
	o := k.memory.Told
	_, up := s.Alive[o.Host]
	_, member := s.Node(o.Host)
	if o.Host != "" && (up || !member) && k.memory.Order == 0 && time.Since(o.At).Abs() > newsTime {
		k.setTold(registry.FenceOrder{})
	}
}
