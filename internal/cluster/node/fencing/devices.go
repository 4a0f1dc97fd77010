// SPDX-License-Identifier: Apache-2.0

// Package fencing stores the fence devices of two servers, tests them and runs them. Package tiebreak decides when one is used.
package fencing

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"reflect"
	"slices"
	"sync/atomic"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/fence"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/registry"
)

// Devices stores the fence devices, runs them, and rehearses that of the other server.
type Devices struct {
	local   *local.Host
	records *records.Records
	peers   *peers.Peers
	tasks   *tasks.Runner

	outlook   atomic.Pointer[registry.FenceRehearsal] // has only Pause and TooSlow
	found     atomic.Pointer[registry.FenceRehearsal] // the outcome of the last rehearsal
	rehearsed time.Time                               // only Rehearse uses it
}

const (
	agentTime     = 20 * time.Second // bounds a run of an agent that only asks for the status
	rehearseEvery = time.Minute
)

// NewDevices connects a Devices to the parts that it uses.
func NewDevices(lh *local.Host, rc *records.Records, ps *peers.Peers, rn *tasks.Runner) *Devices {
	ds := &Devices{local: lh, records: rc, peers: ps, tasks: rn}
	rn.Register(client.TaskFenceTest, tasks.Kind{Role: client.Admin, New: func() tasks.Work { return &trial{devices: ds} }})
	return ds
}

// List describes the devices. Without a quorum, it uses the last records that this server has seen.
func (ds *Devices) List(ctx context.Context) ([]client.FenceInfo, error) {
	s, err := cmp.Or(ds.records.Seen(), ds.records.Remembered()), ds.records.Trouble()
	if s == nil || err == nil {
		var fresh *registry.Snapshot
		if _, fresh, err = ds.records.Load(ctx); err == nil {
			s = fresh
		} else if s == nil {
			return nil, err
		}
	}
	list := []client.FenceInfo{}
	for _, h := range s.Nodes {
		if d, exists := s.FenceDevices[h.Name]; exists {
			trouble, _ := s.FenceTrouble(h.Name)
			if err != nil {
				trouble = "not known without a quorum; before that: " + cmp.Or(trouble, "no fault was found")
			}
			list = append(list, client.FenceInfo{Host: h.Name, FenceDevice: d.Public, Tested: d.Tested, Seconds: d.Times().Confirms.Seconds(), Trouble: trouble})
		}
	}
	return list, nil
}

// Set stores the device of a server. It stays tested if only its passwords change.
func (ds *Devices) Set(ctx context.Context, host string, d client.FenceDevice) (struct{}, error) {
	c, s, err := ds.records.Load(ctx)
	if err == nil {
		err = ds.keepPassword(ctx, s.FenceDevices[host], &d)
	}
	if err != nil {
		return struct{}{}, err
	}
	if err := fence.Check(d); err != nil {
		return struct{}{}, api.Refuse("%v", err)
	}
	partner, err := partnerOf(s, host)
	if err != nil {
		return struct{}{}, err
	}
	whole, _ := json.Marshal(d) // strings always have an encoding
	record := registry.FenceDevice{ID: rand.Text(), Sealed: string(whole), Public: fence.Public(d)}
	if reflect.DeepEqual(record.Public, s.FenceDevices[partner].Public) {
		return struct{}{}, api.Refuse("that is the device of %s: give the address or the plug of %s", partner, host)
	}
	was := s.FenceDevices[host]
	if before, err := was.Open(ds.local.OpenSecret); err == nil && fence.IsSame(before, d) {
		record.Tested, record.Timed = was.Tested, was.Timed
	}
	return struct{}{}, c.Save(ctx, s, host, &record)
}

// keepPassword gives a device the password of the one that it replaces, if the request asks for that and the agent is the same.
func (ds *Devices) keepPassword(ctx context.Context, was registry.FenceDevice, d *client.FenceDevice) error {
	const password = "password"
	if !slices.Contains(api.KeptFields(ctx), password) || was.Public.Agent != d.Agent || d.Options == nil {
		return nil
	}
	before, err := was.Open(ds.local.OpenSecret)
	if err != nil {
		return api.Refuse("the stored password can't be read here (%w): give it again with --password-stdin", err)
	}
	if value, had := before.Options[password]; had {
		d.Options[password] = value
	}
	return nil
}

