// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/disks"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/node/vms"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/core/history"
	"tandem/internal/host/nic"
	"tandem/internal/host/rewind"
	"tandem/internal/host/snapshot"
	"tandem/internal/host/volume"
	"tandem/internal/machine/event"
	"tandem/internal/services/archive"
)

// rewinding is the work of a rewind. It makes a snapshot of the moment, which is then restored or imported like any other, and deleted.
type rewinding struct {
	reading

	Request    client.RewindRequest `json:"request"`
	Definition definition           `json:"definition"`
	Header     snapshot.Header      `json:"header"`
	Result     client.ArchiveJob    `json:"result"`
	Fill       *disks.Fill          `json:"fill"`
	Patch      *patching            `json:"patch,omitempty"`   // if it is set, the snapshot has no disks
	Partial    *partialDisks        `json:"partial,omitempty"` // likewise

	TakesBack bool `json:"takes_back,omitempty"` // the moment is another site's, which has its own addresses for the VM's disks
	InGroup   bool `json:"in_group,omitempty"`   // its parent task decides when the VM is stopped and started (group.go)
	Trial     bool `json:"trial,omitempty"`      // as in client.VMRecord

	End history.Millis `json:"end,omitempty"` // as in client.Staging

	host    string   // the host that is to do the work; empty for this host
	leftOut []string // the warning about its partners
}

// Rewind begins to make a VM as it was at a moment.
func (rw *Rewinder) Rewind(ctx context.Context, vm string, q client.RewindRequest) (client.ArchiveJob, error) {
	_, s, err := rw.Records.Load(ctx)
	w := rw.newRewinding(vm, q)
	if err == nil {
		err = checkRewind(s, vm, q)
	}
	if err == nil {
		err = w.checkAlone(ctx, s)
	}
	if err == nil {
		err = w.noteEnd(ctx)
	}
	if err == nil {
		err = w.plan(ctx, s)
	}
	if err != nil {
		return client.ArchiveJob{}, err
	}
	t, err := w.begin(ctx, s, "")
	return jobOf(t), err
}

func (rw *Rewinder) newRewinding(vm string, q client.RewindRequest) *rewinding {
	return &rewinding{reading: reading{rw: rw, Of: vm, At: q.Moment}, Request: q, Fill: rw.Filler.NewFill()}
}

// begin starts the task of a rewind that has been planned.
func (w *rewinding) begin(ctx context.Context, s *registry.Snapshot, parent string) (client.Task, error) {
	made, when := w.Result.VM, text(w.moment.Time)
	v, _ := s.VM(made)
	what := fmt.Sprintf("rewind %s to %s", w.Of, when)
	if w.Request.As == w.Of {
		what = fmt.Sprintf("restore %s as of %s", w.Of, when)
	} else if w.Request.As != "" {
		what += " as " + made
	}
	t, err := w.rw.Tasks.Begin(ctx, tasks.Request{Kind: client.TaskRewind, VM: made, Of: w.Of, Made: v.Made, Text: what, Locks: registry.Locks{Changes: made},
		Parent: parent, Work: w, Accept: w.accept})
	if c, lost := w.rw.Records.Connected(); err == nil && lost == nil {
		w.rw.Records.RecordRequest(ctx, c, w.Of, 0, "rewind to %s as %s", when, made)
	}
	return t, err
}

func checkRewind(s *registry.Snapshot, vm string, q client.RewindRequest) error {
	v, exists := s.VM(vm)
	switch {
	case q.As != "" && q.OtherDisks != "":
		return api.Refuse("--other-disks is only for rewinding the VM itself: leave it out, or --as")
	case q.As == vm && observe.HasOnlyDefinition(s, v):
		return nil
	case q.As != "":
		return observe.CheckFree(s, q.As)
	case !exists:
		return api.Failf(http.StatusNotFound, "there is no VM %.80s: to bring back one that was deleted, add --as %.80s", vm, vm)
	case len(q.Disks) > 0 || len(q.Networks) > 0 || q.FT != nil:
		return api.Refuse("--disk, --network and --ft are for a new VM: add --as NAME, or leave them out")
	}
	return cmp.Or(disks.CheckOtherDisks(q.OtherDisks), disks.CheckRestorable(s, v))
}

