// SPDX-License-Identifier: Apache-2.0

package fencing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/fence"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/tiebreak"
)

// trial is the task that proves that a fence device controls its server: the server must fall silent when the device switches it
// off, and boot when the device switches it on. The task also measures how long the device takes. A device is used for fencing
// only after this test (IsReady), because a device that controls another machine would confirm that a running server is off.
type trial struct {
	devices *Devices
	Host    string `json:"host"`
	ID      string `json:"id"`   // of the device
	Boot    string `json:"boot"` // of the daemon that has begun the work

	HostBoot string              `json:"host_boot,omitempty"` // of the server before the test; empty if release 0.9 has begun the work
	Times    registry.FenceTimes `json:"times,omitzero"`
}

const (
	silenceTime = 20 * time.Second // within which the lease of a server without power ends
	bootTime    = 15 * time.Minute
	switchTime  = time.Duration(tiebreak.MaxDeviceTime)
	listenEvery = 100 * time.Millisecond
)

// Test begins a trial.
func (ds *Devices) Test(ctx context.Context, host string) (client.Task, error) {
	ds.records.AwaitFor(ctx, silenceTime, func(s *registry.Snapshot) bool { // an evacuation may have only just ended
		h, _ := s.Node(host)
		return h.Evacuation == "" || host == ds.records.Self() || ds.isDispensable(s, h) && ds.isRunning(ctx, s, h)
	})
	c, s, err := ds.records.Load(ctx)
	if err != nil {
		return client.Task{}, err
	}
	partner, err := partnerOf(s, host)
	h, _ := s.Node(host)
	d, exists := s.FenceDevices[host]
	_, busy := s.FindTask(func(t registry.Task) bool { return t.Kind == client.TaskFenceTest })
	switch {
	case err != nil:
		return client.Task{}, err
	case !exists:
		return client.Task{}, api.Refuse("%s has no fence device: add one with tandem fence set", host)
	case partner != ds.records.Self():
		return client.Task{}, api.Refuse("only %s would fence %s: run this command there", partner, host)
	case busy:
		return client.Task{}, api.Refuse("a fence device is being tested already: tandem task list shows that task")
	case !ds.isDispensable(s, h):
		return client.Task{}, api.Refuse("the test cuts the power of %s, which is still needed: run 'tandem cluster evacuate %[1]s --force', and wait until tandem status calls it safe to switch off", host)
	case !ds.isRunning(ctx, s, h):
		return client.Task{}, api.Refuse("%s does not answer, so the test would prove nothing: switch it on first", host)
	}
	if off, err := ds.isOff(ctx, d); off || err != nil {
		return client.Task{}, api.Refuse("the fence device of %s: %v", host, cmp.Or(err, errWrongServer))
	}
	work := &trial{devices: ds, Host: host, ID: d.ID, Boot: ds.local.Boot, HostBoot: s.Alive[host].HostBoot}
	return ds.tasks.Begin(ctx, tasks.Request{Kind: client.TaskFenceTest, Text: "test the fence device of " + host, Work: work,
		Accept: func(ctx context.Context, _ *tasks.Run) error { // a device that fails this test must not count as tested
			d.Tested = time.Time{}
			return c.Save(ctx, s, host, &d)
		}})
}

func (ds *Devices) isDispensable(s *registry.Snapshot, h client.Node) bool {
	return h.Evacuation != "" && !s.HasCopies(h.Name) && ds.records.Votes().Survives(h.Name)
}

// isRunning reports whether a server answers, and the records have the ID of its current boot.
func (ds *Devices) isRunning(ctx context.Context, s *registry.Snapshot, h client.Node) bool {
	return s.Alive[h.Name].HostBoot != "" && ds.answers(ctx, h)
}

func (w *trial) Phases() []tasks.Phase {
	return []tasks.Phase{{Name: "off", Doing: "switching " + w.Host + " off", Do: w.switchOff}, {Name: "on", Doing: "switching " + w.Host + " on, and waiting for its boot", Do: w.switchOn}}
}

func (w *trial) device(s *registry.Snapshot) (registry.FenceDevice, error) {
	if d := s.FenceDevices[w.Host]; d.ID == w.ID {
		return d, nil
	}
	return registry.FenceDevice{}, fmt.Errorf("the fence device was changed during the test: check that %s is on, and test again", w.Host)
}

