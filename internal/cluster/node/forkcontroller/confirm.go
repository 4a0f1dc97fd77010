// SPDX-License-Identifier: Apache-2.0

package forkcontroller

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sync"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/fork"
	"tandem/internal/cluster/fork/splitbrain"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/peerquery"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/registry"
	"tandem/internal/core/world"
	"tandem/internal/machine/event"
	"tandem/internal/services/store/wire"
)

const (
	// aloneTime bounds the restart of the member.
	aloneTime = time.Minute
	// storeTime is how long a store may take to say whether a copy is outdated. The copy asks again before it takes over.
	storeTime = 3 * time.Second
)

// Confirm acts on an operator's confirmation that some machines are off. It first shows the machine's dry run to check, which may
// refuse it. With dry, it changes nothing.
func (ct *Controller) Confirm(ctx context.Context, q client.ContinueRequest, dry bool, check func(fork.Sight, fork.Verdict) error) (v fork.Verdict, err error) {
	c := fork.Confirmation{Cause: fork.ByOperator, Off: q.Off, AcceptRisk: q.AcceptRisk}
	ct.turn.Lock()
	unlock := sync.OnceFunc(ct.turn.Unlock)
	defer unlock()
	s := ct.survey(ctx)
	ct.markOutdated(ctx, &s)
	if ct.step(func(m *fork.Machine) { v, err = m.Assess(s, c) }); err == nil && v.Quorum { // or is about to have one
		if s.Records, err = ct.awaitRecords(ctx); err != nil {
			return v, err
		}
		s.Quorum = true
		ct.step(func(m *fork.Machine) { v, err = m.Assess(s, c) })
	}
	if err == nil {
		if err := check(s, v); err != nil {
			return v, err
		}
	}
	if dry {
		return v, err
	}
	if v, err = ct.confirm(context.WithoutCancel(ctx), s, c); err == nil && !v.Quorum && len(v.Actions) > 0 { // a lost terminal must not leave it half done
		unlock()
		ct.awaitOwnReport(ctx)
	}
	return v, err
}

// ContinueAlone is Confirm without a dry run.
func (ct *Controller) ContinueAlone(ctx context.Context, q client.ContinueRequest) (client.Continued, error) {
	v, err := ct.Confirm(ctx, q, false, func(fork.Sight, fork.Verdict) error { return nil })
	return ct.Outcome(v), err
}

// Outcome describes what Confirm has done.
func (ct *Controller) Outcome(v fork.Verdict) client.Continued {
	c := client.Continued{Quorum: v.Quorum, Unconfirmed: v.Unconfirmed}
	if !v.Quorum && len(v.Actions) > 0 {
		c.Stale = ct.distrusted()
	}
	return c
}

// CheckDead makes the checks of Confirm for a cluster that has a quorum.
func (ct *Controller) CheckDead(name string, accepted bool) (err error) {
	s := ct.look()
	s.Quorum, s.Peers = true, ct.peersOnLAN(s)
	var v fork.Verdict
	if ct.step(func(m *fork.Machine) { v, err = m.Assess(s, fork.Confirmation{Off: []string{name}}) }); err == nil && v.Risk != "" && !accepted {
		return api.Failf(http.StatusConflict, "%s, then set accept_risk", v.Risk)
	}
	return err
}

// ContinueWithout lets one of two servers continue that has fenced the other.
func (ct *Controller) ContinueWithout(ctx context.Context, fenced string) error {
	ct.turn.Lock()
	defer ct.turn.Unlock()
	s := ct.look()
	s.Peers = ct.poll(ctx, s, fenced)
	_, err := ct.confirm(ctx, s, fork.Confirmation{Cause: fork.ByFence, Off: []string{fenced}})
	return err
}

// TakeOverRecords makes one of two servers the only voter if it can, so that a VM can be stopped or started while the other is lost.
func (ct *Controller) TakeOverRecords(ctx context.Context, vm string) error {
	if !ct.look().HasOnlyClaim(vm) {
		return nil
	}
	ct.turn.Lock()
	v, err := ct.confirm(ctx, ct.survey(ctx), fork.Confirmation{Cause: fork.OnDemand, VM: vm})
	if ct.turn.Unlock(); err == nil && len(v.Actions) > 0 {
		ct.awaitOwnReport(ctx)
	}
	return err
}

// BranchOff is called when an operator continues from disks that are newer than the records.
func (ct *Controller) BranchOff(ctx context.Context) error { return ct.accept(ctx, fork.ByRestore) }

// ConfirmRollback accepts the records of an etcd that was rolled back.
func (ct *Controller) ConfirmRollback(ctx context.Context) (struct{}, error) {
	return struct{}{}, ct.accept(ctx, fork.ByRollback)
}

func (ct *Controller) accept(ctx context.Context, why fork.Cause) error {
	ct.turn.Lock()
	defer ct.turn.Unlock()
	_, err := ct.confirm(ctx, ct.look(), fork.Confirmation{Cause: why})
	return err
}

// confirm gives the machine a confirmation, and returns when all that follows from it is done. ct.turn is held.
func (ct *Controller) confirm(ctx context.Context, s fork.Sight, c fork.Confirmation) (v fork.Verdict, err error) {
	select {
	case earlier := <-ct.forked:
		ct.Local.Log.Debug("nobody has waited for the last fork", "err", earlier)
	default:
	}
	if ct.step(func(m *fork.Machine) { v, err = m.Confirm(s, c) }); err != nil {
		return v, err
	}
	defer ct.step((*fork.Machine).Cancel)
	ctx, cancel := context.WithTimeout(ctx, aloneTime)
	defer cancel()
	err = ct.run(ctx, ct.Records.Settings(), v.Actions)
	if err != nil || !slices.ContainsFunc(v.Actions, func(a fork.Action) bool { return a.Kind == fork.Restart }) {
		return v, err
	}
	select {
	case err = <-ct.forked:
	case <-time.After(aloneTime):
		err = errors.New("this host's etcd did not restart in time: see the daemon's log, and try again")
	}
	return v, err
}

