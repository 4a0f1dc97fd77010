// SPDX-License-Identifier: Apache-2.0

// Package hosts evacuates, cordons and removes hosts, and says which data only one of them has.
package hosts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/base/certs"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/forkcontroller"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/member"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/snapshots"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
)

// Hosts changes and removes the hosts of the cluster, as operators ask.
type Hosts struct {
	records  *records.Records
	peers    *peers.Peers
	forks    *forkcontroller.Controller
	rotation *member.Rotation
	catalog  *snapshots.Catalog
	tasks    *tasks.Runner
}

// NewHosts connects a Hosts to the parts that it uses.
func NewHosts(rc *records.Records, ps *peers.Peers, fc *forkcontroller.Controller, rotation *member.Rotation, catalog *snapshots.Catalog, rn *tasks.Runner) *Hosts {
	hs := &Hosts{records: rc, peers: ps, forks: fc, rotation: rotation, catalog: catalog, tasks: rn}
	rn.Register(client.TaskEvacuate, tasks.Kind{Role: client.Operate, Portable: true, New: func() tasks.Work { return &evacuating{hosts: hs} }})
	return hs
}

// Remove takes a machine out of the cluster permanently. Other daemons refuse its certificate at once, and etcd does so once it
// has a new CA. With revoke=yes the machine may still be up, for example because its key was stolen.
//
// A removal lets the machine's VMs start elsewhere, and gives up its data. So it is refused while a copy may run there, unless an
// operator has confirmed that the machine is off. Without force=yes, it is also refused if the machine has the only copy of some
// data.
func (hs *Hosts) Remove(ctx context.Context, name string, query url.Values) (struct{}, error) {
	revoke := query.Get("revoke") == "yes"
	if !revoke {
		hs.awaitLease(ctx, name)
	}
	c, s, err := hs.records.Load(ctx)
	if err != nil {
		return struct{}{}, err
	}
	if _, isMember := s.Node(name); !isMember {
		if found, err := hs.forks.ForgetOld(ctx, c, s, name); found {
			return struct{}{}, err
		}
	}
	_, up := s.Alive[name]
	switch {
	case up && !revoke:
		return struct{}{}, api.Refuse("%s is still online: evacuate it and stop its daemon first", name)
	case name == hs.records.Self():
		return struct{}{}, api.Refuse("%s is this host, which cannot remove itself: run the command on another host", name)
	}
	vm := runsOn(s, name)
	if vm != "" {
		switch h, _ := s.Node(name); {
		case up:
			return struct{}{}, api.Refuse("a copy of %s runs on %s: run tandem cluster evacuate %s --force and wait until it is empty, or switch that host off and run tandem cluster dead %s", vm, name, name, name)
		case h.Dead == "":
			return struct{}{}, api.Refuse("a copy of %s may still run on %s: switch that host off, run tandem cluster dead %s, and try again", vm, name, name)
		}
	}
	if query.Get("force") != "yes" {
		if err := hs.checkRemoval(ctx, name); err != nil {
			return struct{}{}, err
		}
	}
	if vm != "" {
		if err := hs.markCopiesEnded(ctx, c, s, name); err != nil {
			return struct{}{}, err
		}
	}
	var members []etcd.Member
	if hs.records.Settings().Embedded {
		if members, err = c.Members(ctx); err != nil {
			return struct{}{}, err
		}
	}
	i := slices.IndexFunc(members, func(m etcd.Member) bool { return m.Name == name })
	// The record is removed first, because a member without a record can't rejoin. If the daemon ends between the two steps,
	// repeating the request removes the member.
	if _, ok := s.Node(name); ok {
		if err = hs.rotation.Rotate(ctx, c, s, name); errors.Is(err, certs.ErrLast) && !revoke {
			err = c.SaveTrust(ctx, s, s.Trust, name)
		}
	} else if i < 0 {
		err = api.NotFound("node", name)
	}
	if err == nil && i >= 0 {
		if err = hs.removeMember(ctx, members[i].ID); err != nil {
			err = fmt.Errorf("%s was removed from the cluster, but is still a member of etcd: run the command again: %w", name, err)
		}
	}
	if err == nil {
		forgetting, cancel := context.WithTimeout(ctx, local.FindTime)
		defer cancel()
		_ = hs.records.ForgetServer(forgetting, name) // The admission of a machine with that name repeats this.
	}
	return struct{}{}, err
}

