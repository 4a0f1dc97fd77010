// SPDX-License-Identifier: Apache-2.0

// Package ties runs the tie-breaker in the daemon. It tells a tiebreak.Server what this host sees, and carries out its actions.
// Package tiebreak has the rules.
package ties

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
	Local           *local.Host
	Records         *records.Records
	Peers           *peers.Peers
	Table           *processes.Table
	Health          *health.Monitor
	Devices         *fencing.Devices
	ContinueWithout func(ctx context.Context, server string) error
	SurvivingClaims func(vm string, cl registry.Claim) []registry.Claim
}

// Controller is the controller of the tie-breaker.
type Controller struct {
	Parts
	telling sync.Mutex // is held while toldFile is written
	// Due is raised when Keep should run before its period is over.
	Due controller.Signal

	dir        etcd.TieDir
	began      time.Time
	uptime     time.Duration // at that time
	stepped    controller.Signal
	lookout    lookout
	complaints sync.Map // of the last error's text, by VM

	peer   *http.Client // only AskPromise uses these two, and one runs at a time
	peerAt string
	client *etcd.Client // Read sets these two, and never runs beside a write
	view   *registry.Snapshot

	mu     sync.Mutex
	server *tiebreak.Server // nil until this host has a name
	used   map[string]registry.Claim
	memory memory
	stored storedFiles
	agent  agent
}

// NewController connects a Controller to the parts that it uses.
func NewController(p Parts) *Controller {
	return &Controller{Parts: p, dir: etcd.TieDir(filepath.Join(p.Local.State, local.TiesDir)), began: time.Now(), uptime: p.Local.System.Uptime()}
}

// timeOf converts a time of this process. The zero time stays zero.
func (k *Controller) timeOf(t time.Time) tiebreak.Time {
	if t.IsZero() {
		return 0
	}
	return tiebreak.Time(k.uptime + t.Sub(k.began))
}

var errNoCluster = errors.New("this host is in no cluster")

// step tells the server of an event, and stores what it must remember. Nothing may rely on the event if that fails.
func (k *Controller) step(event func(*tiebreak.Server, tiebreak.Time)) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.stepLocked(event)
}

func (k *Controller) stepLocked(event func(*tiebreak.Server, tiebreak.Time)) error {
	now, name := k.timeOf(time.Now()), k.Records.Self()
	if name == "" {
		return errNoCluster
	}
	if k.server == nil || k.server.Name() != name {
		k.server = tiebreak.New(name, now, k.memory.Memory, k.used)
	}
	event(k.server, now)
	defer k.stepped.Raise()
	k.memory.Memory = k.server.Memory()
	return k.store()
}

// act is step, and also begins the actions that are due.
func (k *Controller) act(ctx context.Context, event func(*tiebreak.Server, tiebreak.Time)) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	var actions []tiebreak.Action
	unstored := k.stepLocked(func(s *tiebreak.Server, now tiebreak.Time) { event(s, now); actions = s.Actions() })
	for _, a := range actions {
		work := k.begin(ctx, a, unstored)
		k.Local.Go(func() {
			if o := work(); ctx.Err() == nil {
				_ = k.act(ctx, func(s *tiebreak.Server, now tiebreak.Time) { s.Done(now, a, o) }) // Keep reports a file that can't be written
			}
		})
	}
	return unstored
}

// Keep is the pass of the controller.
func (k *Controller) Keep(ctx context.Context) error {
	if k.Records.Self() == "" {
		return nil
	}
	sight := k.look()
	return k.act(ctx, func(s *tiebreak.Server, now tiebreak.Time) {
		sight.Device = k.aim()
		s.See(now, sight)
		if pause, timely := s.Outlook(); sight.Device.Ready {
			k.Devices.SetOutlook(time.Duration(pause).Round(time.Second), !timely)
		} else {
			k.Devices.SetOutlook(0, false)
		}
		if s.IsHurried(now) {
			k.hurry()
		}
	})
}

// hurryEvery is the time between two passes while clients may be waiting.
const hurryEvery = 100 * time.Millisecond

// hurry asks for a pass at the next multiple of hurryEvery, so that further calls add no passes.
func (k *Controller) hurry() {
	time.AfterFunc(time.Until(time.Now().Truncate(hurryEvery).Add(hurryEvery)), k.Due.Raise)
}

// releaseTime is how long a handover waits for the release of a reservation.
const releaseTime = 5 * time.Second

var errReserved = errors.New("the tie-breaker could not be released, because the other server or etcd does not answer: try again in half a minute")

// PrepareHandover releases a VM's reservation. The next primary makes its own.
func (k *Controller) PrepareHandover(vm string) error {
	stepped, stop := controller.Listen(&k.stepped)
	defer stop()
	owner := k.Records.Newest().Claims[vm].Owner
	if err := k.step(func(s *tiebreak.Server, now tiebreak.Time) { s.PrepareHandover(now, owner) }); err != nil {
		return err
	}
	k.Due.Raise()
	for limit := time.After(releaseTime); !k.mayHandOver(vm); {
		select {
		case <-stepped:
		case <-limit:
			return errReserved
		}
	}
	return nil
}

func (k *Controller) mayHandOver(vm string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.server.MayHandOver(vm)
}

// IsFencing reports whether an order to switch the other server off is under way.
func (k *Controller) IsFencing() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.memory.Order != 0
}
