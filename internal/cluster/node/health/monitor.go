// SPDX-License-Identifier: Apache-2.0

// Package health makes a daemon's checks of what VMs depend on, and records their outages. Package judge draws the conclusions.
//
// # Why does every host check the stores and switches?
//
// A failover needs them from the backup's host, which has no connection to them beforehand. Each host publishes its
// results with its heartbeat, so they disappear with a lost host and all hosts derive the same status. No failover
// depends on these checks, so a wrong result cannot stop a VM.
//
// A VM on a healthy store is still protected, because that word means that it survives the loss of either host, and
// scripts rely on the exit code. The status names the store's machine as a dependency instead.
package health

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"tandem/client"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/datapath"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/system"
	"tandem/internal/cluster/paths"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
)

const (
	// journalFile holds the outages that are not recorded in etcd yet. Its modification time is
	// when this host last read etcd, so that a power cut of all hosts is recorded too.
	journalFile = "outages.json"
)

// Monitor holds this host's checks and evidence, and its newest view of the cluster's health.
type Monitor struct {
	local   *local.Host
	records *records.Records
	began   time.Time

	checker
	View atomic.Pointer[judge.View]    // the newest
	gap  atomic.Pointer[registry.Span] // the last period in which this host could not read etcd
	read atomic.Pointer[time.Time]     // when this host last read etcd
	own  atomic.Pointer[Own]

	order       atomic.Pointer[registry.FenceOrder]
	fencing     atomic.Bool
	command     commandCheck
	full        sync.Map                        // by machine: when it last said that its drive is full
	lossy       atomic.Pointer[map[string]bool] // see registry.Report
	narrow      atomic.Pointer[map[string]bool]
	untunnelled atomic.Pointer[[]string]
	wired       atomic.Pointer[map[netip.Addr]datapath.State]
}

// NewMonitor connects a Monitor to the parts that it uses.
func NewMonitor(lh *local.Host, rc *records.Records) *Monitor {
	return &Monitor{local: lh, records: rc, began: time.Now()}
}

// Report is what this host publishes in its Alive record.
func (hm *Monitor) Report() *registry.Report {
	own := hm.evidence()
	r := &registry.Report{Checks: hm.Checks(), Reflects: own.Reflects, Proves: true, Stores: hm.storeSpace(), Order: hm.FenceOrder(), Split: hm.records.Split().Split}
	r.Full = hm.fullMachines()
	r.Damage, r.Unchecked = hm.storeDamage()
	if len(own.Evidence) > 0 {
		r.Evidence, r.Checked = own.Evidence, own.At.UTC()
	}
	if lossy := hm.lossy.Load(); lossy != nil && len(*lossy) > 0 {
		r.Lossy = *lossy
	}
	r.NoTunnel = *cmp.Or(hm.untunnelled.Load(), new([]string))
	if gap := hm.gap.Load(); gap != nil {
		r.Gap = *gap
	}
	return r
}

// Hear notes which etcd members answered when they were asked at a time.
func (hm *Monitor) Hear(members []etcd.Member, answered, stuck map[uint64]bool, at time.Time) {
	for _, m := range members {
		trouble := noAnswer
		if stuck[m.ID] {
			trouble = stuckMember
		} else if answered[m.ID] {
			trouble = ""
		}
		if trouble != "" && hm.Narrow()[m.Name] {
			trouble = "on the link to it, " + paths.ErrMTU.Error()
		}
		if trouble != "" && slices.Contains(hm.fullMachines(), m.Name) {
			trouble = "its drive is full"
		}
		if m.Name != "" {
			hm.note(client.Subject(client.KindMember, m.Name), trouble, at)
		}
	}
}

// Current returns the newest view, or nil if this host has not been able to update it. An older view must not be taken for the cluster's state.
func (hm *Monitor) Current() *judge.View {
	v := hm.View.Load()
	if v == nil || time.Since(v.Made) > 2*local.LoadEvery || !hm.hasEtcd() {
		return nil
	}
	return v
}

func (hm *Monitor) hasEtcd() bool { return hm.records.Trouble() == nil && hm.records.Client() != nil }