// awaitLease waits while a machine counts as online although its daemon does not answer, as it does for some seconds after a stop.
// The stop may also silence etcd for a while, if another member has only just returned.
func (hs *Hosts) awaitLease(ctx context.Context, name string) {
	const limit, every = 15 * time.Second, 500 * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for ; ctx.Err() == nil; time.Sleep(every) {
		_, s, err := hs.records.Load(ctx)
		if records.Silent(err) {
			continue
		}
		if err != nil {
			return
		}
		h, known := s.Node(name)
		if _, up := s.Alive[name]; !up || !known {
			return
		}
		if conn, err := hs.peers.DialPeer(ctx, h); err == nil {
			_ = conn.Close()
			return
		}
	}
}

// runsOn returns a VM that may have a copy on a host, or "".
func runsOn(s *registry.Snapshot, host string) string {
	for _, v := range s.VMs {
		cp := s.Copies[v.Name][host]
		unreported := s.Claims[v.Name].Node == host && cp.Token == ""
		if cp.Alive || unreported {
			return v.Name
		}
	}
	return ""
}

// markCopiesEnded records that the copies of a host have ended, because an operator has confirmed that the host is off.
func (hs *Hosts) markCopiesEnded(ctx context.Context, c *etcd.Client, s *registry.Snapshot, host string) error {
	for _, v := range s.VMs {
		cp, cl := s.Copies[v.Name][host], s.Claims[v.Name]
		if cl.Node == host && cp.Token != cl.Owner { // the host had no time to report this copy
			cp = registry.Copy{Token: cl.Owner, Role: observe.RolePrimary, Epoch: cl.Epoch, Alive: true}
		}
		if !cp.Alive {
			continue
		}
		cp.Alive, cp.End, cp.Why = false, control.EndKilled, "the host was declared dead and removed"
		if err := c.SaveCopy(ctx, v.Name, host, cp); err != nil {
			return err
		}
		hs.records.Event(ctx, c, v.Name, "process", cp.Epoch, "the copy that ran on %s ended with that host", host)
	}
	return nil
}

// dismissTime is how long etcd may refuse to remove a member. It refuses until all members have been connected for five seconds.
const dismissTime = 30 * time.Second

// removeMember removes a member from etcd, and follows changes of the connection meanwhile.
func (hs *Hosts) removeMember(ctx context.Context, id uint64) error {
	ctx, cancel := context.WithTimeout(ctx, dismissTime)
	defer cancel()
	return local.RetryWhile(ctx, func(error) bool { return true }, func() error {
		c, err := hs.records.Connected()
		if err != nil {
			return err
		}
		return c.RemoveMember(ctx, id)
	})
}

// CheckSilent refuses to declare a machine dead that is unknown, or still reports.
func CheckSilent(s *registry.Snapshot, name string) error {
	if _, known := s.Node(name); !known {
		return api.NotFound("node", name)
	}
	if _, up := s.Alive[name]; up {
		return api.Refuse("%s is still responding, so it cannot be declared dead", name)
	}
	return nil
}

// Change evacuates or cordons a host, or marks it as dead.
func (hs *Hosts) Change(ctx context.Context, name string, q client.NodeChange) (client.Node, error) {
	c, s, err := hs.records.Load(ctx)
	if err != nil {
		return client.Node{}, err
	}
	h, ok := s.Node(name)
	if !ok {
		return client.Node{}, api.NotFound("node", name)
	}
	if q.Evacuation != nil {
		if !slices.Contains([]string{"", observe.Evacuate, observe.ForceEvacuate}, *q.Evacuation) {
			return client.Node{}, api.Refuse("evacuation %q: choose evacuate, force or an empty string", *q.Evacuation)
		}
		h.Evacuation = *q.Evacuation
		if h.Evacuation == "" {
			h.Reboot = nil
		}
	}
	if q.Cordoned != nil {
		h.Cordoned = *q.Cordoned
	}
	if q.Dead != nil {
		if err := api.Need(ctx, client.Admin); err != nil {
			return client.Node{}, err
		}
		h.Dead = ""
		if *q.Dead {
			if err := cmp.Or(CheckSilent(s, name), hs.forks.CheckDead(name, q.AcceptRisk)); err != nil {
				return client.Node{}, err
			}
			h.Dead = "confirmed at " + time.Now().UTC().Format(time.RFC3339)
		}
	}
	w := &evacuating{hs, name}
	if q.Evacuation == nil || h.Evacuation == "" || tasks.Repeats(ctx, s, client.TaskEvacuate, w) {
		return h, c.SaveNode(ctx, s, h)
	}
	_, err = hs.tasks.Begin(ctx, tasks.Request{Kind: client.TaskEvacuate, Text: "evacuate " + name, Work: w,
		Accept: func(ctx context.Context, _ *tasks.Run) error { return c.SaveNode(ctx, s, h) }})
	return h, err
}