// plan describes the snapshot and the new VM, and refuses early what can't be done.
func (w *rewinding) plan(ctx context.Context, s *registry.Snapshot) error {
	if err := w.find(ctx); err != nil {
		return err
	}
	w.At = w.source.exactly(*w.moment, w.At.AsOf)
	q, vm, d := &w.Request, w.Of, &w.Definition
	if err := json.Unmarshal(w.moment.Base.Definition, d); err != nil {
		return api.Failf(http.StatusBadGateway, "the archive has an invalid definition of %s: choose another moment", vm)
	}
	archiveName := w.source.archive
	if q.As != "" && q.As != vm {
		if cards := len(d.Spec.Cards); !q.Boot && len(q.Networks) > cards {
			return api.Refuse("%s had %d network cards, and its memory knows no others: give fewer --network, or add --boot", vm, cards)
		}
		q.Networks = specs.SecondCards(registry.VM{Name: vm, Spec: d.Spec}, q.Networks, !q.Boot)
		if err := checkOwnNetwork(s, vm, *q); err != nil {
			return err
		}
		if why := specs.Exposure(s, q.As, nic.Cards(q.Networks), d.Spec.Cards); why != "" && !q.Yes {
			return api.Failf(http.StatusConflict, "%s: choose a bridge or VLAN that no other VM uses, or add --yes", why)
		} else if w.Trial = why == ""; w.Trial {
			d.Spec = specs.ForTrial(d.Spec, q.Networks)
		}
		d.FT, d.Snapshots, d.Verifying, archiveName = false, nil, nil, ""
	}
	d.Spec = d.Spec.Edit(func(s *client.Spec) { s.Archive = archiveName })
	if v, _ := s.VM(vm); w.TakesBack {
		useOwnDisks(&d.Spec, v)
	}
	sizes := map[int]uint64{}
	for slot := range d.Spec.Disks {
		if size := w.moment.Base.DiskSize(slot); size > 0 {
			sizes[slot] = size
		}
	}
	w.Header, w.Result = snapshot.HeaderOf(sizes), client.ArchiveJob{VM: cmp.Or(q.As, vm), Time: archive.TimeOf(w.moment.Time)}
	w.Fill.Job.Empty = q.As != ""
	if host := w.patchHost(s); host != "" {
		w.host, w.Patch = host, &patching{}
	}
	return w.rw.Creator.CheckRebuild(ctx, s, w.rebuild())
}

// checkOwnNetwork refuses a second VM that would resume with MAC addresses that are already in use on its network.
func checkOwnNetwork(s *registry.Snapshot, vm string, q client.RewindRequest) error {
	second := registry.VM{Name: q.As, Spec: vmspec.Spec{Cards: nic.Cards(q.Networks)}}
	if q.Boot || specs.CheckMACs(s, second) == nil {
		return nil
	}
	return api.Failf(http.StatusConflict, "with its memory, %s would have the MAC address of %s, which is in use on that network: "+
		"choose another bridge or VLAN, add --boot, or reach its ports with tandem archive open", q.As, vm)
}

func (w *rewinding) rebuild() vms.Rebuild {
	q, h := w.Request, w.Header
	h.VM = w.Of
	h.Definition, _ = json.Marshal(w.Definition.Definition) // it was decoded from JSON
	return vms.Rebuild{Header: h, Create: q.As != "", Host: w.host, Request: client.ImportRequest{Name: w.Result.VM, Disks: q.Disks, Networks: q.Networks, FT: q.FT, Start: q.Start}}
}

func (w *rewinding) accept(ctx context.Context, r *tasks.Run) error {
	r.SetResult(w.Result)
	if !w.InGroup { // its plan has the warnings
		r.Warnings(append(w.source.warnings(*w.moment), w.leftOut...))
	}
	need, err := w.space(ctx)
	if err != nil {
		return explain(err)
	}
	need.Host = w.host
	return w.claim(ctx, r, need)
}