// VM returns a VM as the newest view has it.
func (hm *Monitor) VM(name string) (registry.VMInfo, bool) {
	if v := hm.View.Load(); v != nil {
		return v.VM(name)
	}
	return registry.VMInfo{}, false
}

// Voters lists the machines that have a vote in the embedded etcd.
func (hm *Monitor) Voters() []string { return slices.Sorted(maps.Keys(hm.records.Votes().Up)) }

// Components lists the nodes, stores and switches. While etcd is unavailable they are shown as this
// host alone sees them.
func (hm *Monitor) Components() []client.Component {
	v := hm.View.Load()
	switch {
	case v == nil, errors.Is(hm.records.Obstacle(), records.ErrRemoved):
		return nil
	case hm.hasEtcd():
		return v.Components
	}
	down := client.Component{Kind: client.KindEtcd, State: client.Down, Detail: "this host cannot use it"}
	if read := hm.read.Load(); read != nil {
		down.Since = *read
	}
	return append(judge.SurveyAlone(hm.records.Self(), v.Nodes, hm.Report(), time.Now()).Components(v.VMs), down)
}

// DescribeHere completes a VM on a host that cannot read etcd. primary is what its copy here says of itself, and
// waiting why that copy waits for a claim, if it does.
func (hm *Monitor) DescribeHere(i *registry.VMInfo, primary registry.Copy, waiting string) {
	v := cmp.Or(hm.View.Load(), &judge.View{})
	f := v.Facts[i.Name].Alone()
	f.Primary, f.Waiting = primary, waiting
	judge.SurveyAlone(hm.records.Self(), v.Nodes, hm.Report(), time.Now()).Describe(i, f)
}

// startTime is how long a daemon may take to read the records for the first time.
const startTime = 20 * time.Second

// IsStarting reports whether this daemon has just started, and can't know yet how the cluster is.
func (hm *Monitor) IsStarting() bool {
	return hm.View.Load() == nil && time.Since(hm.began) < startTime
}

// Conditions lists the conditions of the cluster. trouble is why this host cannot use etcd, if it can't.
func (hm *Monitor) Conditions(trouble string) client.Conditions {
	v := cmp.Or(hm.View.Load(), &judge.View{})
	switch {
	case errors.Is(hm.records.Obstacle(), records.ErrRemoved):
		return condition.List("", []condition.Finding{{Kind: condition.Removed, Summary: "this host was removed from the cluster"}})
	case hm.IsStarting() && hm.fullMachines() == nil:
		return condition.List("", []condition.Finding{{Kind: condition.DaemonStarting, Summary: "this host's daemon has just started"}})
	case trouble == "":
		return append(client.Conditions{}, v.Conditions...)
	}
	quorum := condition.Finding{Kind: condition.NoQuorum, Summary: "etcd is down", Evidence: trouble, Component: client.KindEtcd}
	if hm.records.Obstacle() != nil && slices.Contains(hm.fullMachines(), hm.records.Self()) { // it has stopped its own member
		quorum.Variant = condition.OnFullDrive
	}
	list := condition.List("", slices.Concat(judge.ComponentRule(hm.Components()), judge.OrderRule(hm.records.Self(), hm.FenceOrder()), judge.SplitRule(hm.Report()), judge.FullRule(hm.Report()), []condition.Finding{quorum}))
	v.Noted.Apply(list, time.Now())
	if read := hm.read.Load(); read != nil {
		list[0].Since = *read
	}
	return list
}

// ProtectedHere reports whether a VM whose primary is on this host is protected.
func (hm *Monitor) ProtectedHere(vm string, status control.Status) bool {
	i, _ := hm.VM(vm)
	votes := hm.records.Votes()
	backupCouldClaim := hm.records.Trouble() == nil && votes.Enough() && votes.Survives(judge.HostsOfCopies(&i)...)
	return status.State == control.Protected && i.Protected && backupCouldClaim
}

