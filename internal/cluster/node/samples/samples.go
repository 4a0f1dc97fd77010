// SPDX-License-Identifier: Apache-2.0

// Package samples measures the VMs once a second, and keeps their history.
package samples

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/health"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/report"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
	"tandem/internal/host/ram"
)

// The event stream sends what has changed, so that clients need not poll: info, node, vm and gone carry the current state,
// event what has happened to a VM, and tick the newest samples. Samples are taken on the host of a VM's primary, and the
// daemon that serves the stream fetches them from there.

// Sampler measures the primaries on this host, and keeps the history of all VMs.
type Sampler struct {
	local   *local.Host
	records *records.Records
	peers   *peers.Peers
	table   *processes.Table
	health  *health.Monitor
	hub     *api.Hub
	outages *report.Recorder
	past    historyWriter

	mu     sync.Mutex
	series map[string]*series // of copies here, by VM
}

// NewSampler connects a Sampler to the parts that it uses.
func NewSampler(lh *local.Host, rc *records.Records, ps *peers.Peers, table *processes.Table, hm *health.Monitor, hub *api.Hub, outages *report.Recorder) *Sampler {
	return &Sampler{local: lh, records: rc, peers: ps, table: table, health: hm, hub: hub, outages: outages, series: map[string]*series{},
		past: historyWriter{dir: filepath.Join(lh.State, historyDir), log: lh.Log, sparing: lh.Witness}}
}

const (
	KeptMessages = 2000
	sampleEvery  = time.Second
	memoryEvery  = 5 // seconds; it costs more than the rest of a sample
	keptSamples  = 300
	gatherTime   = 2 * time.Second // for another host's samples
)

// series are the newest samples of a copy here.
type series struct {
	list []client.Sample
	last control.Status
	at   time.Time

	memory    *float64 // that the copy takes
	answers   *bool
	protected *bool
}

// add takes a sample, from the second status on.
func (s *series) add(node, vm string, st control.Status, now time.Time) {
	d := now.Sub(s.at).Seconds()
	if !s.at.IsZero() && d > 0 && d < 10 && st.Outputs >= s.last.Outputs && st.LogSentBytes >= s.last.LogSentBytes {
		x := client.Sample{Time: now.UTC(), VM: vm, Node: node, Epoch: st.Epoch, State: st.State, Lag: st.LagSeconds, Share: st.CPUShare,
			LogRate: float64(st.LogSentBytes-s.last.LogSentBytes) / d}
		if outputs := float64(st.Outputs - s.last.Outputs); outputs > 0 {
			x.Outputs, x.Delay = outputs/d, max(0, st.OutputDelay-s.last.OutputDelay)/outputs
		}
		addGuest(&x, st, s.last, d)
		addCheckpoints(&x, st, s.last, d)
		x.Memory, x.Answers, x.Protected = s.memory, s.answers, s.protected
		s.list = local.Last(append(s.list, x), keptSamples)
	}
	s.last, s.at = st, now
}

// Sample measures the primaries on this host.
func (sp *Sampler) Sample(now time.Time) {
	sp.mu.Lock()
	defer sp.mu.Unlock()
	for _, p := range sp.table.Replicas() {
		vm := p.VM
		if p.Status.Role != observe.RolePrimary {
			continue
		}
		s := sp.series[vm]
		if s == nil {
			s = &series{}
			sp.series[vm] = s
		}
		if now.Sub(s.at) < sampleEvery-local.Tick/2 {
			continue
		}
		if s.memory == nil || now.Unix()/memoryEvery != s.at.Unix()/memoryEvery {
			s.memory = memoryOf(p.PID)
		}
		s.protected = new(sp.health.ProtectedHere(vm, p.Status))
		s.answers = sp.health.ServiceAnswers(p.VM)
		s.add(sp.records.Self(), vm, p.Status, now)
	}
	for vm, s := range sp.series { // of a copy that has ended, too, until they are old
		if now.Sub(s.at) > keptSamples*sampleEvery {
			delete(sp.series, vm)
		}
	}
}

// samplesHere returns this host's samples of one VM or of all, from a time on.
func (sp *Sampler) samplesHere(vm string, since time.Time) (list []client.Sample) {
	sp.mu.Lock()
	defer sp.mu.Unlock()
	for name, s := range sp.series {
		if vm != "" && vm != name {
			continue
		}
		for _, x := range s.list {
			if x.Time.After(since) {
				list = append(list, x)
			}
		}
	}
	return list
}

// LocalSamples answers another host's request for samples.
func (sp *Sampler) LocalSamples(_ context.Context, query url.Values) ([]client.Sample, error) {
	since, err := parseSince(query)
	return sp.samplesHere(query.Get("vm"), since), err
}

