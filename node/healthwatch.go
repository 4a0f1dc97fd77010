// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"tandem/etcd"
	"tandem/host/control"
	"tandem/host/uplink"
	"tandem/registry"
)

const (
	// shortestGap is how long etcd must be unreadable to count as down. An election takes less.
	shortestGap = 4 * time.Second
	// settleTime is how long a host waits after a gap before it records anything. By then the
	// other hosts have published their own gaps, or their leases have expired.
	settleTime = 8 * time.Second

	// journalFile holds the outages that are not recorded in etcd yet. Its modification time is
	// when this host last read etcd, so that a power cut of all hosts is recorded too.
	journalFile = "outages.json"
)

// health is a daemon's knowledge of health. Its zero value is ready for use.
type health struct {
	checker
	view atomic.Pointer[healthView]    // the newest
	gap  atomic.Pointer[registry.Span] // the last period in which this host could not read etcd
	read atomic.Pointer[time.Time]     // when it last could
}

// report is what this host publishes in its Alive record.
func (h *health) report() *registry.Report {
	r := &registry.Report{Checks: h.checks()}
	if gap := h.gap.Load(); gap != nil {
		r.Gap = *gap
	}
	return r
}

// hear notes which etcd members answered when they were asked at a time.
func (h *health) hear(members []etcd.Member, answered, stuck map[uint64]bool, at time.Time) {
	for _, m := range members {
		trouble := noAnswer
		if stuck[m.ID] {
			trouble = stuckMember
		} else if answered[m.ID] {
			trouble = ""
		}
		if m.Name != "" {
			h.note(subject(kindMember, m.Name), trouble, at)
		}
	}
}

// vm returns a VM as the newest view has it.
func (h *health) vm(name string) (VMInfo, bool) {
	if v := h.view.Load(); v != nil {
		if at := slices.IndexFunc(v.vms, func(i VMInfo) bool { return i.Name == name }); at >= 0 {
			return v.vms[at], true
		}
	}
	return VMInfo{}, false
}

// factsOf collects what a VM's health depends on.
func (n *Node) factsOf(s *registry.Snapshot, vm string) vmFacts {
	n.mu.Lock()
	defer n.mu.Unlock()
	f := vmFacts{copies: maps.Clone(s.Copies[vm]), voters: slices.Sorted(maps.Keys(n.votes.up))}
	if c := f.copies[s.Claims[vm].Node]; c.Alive {
		f.diskTrouble = c.Trouble
	}
	return f
}

// seeHealth makes a snapshot the newest view. The view shares no map with the snapshot, which the
// daemon's loop goes on to modify.
func (n *Node) seeHealth(s *registry.Snapshot, vms []VMInfo, now time.Time) {
	v := &healthView{revision: s.Revision, nodes: slices.Clone(s.Nodes), vms: vms, facts: map[string]vmFacts{},
		components: surveyOf(s, now).cluster(vms), space: diskSpaceOf(s), targets: targetsOf(s.VMs), reports: map[string]*registry.Report{}}
	v.links, _ = surveyOf(s, now).links()
	for _, i := range vms {
		v.facts[i.Name] = n.factsOf(s, i.Name)
	}
	for host, a := range s.Alive {
		v.reports[host] = a.Health
	}
	n.health.view.Store(v)
}

// components lists the nodes, stores and switches. While etcd is unavailable they are shown as this
// host alone sees them. n.mu is held.
func (n *Node) components() []Component {
	v := n.health.view.Load()
	switch {
	case v == nil:
		return nil
	case n.trouble == nil && n.client != nil:
		return v.components
	}
	down := Component{Kind: KindEtcd, State: Down, Detail: "this host cannot use it"}
	if read := n.health.read.Load(); read != nil {
		down.Since = *read
	}
	return append(surveyAlone(n.set.Name, v.nodes, n.health.checks(), time.Now()).cluster(v.vms), down)
}

// addHealthHere is addHealth for a host that cannot read etcd. n.mu is held.
func (n *Node) addHealthHere(i *VMInfo, diskTrouble string) {
	if v := n.health.view.Load(); v != nil {
		f := v.facts[i.Name]
		f.diskTrouble = diskTrouble
		surveyAlone(n.set.Name, v.nodes, n.health.checks(), time.Now()).addHealth(i, f)
	}
}

// protectedHere reports whether a VM whose primary is on this host is protected. n.mu is held.
func (n *Node) protectedHere(p *process) bool {
	i, _ := n.health.vm(p.VM)
	return p.status.State == control.Protected && i.Protected && n.trouble == nil && n.votes.enough() && n.votes.outlive(i.hosts()...)
}