func (w *trial) isUp(s *registry.Snapshot) bool {
	_, up := s.Alive[w.Host]
	return up
}

func (w *trial) switchOff(ctx context.Context, _ *tasks.Run) error {
	ds := w.devices
	s := ds.records.Newest()
	d, err := w.device(s)
	if err != nil {
		return err
	}
	h, _ := s.Node(w.Host)
	if h.Evacuation == "" {
		return tasks.Cancelled(w.Host + " was put back into service")
	}
	if w.Boot != ds.local.Boot { // repeating it could switch this server off at every boot
		return fmt.Errorf("%s has restarted during the test, so the device may control that server instead: check it with tandem fence list", ds.records.Self())
	}
	if err := w.measure(ctx, h, d); err != nil {
		return err
	}
	if ds.answers(ctx, h) || !ds.records.AwaitFor(ctx, silenceTime, func(s *registry.Snapshot) bool { return !w.isUp(s) }) {
		return fmt.Errorf("the fence device of %s: %w", w.Host, cmp.Or(ctx.Err(), errWrongServer))
	}
	return nil
}

// measure switches the server off as a failover would, and meanwhile asks its daemon again and again.
func (w *trial) measure(ctx context.Context, h client.Node, d registry.FenceDevice) error {
	ds, began := w.devices, time.Now()
	ctx, cancel := context.WithTimeout(ctx, switchTime)
	answered := make(chan time.Time, 1)
	go func() { answered <- ds.lastAnswer(ctx, h) }()
	off := false
	_, err := ds.Run(ctx, d, fence.Off)
	if err == nil {
		off, err = ds.Run(ctx, d, fence.Status)
	}
	took := time.Since(began)
	cancel()
	switch last := cmp.Or(<-answered, began); {
	case took >= switchTime:
		return fmt.Errorf("the device is too slow, because it has not confirmed within %v that %s is off: let it cut the power without a shutdown, and check that %[2]s stays on", switchTime, w.Host)
	case !off:
		return cmp.Or(err, errors.New("the device does not confirm that the server is off: check that its user may switch the power"))
	default:
		w.Times = registry.FenceTimes{Cuts: min(last.Sub(began)+listenEvery, took), Confirms: took}
		return nil
	}
}

// lastAnswer asks a server's daemon until ctx ends, and returns when it has last answered.
func (ds *Devices) lastAnswer(ctx context.Context, h client.Node) (last time.Time) {
	peer := ds.peers.PeerClient(h, time.Second)
	defer peer.CloseIdleConnections()
	for ; ctx.Err() == nil; time.Sleep(listenEvery) {
		if ds.peers.AskBy(ctx, peer, h, "GET", "clock", nil, nil) == nil {
			last = time.Now()
		}
	}
	return last
}

func (w *trial) switchOn(ctx context.Context, _ *tasks.Run) error {
	if err := w.restorePower(ctx); err != nil {
		return err
	}
	if !w.devices.records.AwaitFor(ctx, bootTime, w.isUp) {
		return cmp.Or(ctx.Err(), fmt.Errorf("%s has not come back within %v: look at its console", w.Host, bootTime))
	}
	if w.devices.records.Newest().Alive[w.Host].HostBoot == w.HostBoot {
		return fmt.Errorf("%s has not rebooted, so the device has only cut it off: use one that switches its power, such as its BMC", w.Host)
	}
	return w.devices.records.Retry(ctx, func(c *etcd.Client, s *registry.Snapshot) error {
		d, err := w.device(s)
		if err != nil {
			return err
		}
		d.Tested, d.Timed = time.Now().UTC(), w.Times
		d.Timed.Test = d.Tested
		return c.Save(ctx, s, w.Host, &d)
	})
}

func (w *trial) restorePower(ctx context.Context) error {
	d, err := w.device(w.devices.records.Newest())
	if err == nil {
		ctx, cancel := context.WithTimeout(ctx, switchTime)
		defer cancel()
		_, err = w.devices.Run(ctx, d, fence.On)
	}
	return err
}

// Undo switches on whatever the device controls.
func (w *trial) Undo(ctx context.Context, r *tasks.Run) error {
	if err := w.restorePower(ctx); err != nil {
		r.Warn("%s may still be off: %v", w.Host, err)
	}
	return ctx.Err()
}