func parseSince(query url.Values) (t time.Time, err error) {
	if text := query.Get("since"); text != "" {
		if t, err = time.Parse(time.RFC3339Nano, text); err != nil {
			return t, api.Refuse("since=%s: give a time like 2006-01-02T15:04:05Z", text)
		}
	}
	return t, nil
}

// Samples returns the samples that all hosts have of a VM, the oldest first.
func (sp *Sampler) Samples(ctx context.Context, vm string, query url.Values) ([]client.Sample, error) {
	since, err := parseSince(query)
	if err != nil {
		return nil, err
	}
	s, _, err := sp.records.CurrentVM(ctx, vm)
	if err != nil {
		return nil, err
	}
	clients := map[string]*http.Client{}
	defer closeAll(clients)
	return sp.gather(ctx, s, clients, vm, since), nil
}

func closeAll(clients map[string]*http.Client) {
	for _, c := range clients {
		c.CloseIdleConnections()
	}
	clear(clients)
}

// gather asks all hosts that are up. One that does not answer is left out.
func (sp *Sampler) gather(ctx context.Context, s *registry.Snapshot, clients map[string]*http.Client, vm string, since time.Time) []client.Sample {
	list := sp.samplesHere(vm, since)
	query := url.Values{"vm": {vm}, "since": {since.UTC().Format(time.RFC3339Nano)}}.Encode()
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, peer := range s.Nodes {
		if _, up := s.Alive[peer.Name]; !up || peer.Join == "" || peer.Name == sp.records.Self() {
			continue
		}
		by := clients[peer.Join]
		if by == nil {
			by = sp.peers.PeerClient(peer, gatherTime)
			clients[peer.Join] = by
		}
		wg.Go(func() {
			var theirs []client.Sample
			if sp.peers.AskBy(ctx, by, peer, "GET", "samples?"+query, nil, &theirs) != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			list = append(list, theirs...)
		})
	}
	wg.Wait()
	slices.SortFunc(list, func(a, b client.Sample) int { return cmp.Or(a.Time.Compare(b.Time), strings.Compare(a.VM, b.VM)) })
	return append([]client.Sample{}, ownSamples(s, list)...)
}

// NewFeed returns the pass that sends the newest samples to the event stream while it has readers, and stores the history
// of all VMs. end is called after the last pass.
func (sp *Sampler) NewFeed() (pass func(context.Context), end func()) {
	clients := map[string]*http.Client{}
	past := &sp.past
	end = func() {
		closeAll(clients)
		past.flush()
	}
	return func(ctx context.Context) {
		s := sp.records.Seen()
		if now := time.Now(); s != nil && past.due(now) {
			past.forget(s) // first, or a new VM's minutes would go into the file of a deleted namesake
			past.add(sp.gather(ctx, s, clients, "", now.Add(-keptSamples*sampleEvery)), now)
		}
		if s == nil || sp.hub.Readers() == 0 {
			closeAll(clients)
			return
		}
		newest := map[string]client.Sample{}
		for _, x := range sp.gather(ctx, s, clients, "", time.Now().Add(-3*sampleEvery)) {
			if x.Epoch >= newest[x.VM].Epoch {
				newest[x.VM] = x
			}
		}
		tick := client.Tick{Samples: []client.Sample{}}
		for _, x := range newest {
			tick.Samples = append(tick.Samples, x)
		}
		slices.SortFunc(tick.Samples, func(a, b client.Sample) int { return strings.Compare(a.VM, b.VM) })
		sp.hub.Tick(tick)
	}, end
}

// memoryOf returns the memory that only one process uses, in bytes. Nearly all of a replica's is its guest's.
func memoryOf(pid int) *float64 {
	b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/statm")
	f := strings.Fields(string(b))
	if err != nil || len(f) < 3 {
		return nil
	}
	resident, err1 := strconv.Atoi(f[1])
	shared, err2 := strconv.Atoi(f[2])
	if err1 != nil || err2 != nil {
		return nil
	}
	return new(float64(int64((resident-shared)*os.Getpagesize()) + ram.SharedBy(pid)))
}

// MemoryInUse estimates how many bytes a guest uses, caches included; 0 if it is not running.
func (sp *Sampler) MemoryInUse(ctx context.Context, s *registry.Snapshot, v registry.VM) int64 {
	has := s.States[v.Name].Memory
	if !v.Power || has == 0 {
		return 0
	}
	clients := map[string]*http.Client{}
	defer closeAll(clients)
	for _, x := range slices.Backward(sp.gather(ctx, s, clients, v.Name, time.Now().Add(-time.Minute))) {
		if x.Memory != nil {
			return min(int64(*x.Memory), has)
		}
	}
	return has
}

// ownSamples drops the samples of deleted VMs, also where another VM has the name now.
func ownSamples(s *registry.Snapshot, list []client.Sample) []client.Sample {
	return slices.DeleteFunc(list, func(x client.Sample) bool {
		v, exists := s.VM(x.VM)
		return !exists || x.Time.Before(v.Made)
	})
}
