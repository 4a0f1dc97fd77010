// SPDX-License-Identifier: Apache-2.0

// Package tiebreakcontroller runs the tie-breaker in the daemon. It tells a tiebreak.Server what this host sees, and carries out its actions.
// Package tiebreak has the rules, and argues why they are safe.
//
// That argument assumes three things, which this package provides:
//
//  1. The server's state is stored before a promise is answered, and before a Release or a SwitchOff begins (step, begin).
//     So a daemon that restarts keeps the promises of the last one.
//  2. The use of a reservation is stored before the primary learns of it (give). So a reservation that was used is never released.
//  3. A claim is replaced only if etcd still has the claim that the last Read has found (write).
package tiebreakcontroller

import (
	"context"
	"errors"
	"net/http"
	"path/filepath"
	"sync"
	"time"

	"tandem/internal/cluster/controller"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/fencing"
	"tandem/internal/cluster/node/health"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/tiebreak"
)

// Parts are those of the daemon that a Controller uses.
type Parts struct {
	Local   *local.Host
	Records *records.Records
	Peers   *peers.Peers
	Table   *processes.Table
	Health  *health.Monitor
	Devices *fencing.Devices
	Forks   Forks
}

// Forks is what the tie-breaker needs of package forkcontroller.
type Forks interface {
	ContinueWithout(ctx context.Context, fenced string) error
	ForkAt(vm string, cl registry.Claim) registry.Fork
}

// Controller runs this server's tiebreak.Server.
type Controller struct {
	Parts
	lastOrderMu sync.Mutex // is held while lastOrderFile is written
	// Due is raised when Keep should run before its period is over.
	Due controller.Signal

	dir        etcd.TieDir
	began      time.Time
	uptime     time.Duration // of the host, at began
	stepped    controller.Signal
	poller     statusPoller
	lastErrors sync.Map // of the last error's text, by VM

	peer   *http.Client // only AskPromise uses these two, and one runs at a time
	peerAt string
	client *etcd.Client // Read sets these two, and never runs beside a write
	view   *registry.Snapshot

	mu     sync.Mutex
	server *tiebreak.Server // nil until this host has a name
	used   map[string]registry.Claim
	saved  savedState
	stored storedFiles
	agent  agent
}

// NewController connects a Controller to the parts that it uses.
func NewController(p Parts) *Controller {
	return &Controller{Parts: p, dir: etcd.TieDir(filepath.Join(p.Local.State, local.TiesDir)), began: time.Now(), uptime: p.Local.System.Uptime()}
}

// timeOf converts a time of this process. The zero time stays zero.
func (ct *Controller) timeOf(t time.Time) tiebreak.Time {
	if t.IsZero() {
		return 0
	}
	return tiebreak.Time(ct.uptime + t.Sub(ct.began))
}

var errNoCluster = errors.New("this host is in no cluster")

// step passes an event to the tiebreak.Server, and stores its state. If that fails, the caller must not act on the event.
func (ct *Controller) step(event func(*tiebreak.Server, tiebreak.Time)) error {
	ct.mu.Lock()
	defer ct.mu.Unlock()
	return ct.stepLocked(event)
}

func (ct *Controller) stepLocked(event func(*tiebreak.Server, tiebreak.Time)) error {
	now, name := ct.timeOf(time.Now()), ct.Records.Self()
	if name == "" {
		return errNoCluster
	}
	if ct.server == nil || ct.server.Name() != name {
		ct.server = tiebreak.New(name, now, ct.saved.SavedState, ct.used)
	}
	event(ct.server, now)
	defer ct.stepped.Raise()
	ct.saved.SavedState = ct.server.SavedState()
	ct.Health.SetFencing(ct.saved.Order != 0)
	return ct.store()
}

// act is step, and also begins the actions that are due.
func (ct *Controller) act(ctx context.Context, event func(*tiebreak.Server, tiebreak.Time)) error {
	ct.mu.Lock()
	defer ct.mu.Unlock()
	var actions []tiebreak.Action
	storeErr := ct.stepLocked(func(s *tiebreak.Server, now tiebreak.Time) { event(s, now); actions = s.Actions() })
	for _, a := range actions {
		work := ct.begin(ctx, a, storeErr)
		ct.Local.Go(func() {
			if o := work(); ctx.Err() == nil {
				_ = ct.act(ctx, func(s *tiebreak.Server, now tiebreak.Time) { s.Done(now, a, o) }) // Keep reports a file that can't be written
			}
		})
	}
	return storeErr
}

// Keep is one pass of the controller: it observes this host, and begins the actions that are due.
func (ct *Controller) Keep(ctx context.Context) error {
	if ct.Records.Self() == "" {
		return nil
	}
	sight := ct.look()
	return ct.act(ctx, func(s *tiebreak.Server, now tiebreak.Time) {
		sight.Device = ct.targetDevice()
		s.See(now, sight)
		if pause, timely := s.Outlook(); sight.Device.Ready {
			ct.Devices.SetOutlook(time.Duration(pause).Round(time.Second), !timely)
		} else {
			ct.Devices.SetOutlook(0, false)
		}
		if s.IsHurried(now) {
			ct.hurry()
		}
	})
}

// hurryEvery is the time between two passes while clients may be waiting.
const hurryEvery = 100 * time.Millisecond

// hurry asks for a pass at the next multiple of hurryEvery, so that further calls add no passes.
func (ct *Controller) hurry() {
	time.AfterFunc(time.Until(time.Now().Truncate(hurryEvery).Add(hurryEvery)), ct.Due.Raise)
}

// releaseTime is how long a handover waits for the release of a reservation.
const releaseTime = 5 * time.Second

var errReserved = errors.New("the tie-breaker could not be released, because the other server or etcd does not answer: try again in half a minute")

// PrepareHandover releases a VM's reservation. The next primary makes its own.
func (ct *Controller) PrepareHandover(vm string) error {
	stepped, stop := controller.Listen(&ct.stepped)
	defer stop()
	owner := ct.Records.Newest().Claims[vm].Owner
	if err := ct.step(func(s *tiebreak.Server, now tiebreak.Time) { s.PrepareHandover(now, owner) }); err != nil {
		return err
	}
	ct.Due.Raise()
	for limit := time.After(releaseTime); !ct.mayHandOver(vm); {
		select {
		case <-stepped:
		case <-limit:
			return errReserved
		}
	}
	return nil
}

func (ct *Controller) mayHandOver(vm string) bool {
	ct.mu.Lock()
	defer ct.mu.Unlock()
	return ct.server.MayHandOver(vm)
}
