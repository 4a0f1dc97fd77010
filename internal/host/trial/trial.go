// SPDX-License-Identifier: Apache-2.0

// Package trial boots a machine once to see whether it comes up, and keeps nothing that it does.
//
// The guest's writes go to a temporary overlay, and its network cards are plugged into nothing. It is not
// changed and needs no agent, so all findings come from outside:
//
//	login         the serial console, and the text that Linux keeps for the screen
//	file systems  what mounting them leaves on their disks
//	cards         the frames that they send
//
// Guest time follows real time while the guest computes, and jumps ahead when it is idle. Waiting for a
// device or a DHCP server that does not exist therefore takes little time.
//
// # Why does a trial boot watch the guest only from outside?
//
// The trial must show what the unchanged machine does. An injected agent would need a known init system and an
// unencrypted disk, and could itself be the reason that the machine boots or fails. The price is that some checks can't
// be made, and the report says which.
package trial

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"time"

	"tandem/internal/image/boot"
	"tandem/internal/machine"
	"tandem/internal/machine/event"
)

const (
	tick = time.Second / event.TicksPerSecond

	// lookEvery is how often the findings are updated, in guest time. A look may search all of memory.
	lookEvery = 5 * time.Second
	// afterLogin is how long cards and file systems may still come up after the login prompt.
	afterLogin = time.Minute

	sliceTime          = 10 * time.Millisecond
	minSlice, maxSlice = 10_000, 20_000_000 // steps
)

// Trial is one boot of a machine.
type Trial struct {
	m      *machine.Machine
	disks  map[event.DeviceID]*Overlay
	mounts []boot.Mount
	cards  []card

	console console
	login   *Finding      // nil while the guest is on its way
	loginAt time.Duration // in guest time

	slice     event.Step // how many steps the guest takes in sliceTime
	pacedAt   time.Time
	pacedStep event.Step
}

// New prepares the trial of a machine that has not run yet. It needs an overlay for the slot of each disk.
func New(m *machine.Machine, disks map[event.DeviceID]*Overlay) *Trial {
	t := &Trial{m: m, disks: disks, slice: minSlice}
	var devices []*io.SectionReader
	for i, d := range m.Config().Devices {
		if disk := disks[event.DeviceID(i)]; disk != nil {
			devices = append(devices, io.NewSectionReader(disk, 0, int64(d.Capacity)))
		} else if d.Kind == machine.NetDevice {
			t.cards = append(t.cards, card{slot: event.DeviceID(i), mac: d.MAC})
		}
	}
	t.mounts = boot.Mounts(devices)
	return t
}

// ExpectCards asks a function which of the cards with some MAC addresses the guest has a configuration for. The
// others may stay silent. If the function returns nil, all must come up.
func (t *Trial) ExpectCards(configured func(macs []string) []bool) {
	var macs []string
	for _, c := range t.cards {
		macs = append(macs, c.mac.String())
	}
	for i, is := range configured(macs) {
		t.cards[i].spare = !is
	}
}

// Run boots the machine until all is up, something has failed for good, or limit has passed in guest time.
func (t *Trial) Run(ctx context.Context, limit time.Duration) (Report, error) {
	t.pacedAt = time.Now()
	for next := min(lookEvery, limit); ; next = min(next+lookEvery, limit) {
		if err := t.runUntil(ctx, event.Ticks(next/tick)); err != nil {
			return Report{}, err
		}
		if t.login == nil {
			t.login, t.loginAt = t.findLogin(), next
		}
		if t.login == nil && next == limit {
			t.login = &Finding{Result: Failed, Detail: fmt.Sprintf("no login prompt within %v", limit)}
		}
		if t.login == nil {
			continue
		}
		r := t.report()
		if t.login.Result == Failed || r.OK || next == limit || next >= t.loginAt+afterLogin {
			return r, nil
		}
	}
}

// runUntil runs the machine up to a guest time, or until it ends.
func (t *Trial) runUntil(ctx context.Context, end event.Ticks) error {
	for t.m.Time() < end {
		if err := ctx.Err(); err != nil {
			return err
		}
		stop := t.m.Run(t.m.Step() + t.slice)
		for _, o := range t.m.Outputs() {
			if err := t.serve(o.Body); err != nil {
				return err
			}
		}
		now := t.m.Time()
		switch stop {
		case event.StopExit:
			return nil
		case event.StopIdle:
			due, _ := t.m.NextTimer()
			now = max(now, min(due, end))
		case event.StopClock:
		default:
			continue
		}
		if err := t.m.Apply(t.clock(now)); err != nil {
			return err
		}
	}
	return nil
}

// clock returns the clock for the next slice. Its rate is the speed at which the guest has run lately, because boot
// loaders wait for their timeouts in busy loops, some of which run a hundred times slower than a kernel.
func (t *Trial) clock(now event.Ticks) event.Clock {
	if steps := t.m.Step() - t.pacedStep; steps >= t.slice {
		measured := event.Step(float64(steps) * float64(sliceTime) / float64(max(time.Since(t.pacedAt), 1)))
		t.slice = min(max(measured, t.slice/2, minSlice), 2*t.slice, maxSlice)
		t.pacedAt, t.pacedStep = time.Now(), t.m.Step()
	}
	return event.Clock{Base: now, Rate: uint64(sliceTime/tick) << event.RateShift / uint64(t.slice), Limit: t.m.Step() + t.slice}
}

// serve does at once what the guest asks for.
func (t *Trial) serve(o event.OutputBody) error {
	switch o := o.(type) {
	case event.ConsoleOut:
		t.console.add(o.Data)
	case event.FrameOut:
		for i := range t.cards {
			if t.cards[i].slot == o.Device {
				t.cards[i].sent(o.Frame.Data)
			}
		}
	case event.EntropyRequest:
		b := make([]byte, o.Length)
		rand.Read(b)
		return t.m.Apply(event.Entropy{Device: o.Device, ID: o.ID, Data: b})
	case event.DiskRequest:
		data, err := t.disks[o.Device].serve(o)
		if err != nil {
			return err
		}
		return t.m.Apply(event.DiskDone{Device: o.Device, ID: o.ID, Data: data})
	}
	return nil
}