// awaitOwnReport returns once this server is up in the records, which the operator's next command needs.
func (ct *Controller) awaitOwnReport(ctx context.Context) {
	ct.Records.AwaitFor(ctx, local.FindTime, func(s *registry.Snapshot) bool { _, up := s.Alive[ct.Records.Self()]; return up })
}

func (ct *Controller) awaitRecords(ctx context.Context) (s *registry.Snapshot, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*local.FindTime)
	defer cancel()
	err = ct.Records.Retry(ctx, func(_ *etcd.Client, now *registry.Snapshot) error { s = now; return nil })
	return s, err
}

// survey is look, after asking etcd and the other machines. Each takes seconds if nobody answers, so they run concurrently.
func (ct *Controller) survey(ctx context.Context) fork.Sight {
	polling, cancel := context.WithCancel(ctx)
	defer cancel()
	polled := make(chan []fork.Peer, 1)
	ct.Local.Go(func() { polled <- ct.poll(polling, ct.look(), "") })
	c, _, err := ct.Records.Load(ctx)
	quorum := !ct.hasMember() || c != nil && !records.Silent(err)
	if quorum {
		cancel()
	}
	peers := <-polled
	s := ct.look()
	if s.Quorum, s.Peers = quorum, peers; !quorum {
		s.Records = s.Records.Clone()
		own := registry.Storage{VMs: map[string]registry.DiskFiles{}}
		for _, v := range s.Records.VMs {
			own.VMs[v.Name] = ct.Storage.Files(v.Name)
		}
		s.Records.Storage = map[string]registry.Storage{s.Self.Name: own}
	}
	return s
}

// peersOnLAN lists all other machines, with their signs of life on the clients' network.
func (ct *Controller) peersOnLAN(s fork.Sight) (list []fork.Peer) {
	var names []string
	for _, h := range s.Records.Nodes {
		names = append(names, h.Name)
	}
	for _, at := range s.Self.Seats {
		names = append(names, at.Name)
	}
	slices.Sort(names)
	names = slices.Compact(names)
	pulses, seen := ct.Health.StillRunning(names), ct.Health.SeenOnLAN(names)
	for _, name := range names {
		list = append(list, fork.Peer{Name: name, Pulses: slices.Contains(pulses, name), OnLAN: slices.Contains(seen, name)})
	}
	return list
}

// poll collects all signs of life of the other machines. It skips a server that was just fenced, because clients are waiting.
func (ct *Controller) poll(ctx context.Context, s fork.Sight, fenced string) []fork.Peer {
	if !ct.hasMember() {
		return ct.peersOnLAN(s)
	}
	urls := map[string]string{}
	for _, h := range s.Records.Nodes {
		if url, isServer := local.EtcdURLOf(h); isServer && h.Dead == "" {
			urls[h.Name] = url
		}
	}
	for _, at := range s.Self.Seats {
		urls[at.Name] = at.URL
	}
	var listening sync.Map
	var asking sync.WaitGroup
	for name, url := range urls {
		asking.Go(func() {
			listening.Store(name, name != "" && name != fenced && ct.Local.System.Etcd().Listens(ctx, etcd.Member{Client: url, Peer: local.PeerURLOf(url)}))
		})
	}
	skipped := func(server peerquery.Server) bool { return server.Removed || server.Stranger || server.Name == fenced }
	reports := ct.Member.Caller.Ask(ctx, s.Self, slices.DeleteFunc(ct.Member.Caller.Servers(s.Self.History), skipped))
	asking.Wait()
	peers := ct.peersOnLAN(s)
	for i := range peers {
		listens, _ := listening.Load(peers[i].Name)
		peers[i].Listens = listens == true
		if at := slices.IndexFunc(reports, func(r splitbrain.Report) bool { return r.Name == peers[i].Name && r.Relation != splitbrain.Stranger }); at >= 0 {
			peers[i].Report = &reports[at]
		}
	}
	return peers
}

// markOutdated finds the copies whose shared disks were opened after their epoch.
func (ct *Controller) markOutdated(ctx context.Context, s *fork.Sight) {
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	var asking sync.WaitGroup
	defer asking.Wait()
	var mu sync.Mutex
	for i, c := range s.Copies {
		v, _ := s.Records.VM(c.VM)
		p, _ := ct.Table.ReplicaOf(c.VM)
		for _, d := range v.Spec.Disks {
			vol, user := d.Volume(), wire.User{Realm: s.Records.Identity.ID, VM: v.Name, Many: d.HasManyWriters()}
			if c.Serves() || p.Status.Epoch == 0 {
				continue
			}
			asking.Go(func() {
				if errors.Is(vol.CheckEpoch(ctx, user, event.Epoch(p.Status.Epoch)), world.ErrOutdated) {
					mu.Lock()
					defer mu.Unlock()
					s.Copies[i].Outdated = true
				}
			})
		}
	}
}

// distrusted lists the VMs that can't start because their disks are distrusted.
func (ct *Controller) distrusted() (list []client.StaleCopy) {
	for _, v := range ct.Records.Last().VMs {
		dir, c := ct.Local.DiskDir(v.Name), client.StaleCopy{VM: v.Name, Host: ct.Records.Self()}
		if len(dir.DistrustedMark().Current) == 0 || !v.Spec.MayFork() {
			continue
		}
		files, _ := dir.List()
		for _, info := range files {
			if info.ModTime().After(c.Written) {
				c.Written = info.ModTime().UTC()
			}
		}
		list = append(list, c)
	}
	return list
}