// NewChecks returns the pass that starts a server's checks, and a function that closes their sockets after the last pass.
func (hm *Monitor) NewChecks() (pass func(context.Context), end func()) {
	own := &localChecks{devices: hm.local.System, lan: hm.local.LAN, disks: filepath.Join(hm.local.State, local.DisksDir), bridges: map[string]system.BridgeWatch{}, dataPath: hm.DataPath}
	if hm.local.CheckCommand != "" {
		own.command = &hm.command
	}
	return func(ctx context.Context) {
		if v := hm.View.Load(); v != nil {
			hm.start(ctx, &hm.local.WaitGroup, v.Targets, v.Nodes, time.Now())
			own.run(&hm.checker, v, time.Now())
		}
	}, own.close
}

// NewRecorder returns the pass that records outages.
func (hm *Monitor) NewRecorder() func(context.Context) error {
	w := newOutageWriter(filepath.Join(hm.local.State, journalFile), hm)
	return func(ctx context.Context) error { return hm.recordOutages(ctx, w) }
}

func (hm *Monitor) recordOutages(ctx context.Context, w *outageWriter) error {
	c, set := hm.records.Client(), hm.records.Settings()
	if c == nil {
		return nil
	}
	w.Node = set.Name
	log, err := c.ComponentLog(ctx)
	if err != nil || hm.View.Load() != hm.Current() {
		w.collect()
		return nil // the controller of the view reports that etcd is lost
	}
	return w.step(log, time.Now().UTC(), func(log registry.ComponentLog) error {
		err := c.SaveComponentLog(ctx, log)
		for _, e := range log.Unsent {
			if err == nil {
				hm.local.Log.Warn(e.Text, "kind", e.Kind)
			}
		}
		return err
	})
}

// outageWriter feeds a recorder, and keeps on disk what it cannot record yet.
type outageWriter struct {
	judge.Recorder
	health  *Monitor
	path    string
	read    time.Time // when etcd was last read
	journal journal
}

// journal is what a host saw and has not recorded.
type journal struct {
	Gap        registry.Span    `json:"gap,omitzero"`
	Recoveries []judge.Recovery `json:"recoveries,omitempty"`
}

func newOutageWriter(path string, h *Monitor) *outageWriter {
	w := &outageWriter{health: h, path: path}
	if st, err := os.Stat(path); err == nil {
		w.read = st.ModTime().UTC()
	}
	if local.LoadJSON(path, &w.journal) != nil {
		w.journal = journal{}
	}
	return w
}

// collect adds the outages that have ended to the journal.
func (w *outageWriter) collect() {
	if list := w.health.takeRecoveries(); len(list) > 0 {
		w.journal.Recoveries = local.Last(append(w.journal.Recoveries, list...), keptRecoveries)
		w.saveJournal()
	}
}

// saveJournal ignores errors: without the file only a restart of the daemon loses these events.
func (w *outageWriter) saveJournal() {
	if local.SaveJSON(w.path, w.journal) == nil {
		_ = os.Chtimes(w.path, w.read, w.read)
	}
}

// step is called with each log that was read from etcd. It calls save if the log has changed.
func (w *outageWriter) step(log registry.ComponentLog, now time.Time, save func(registry.ComponentLog) error) error {
	w.noteRead(now)
	w.collect()
	view, gap := w.health.View.Load(), w.journal.Gap
	if view == nil || view.Revision < log.Revision || now.Sub(gap.To) < judge.SettleTime {
		return nil
	}
	w.Update(&log, view, now)
	if !gap.To.IsZero() {
		w.CatchUp(&log, view, gap, w.journal.Recoveries)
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
	if !before.IsZero() && now.Sub(before) >= judge.ShortestGap {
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

// GuestIsUp reports whether a VM has booted far enough for others that depend on it.
func (hm *Monitor) GuestIsUp(vm string) bool {
	i, _ := hm.VM(vm)
	return i.GuestAnswers.Verdict == client.Yes || i.Agent != nil && !i.Spec.HasCheck()
}

// IsWhole reports whether all machines are up, and every VM that should be protected is.
func (hm *Monitor) IsWhole() bool {
	v := hm.View.Load()
	lacksBackup := func(i registry.VMInfo) bool {
		runs := i.Power && !i.Off()
		return runs && i.FT && !i.Paired
	}
	return v != nil && !slices.ContainsFunc(v.Components, client.Component.Failed) && !slices.ContainsFunc(v.VMs, lacksBackup)
}