// space returns the space for the snapshot, and for the new disks that are filled from it. A patch reserves its own space later.
func (w *rewinding) space(ctx context.Context) (n registry.Need, err error) {
	_, s, err := w.rw.Records.Load(ctx)
	if err != nil {
		return n, err
	}
	data, reader, early := map[string]uint64{}, w.source.NewReader(), w.mayStartEarly(ctx, s)
	for name, img := range w.moment.Base.Images {
		if w.Patch != nil && archive.IsDiskImage(name) {
			continue
		}
		measure, arrives := reader.Data, early && archive.IsDiskImage(name)
		if arrives {
			measure = reader.Estimate
		}
		data[name], err = measure(ctx, img)
		if errors.As(err, new(*archive.PackError)) {
			return n, nil // the replay fails on that too, and names the latest good moment
		}
		if err != nil {
			return n, err
		}
		if !arrives {
			n.Snapshots += data[name]
		}
	}
	n.Stores = map[string]uint64{}
	for i, slot := range slices.Sorted(maps.Keys(w.Header.Disks())) {
		size := data[archive.DiskImage(event.DeviceID(slot))]
		switch q := w.Request; {
		case q.As == "":
			if w.Definition.Spec.Disks[slot].IsReplicated() {
				n.Disks += size
			}
		case i >= len(q.Disks) || volume.Parse(q.Disks[i]).IsReplicated():
			n.Disks += size
		default:
			n.Stores[volume.Parse(q.Disks[i]).Address()] = size
		}
	}
	return n, nil
}

func (w *rewinding) Phases() []tasks.Phase {
	list := slices.Concat([]tasks.Phase{readPhase(w.makeSnapshot), {Name: "prepare", Doing: "preparing the disks", Do: w.prepare}},
		w.fillPhases(), []tasks.Phase{{Name: phaseStart, Doing: "starting the VM", Do: w.start}})
	for i, phase := range list {
		list[i].Do = func(ctx context.Context, r *tasks.Run) error {
			if w.Patch != nil { // After a restart, the patch was decoded from the task's record and lacks these fields.
				w.Patch.w, w.Patch.dir = w, r.Dir(local.SnapshotsDir)
				w.Fill.UsePatch(w.Patch)
			}
			if w.Partial != nil {
				w.Fill.UsePartial(w.partialSource(r))
			}
			return phase.Do(ctx, r)
		}
	}
	return list
}

// fillPhases adds to those of the Fill. A VM of a group is stopped only when all are ready, and a takeover is noted before the VM can start.
func (w *rewinding) fillPhases() []tasks.Phase {
	phases := w.Fill.Phases()
	last := phases[len(phases)-1].Do
	phases[len(phases)-1].Do = func(ctx context.Context, r *tasks.Run) error {
		if err := w.noteTakeover(ctx, r); err != nil {
			return err
		}
		return last(ctx, r)
	}
	if w.InGroup && w.Request.As == "" {
		first := slices.IndexFunc(phases, func(p tasks.Phase) bool { return p.Commits })
		return slices.Insert(phases, first, tasks.Phase{Name: phaseAgree, Doing: "waiting until all VMs are ready", Do: awaitCommit})
	}
	return phases
}

// makeSnapshot records the snapshot's name before it stores it, so that a later daemon finds it.
func (w *rewinding) makeSnapshot(ctx context.Context, r *tasks.Run) error {
	vm := w.Result.VM
	if slices.Contains(snapshot.Names(w.rw.Local.SnapshotsOf(vm)), w.Header.Snapshot) {
		return nil
	}
	if err := w.find(ctx); err != nil {
		return err
	}
	return w.replay(ctx, r, *w.moment, func(j *rewind.Job) error {
		h, result, err := w.read(ctx, r, j)
		if err != nil {
			return explain(err)
		}
		if w.Request.As == w.Of || w.TakesBack {
			w.checkOriginal(ctx, r, result.Off)
		}
		w.Result.Checks, w.Result.Resumes, w.Result.Started = result.Checks, !w.Request.Boot && !result.Off, w.Request.Start
		r.SetResult(w.Result)
		err = local.RetryWhile(ctx, records.Silent, func() (err error) {
			h.Snapshot, err = w.rw.Creator.FreeSnapshotName(ctx, vm, snapshot.Name(uint64(w.moment.Time)))
			return err
		})
		w.Header = h
		if err = cmp.Or(err, r.Save(ctx)); err != nil {
			return err
		}
		return w.rw.Creator.KeepRebuilt(ctx, w.rebuild(), j.Dir)
	})
}