// partnerOf names the server that would fence a host.
func partnerOf(s *registry.Snapshot, host string) (string, error) {
	switch h, member := s.Node(host); {
	case !member:
		return "", api.NotFound("node", host)
	case h.Witness:
		return "", api.Refuse("%s is a witness, which is never fenced: name a server", host)
	case !s.BreaksTies():
		return "", api.Refuse("fence devices need exactly two servers and a tie-breaker: see tandem nodes, and run tandem cluster set --tie-breaker")
	}
	partner, _ := s.Partner(host)
	return partner.Name, nil
}

// Delete removes the device of a server.
func (ds *Devices) Delete(ctx context.Context, host string) (struct{}, error) {
	c, s, err := ds.records.Load(ctx)
	if err != nil {
		return struct{}{}, err
	}
	if _, exists := s.FenceDevices[host]; !exists {
		return struct{}{}, api.NotFound("fence device", "for "+host)
	}
	return struct{}{}, c.Save[registry.FenceDevice](ctx, s, host, nil)
}

// Run runs the agent of a device until ctx ends. It needs no quorum.
func (ds *Devices) Run(ctx context.Context, record registry.FenceDevice, action fence.Action) (off bool, _ error) {
	d, err := record.Open(ds.local.OpenSecret)
	if err != nil {
		return false, err
	}
	return ds.local.System.Fence(ctx, d, action)
}

func (ds *Devices) isOff(ctx context.Context, d registry.FenceDevice) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, agentTime)
	defer cancel()
	return ds.Run(ctx, d, fence.Status)
}

var errWrongServer = errors.New("it says off while the server runs, so it controls another machine: correct it with tandem fence set")

// Rehearse asks the other server's device for its status, while that server is up.
func (ds *Devices) Rehearse(ctx context.Context, s *registry.Snapshot) {
	partner, _ := s.Partner(ds.records.Self())
	d, exists := s.FenceDevices[partner.Name]
	_, up := s.Alive[partner.Name]
	isRecent := ds.Found().ID == d.ID && time.Since(ds.rehearsed) < rehearseEvery
	if !exists || !up || isRecent {
		return
	}
	off, err := ds.isOff(ctx, d)
	if off {
		err = errWrongServer
	}
	found := registry.FenceRehearsal{ID: d.ID}
	if err != nil {
		if !ds.answers(ctx, partner) {
			return // the server has really lost power meanwhile
		}
		found.Trouble = err.Error()
	}
	ds.rehearsed = time.Now()
	ds.found.Store(&found)
}

func (ds *Devices) answers(ctx context.Context, h client.Node) bool {
	return ds.peers.AskPeer(ctx, h, peers.PeerTime, "GET", "clock", nil, nil) == nil
}

// Found returns the outcome of the last rehearsal, and what SetOutlook has noted.
func (ds *Devices) Found() registry.FenceRehearsal {
	found, outlook := *cmp.Or(ds.found.Load(), &registry.FenceRehearsal{}), cmp.Or(ds.outlook.Load(), &registry.FenceRehearsal{})
	found.Pause, found.TooSlow = outlook.Pause, outlook.TooSlow
	return found
}

// SetOutlook notes how long clients may have to wait when the other server fails, and whether its device is too slow to be used.
func (ds *Devices) SetOutlook(pause time.Duration, tooSlow bool) {
	ds.outlook.Store(&registry.FenceRehearsal{Pause: pause, TooSlow: tooSlow})
}

// IsReady reports whether the other server's device is tested, and has passed its last rehearsal.
func (ds *Devices) IsReady(d registry.FenceDevice) bool {
	found := ds.Found()
	return !d.Tested.IsZero() && found.ID == d.ID && found.Trouble == ""
}