// watchHealth runs this host's checks and records outages until ctx ends. A witness does neither.
func (n *Node) watchHealth(ctx context.Context) {
	if n.opt.Witness {
		return
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	w := newOutageWriter(filepath.Join(n.opt.State, journalFile), &n.health)
	wg.Go(func() { every(ctx, checkEvery, func() { n.recordOutages(ctx, w) }) })
	local := &localChecks{lan: n.opt.LAN, disks: filepath.Join(n.opt.State, disksDir), bridges: map[string]*uplink.Watch{}}
	defer local.close()
	every(ctx, tick, func() {
		if v := n.health.view.Load(); v != nil {
			n.health.start(ctx, &wg, v.targets, v.nodes, time.Now())
			local.run(&n.health.checker, v, time.Now())
		}
	})
}

func every(ctx context.Context, period time.Duration, do func()) {
	t := time.NewTicker(period)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
			do()
		}
	}
}

func (n *Node) recordOutages(ctx context.Context, w *outageWriter) {
	n.mu.Lock()
	c, set := n.client, n.set
	n.mu.Unlock()
	if c == nil {
		return
	}
	w.node = set.Name
	log, err := c.Outages(ctx)
	if err != nil {
		w.collect()
		return // the daemon's loop reports that etcd is lost
	}
	err = w.step(log, time.Now().UTC(), func(log registry.OutageLog) error {
		err := c.SaveOutages(ctx, log)
		for _, e := range log.Unsent {
			if err == nil && e.VM == "" {
				n.opt.Log.Warn(e.Text, "kind", e.Kind)
			}
		}
		return err
	})
	if err != nil && !errors.Is(err, etcd.ErrChanged) && !errors.Is(err, etcd.ErrFull) && ctx.Err() == nil {
		n.opt.Log.Warn("an outage could not be recorded; trying again", "err", err)
	}
}

// outageWriter feeds a recorder, and keeps on disk what it cannot record yet.
type outageWriter struct {
	recorder
	health  *health
	path    string
	read    time.Time // when etcd was last read
	journal journal
}

// journal is what a host saw and has not recorded.
type journal struct {
	Gap        registry.Span `json:"gap,omitzero"`
	Recoveries []recovery    `json:"recoveries,omitempty"`
}

func newOutageWriter(path string, h *health) *outageWriter {
	w := &outageWriter{health: h, path: path}
	if st, err := os.Stat(path); err == nil {
		w.read = st.ModTime().UTC()
	}
	if b, err := os.ReadFile(path); err != nil || json.Unmarshal(b, &w.journal) != nil {
		w.journal = journal{}
	}
	return w
}

// collect adds the outages that have ended to the journal.
func (w *outageWriter) collect() {
	if list := w.health.takeRecoveries(); len(list) > 0 {
		w.journal.Recoveries = last(append(w.journal.Recoveries, list...), keptRecoveries)
		w.saveJournal()
	}
}

// saveJournal ignores errors: without the file only a restart of the daemon loses these events.
func (w *outageWriter) saveJournal() {
	if saveJSON(w.path, w.journal) == nil {
		_ = os.Chtimes(w.path, w.read, w.read)
	}
}

// step is called with each log that was read from etcd. It calls save if the log has changed.
func (w *outageWriter) step(log registry.OutageLog, now time.Time, save func(registry.OutageLog) error) error {
	w.noteRead(now)
	w.collect()
	view, gap := w.health.view.Load(), w.journal.Gap
	if view == nil || view.revision < log.Revision || now.Sub(gap.To) < settleTime {
		return nil
	}
	w.update(&log, view, now)
	if !gap.To.IsZero() {
		w.catchUp(&log, view, gap, w.journal.Recoveries)
	}
	if len(log.Unsent) > 0 {
		if err := save(log); err != nil {
			return err
		}
	}
	if !gap.To.IsZero() || len(w.journal.Recoveries) > 0 {
		w.journal = journal{}
		w.saveJournal()
	}
	return nil
}

// noteRead notes that etcd was read, which may end a gap.
func (w *outageWriter) noteRead(now time.Time) {
	before := w.read
	w.read = now
	w.health.read.Store(&now)
	if !before.IsZero() && now.Sub(before) >= shortestGap {
		if w.journal.Gap.From.IsZero() {
			w.journal.Gap.From = before
		}
		w.journal.Gap.To = now
		w.health.gap.Store(new(w.journal.Gap))
		w.saveJournal()
	}
	if os.Chtimes(w.path, now, now) != nil {
		w.saveJournal()
	}
}

// getClusterEvents answers with the events that belong to the whole cluster: its outages.
func (n *Node) getClusterEvents(r *http.Request) (any, error) {
	c, err := n.connected()
	if err != nil {
		return nil, err
	}
	list, err := c.Events(r.Context(), "")
	return append([]registry.Event{}, list...), err
}

// ClusterEvents returns the outages of hosts, witnesses, stores and switches, the oldest first.
func (c *Client) ClusterEvents(ctx context.Context) (list []registry.Event, err error) {
	return list, c.call(ctx, "GET", "/events", nil, &list)
}