func (w *rewinding) read(ctx context.Context, r *tasks.Run, j *rewind.Job) (h snapshot.Header, result rewind.Result, err error) {
	if err := w.awaitPresent(ctx); err != nil {
		return h, result, err
	}
	_, s, err := w.rw.Records.Load(ctx)
	if err != nil {
		return h, result, err
	}
	j.Similar = w.rw.liveDisks(ctx, s, w.Of)
	if w.Patch != nil {
		return w.Patch.begin(ctx, r, s, j)
	}
	if !w.mayStartEarly(ctx, s) {
		w.Partial = nil
	} else if err := w.holdBase(ctx, r); err != nil {
		return h, result, err
	}
	if w.Partial != nil {
		return w.readPartial(ctx, r, j)
	}
	return j.Snapshot(ctx)
}

func (w *rewinding) awaitPresent(ctx context.Context) error {
	if w.Request.As != "" || w.Request.DiscardPresent {
		return nil
	}
	return awaitPresent(ctx, w.rw.Records, w.Of)
}

// aliveTime is how old the end of a history must be for its VM to count as gone. Even an idle VM writes every 10 s.
const aliveTime = 2 * time.Minute

// checkOriginal warns if the VM that wrote the history may still run. If that VM certainly runs, the new VM is started only with --yes.
func (w *rewinding) checkOriginal(ctx context.Context, r *tasks.Run, wasOff bool) {
	vm := w.source.vm
	latest, err := w.source.LastWritten(ctx, archive.MillisOf(time.Now().Add(-2*aliveTime)))
	switch age := time.Since(archive.TimeOf(latest)); {
	case err != nil || age > aliveTime || wasOff && latest <= w.moment.Time:
	case latest > archive.MillisOf(r.Task().Began) && !w.Request.Yes:
		w.Request.Start = false
		r.Warn("the original %s is still running, because it has written to the archive during this restore, so the new one is not started: "+
			"run tandem archive leave %s there, and repeat this command", vm, vm)
	default:
		r.Warn("the original %s may still be running, because it wrote to the archive %v ago: make sure that it is off, or clients will reach two VMs",
			vm, max(age, 0).Round(time.Second))
	}
}

// prepare plans the filling from the snapshot, and creates the VM if it is a new one.
func (w *rewinding) prepare(ctx context.Context, r *tasks.Run) (err error) {
	if err := w.awaitPresent(ctx); err != nil {
		return err
	}
	host := w.rw.Records.Self()
	if w.Request.As == "" {
		q := client.RestoreSnapshotRequest{Stop: true, Start: w.Request.Start, Resume: w.Result.Resumes, OtherDisks: w.Request.OtherDisks}
		host, err = w.Fill.PlanRestore(ctx, w.Of, w.Header.Snapshot, q)
	} else {
		err = w.create(ctx, r)
	}
	if err != nil {
		return err
	}
	w.Fill.Job.Start = w.Fill.Job.Start && !w.InGroup
	return w.Fill.Prepare(ctx, r, host)
}

func (w *rewinding) create(ctx context.Context, r *tasks.Run) error {
	if w.Fill.VM.Name == "" {
		rebuild := w.rebuild()
		if w.Partial != nil {
			rebuild.Header.Files = snapshot.HeaderOf(w.Partial.Sizes).Files
		}
		v, f, warnings, err := w.rw.Creator.PlanRebuilt(ctx, rebuild)
		if err != nil {
			return err
		}
		r.Warnings(warnings)
		f.Resume, v.Trial = w.Result.Resumes, w.Trial
		w.Fill.VM, w.Fill.Job = v, f
	}
	if err := r.Save(ctx); err != nil {
		return err
	}
	if w.Partial != nil {
		if err := w.expectDisks(ctx, r); err != nil {
			return err
		}
	}
	return w.rw.Creator.EnterImported(ctx, w.Fill.VM, w.Fill.Job)
}

// startTime is how long a rewound VM may take to start.
const startTime = 2 * time.Minute

// groupStartTime replaces it in a group, whose VMs wait for their start order.
const groupStartTime = 15 * time.Minute

// start waits until the VM runs, if it was to be started, and then deletes the snapshot.
func (w *rewinding) start(ctx context.Context, r *tasks.Run) error {
	vm := w.Result.VM
	w.Result.Progress = client.Progress{Done: w.Fill.View.Size, Total: w.Fill.View.Size}
	r.SetResult(w.Result)
	if w.Request.As != "" {
		if err := w.rw.restoreSchedules(ctx, vm, w.Definition); err != nil {
			r.Warn("the VM's schedules were not restored: %v", err)
		}
	}
	deadline := time.Now().Add(startTime)
	err := r.Follow(ctx, func(s *registry.Snapshot) (bool, error) {
		if group, runs := s.Task(r.Task().Parent); runs && group.State == client.TaskRunning && group.Step != phaseFinish {
			deadline = time.Now().Add(groupStartTime)
			return false, nil
		}
		if time.Now().After(deadline) {
			return false, api.Refuse("%s is rewound, but has not started yet: see tandem info %s", vm, vm)
		}
		v, _ := s.VM(vm)
		resumes, _ := s.Resume(v)
		primary := observe.InstanceOf(s, v).Primary.State
		shutDownAgain := primary == cluster.PoweredOff && s.Claims[vm].Epoch > w.Fill.View.Epoch
		stopped := !v.Power || shutDownAgain
		running := primary == cluster.Running && resumes == ""
		return !w.Fill.Job.Start && !w.InGroup || stopped || running, nil
	})
	if err != nil {
		return err
	}
	if err := w.noteRewind(ctx, r); err != nil {
		r.Warn("the archive's listing will not say which moment the VM continues: %v", err)
	}
	return w.dropSnapshot(ctx, r)
}

func (w *rewinding) noteRewind(ctx context.Context, r *tasks.Run) error {
	if w.Result.VM != w.Of {
		return nil
	}
	_, s, err := w.rw.Records.Load(ctx)
	if err = cmp.Or(err, w.find(ctx)); err != nil {
		return err
	}
	return w.source.noteRewind(ctx, s, *w.moment, r.Task().Began)
}

func (w *rewinding) Undo(ctx context.Context, r *tasks.Run) error {
	if err := w.Fill.Undo(ctx, r); err != nil || w.Header.Snapshot == "" {
		return err
	}
	return w.dropSnapshot(ctx, r)
}

// dropSnapshot deletes the snapshot of the moment, unless the VM is yet to resume from it, or has incomplete disks.
func (w *rewinding) dropSnapshot(ctx context.Context, r *tasks.Run) error {
	vm, name := w.Result.VM, w.Header.Snapshot
	switch _, s, err := w.rw.Records.Load(ctx); {
	case err != nil:
		return err
	case !s.ReadsSnapshot(vm, name):
		return w.rw.Snapshots.DropByName(ctx, vm, name)
	case s.Provisionings[vm].Whole:
		r.Warn("the snapshot %s has the VM's memory until its first start: you can delete it afterwards", name)
	case w.Patch != nil:
		r.Warn("to complete the disks, repeat the rewind")
		return w.rw.Snapshots.DropByName(ctx, vm, name)
	default:
		r.Warn("the moment is kept as a snapshot: 'tandem snapshot restore %s %s' tries again", vm, name)
	}
	return nil
}
