// SPDX-License-Identifier: Apache-2.0

// Package vms creates, changes and deletes VMs.
package vms

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/bootfiles"
	"tandem/internal/cluster/node/disks"
	"tandem/internal/cluster/node/hardware"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/relay"
	"tandem/internal/cluster/node/samples"
	"tandem/internal/cluster/node/snapshots"
	"tandem/internal/cluster/node/status"
	"tandem/internal/cluster/node/stores"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/volume"
)

// Creator makes VMs: new ones, clones, and those of an export or a backup.
type Creator struct {
	local     *local.Host
	records   *records.Records
	cache     *bootfiles.Cache
	finder    *bootfiles.Finder
	reporter  *status.Reporter
	relay     *relay.Relay
	catalog   *snapshots.Catalog
	transfer  *snapshots.Transfer
	scheduler *snapshots.Scheduler
	filler    *disks.Filler
	room      *tasks.Room
}

// Parts are the parts of the daemon that this package uses.
type Parts struct {
	Local     *local.Host
	Records   *records.Records
	Cache     *bootfiles.Cache
	Finder    *bootfiles.Finder
	Reporter  *status.Reporter
	Sampler   *samples.Sampler
	Relay     *relay.Relay
	Catalog   *snapshots.Catalog
	Transfer  *snapshots.Transfer
	Scheduler *snapshots.Scheduler
	Filler    *disks.Filler
	Changer   *hardware.Changer
	Room      *tasks.Room
}

// NewCreator connects a Creator to the parts that it uses.
func NewCreator(p Parts) *Creator {
	return &Creator{local: p.Local, records: p.Records, cache: p.Cache, finder: p.Finder, reporter: p.Reporter, relay: p.Relay, catalog: p.Catalog, transfer: p.Transfer, scheduler: p.Scheduler, filler: p.Filler, room: p.Room}
}

// creation is a client.CreateRequest whose settings are parsed.
type creation struct {
	Name              string
	FT, Start, DryRun bool
	Spec              vmspec.Spec
	FromImage         []string
}

// Create creates a VM. For a dry run it returns where the VM would start.
func (cr *Creator) Create(ctx context.Context, given client.CreateRequest) (any, error) {
	if err := vmspec.CheckSize(given.Spec, client.Spec{}); err != nil {
		return nil, api.Fail(http.StatusBadRequest, err)
	}
	q := creation{given.Name, given.FT, given.Start, given.DryRun, vmspec.Parse(given.Spec), given.FromImage}
	if err := specs.CheckNew(q.Name, q.Spec); err != nil {
		return nil, api.Fail(http.StatusBadRequest, err)
	}
	q.Spec.OnCrash = cmp.Or(q.Spec.OnCrash, vmspec.OnCrashReset)
	warnings, err := cr.prepareBoot(ctx, &q)
	if err != nil {
		return nil, err
	}
	if err := stores.Measure(ctx, &q.Spec); err != nil {
		return nil, api.Fail(http.StatusBadRequest, err)
	}
	adopted, err := cr.planAdoption(ctx, &q.Spec)
	if err != nil {
		return nil, err
	}
	replicated, err := cr.nameReplicated(&q.Spec)
	if err != nil {
		return nil, err
	}
	c, s, err := cr.loadOnceUnused(ctx, q)
	if err != nil {
		return nil, err
	}
	v := registry.VM{Name: q.Name, Revision: 1, Asked: 1, Power: q.Start, FT: q.FT, Made: time.Now().UTC(), Spec: q.Spec}
	if err := cmp.Or(specs.SettleCards(s, &v), specs.CheckRules(s, v)); err != nil {
		return nil, err
	}
	if err := cmp.Or(checkChangedArchive(ctx, s, v.Spec, vmspec.Parse(client.Spec{})), checkChangedProtection(ctx, v.Spec, vmspec.Parse(client.Spec{}))); err != nil {
		return nil, err
	}
	if warnings, err = warnIfStartsLater(q, warnings, cr.checkNewSize(s, v)); err != nil {
		return nil, err
	}
	if _, err := cr.finder.ImageSlots(v.Spec, adopted.without(replicated)); err != nil {
		return nil, api.Fail(http.StatusBadRequest, err)
	}
	if q.DryRun {
		return cr.reporter.TryVM(s, v)
	}
	if err := observe.CheckFree(s, v.Name); err != nil {
		return nil, err
	}
	if v.FormerSnapshots, err = cr.catalog.Former(ctx, v.Name, ""); err != nil {
		return nil, err
	}
	if err := checkRoom(s, v); err != nil && q.Start && len(replicated) > 0 { // A VM without replicated disks can wait for room.
		return nil, err
	}
	host := cmp.Or(adopted.host, cr.records.Self())
	if len(replicated) > 0 && adopted.host == "" {
		if host, err = cr.reporter.PlaceDisks(s, v, startsLater(q)); err != nil {
			return nil, err
		}
	}
	made, err := stores.MakeDisks(ctx, &v.Spec)
	if err != nil {
		return nil, err
	}
	fill, err := cr.firstJob(v, slices.Concat(made.Slots, adopted.without(replicated)))
	adopted.addTo(&fill, v)
	fills := len(fill.Slots) > 0 || len(replicated) > 0
	v.Power = v.Power && !fills
	enter := func(ctx context.Context) error {
		return cr.enter(ctx, c, s, v, fmt.Sprintf("created; FT %v, started %v", q.FT, q.Start), append(warnings, adopted.warnings()...))
	}
	if err == nil && fills {
		err = cr.filler.Begin(ctx, v, host, fill, enter)
	} else if err == nil {
		err = enter(ctx)
	}
	if err != nil {
		made.DropUnused(ctx, cr.records.Newest(), v)
	}
	return v, err
}

// enter registers a new VM, and records its first events.
func (cr *Creator) enter(ctx context.Context, c *etcd.Client, s *registry.Snapshot, v registry.VM, how string, warnings []string) error {
	if err := cr.register(ctx, c, s, v); err != nil {
		return err
	}
	cr.records.RecordRequest(ctx, c, v.Name, 0, "%s", how)
	cr.records.Warn(ctx, c, v.Name, warnings)
	return nil
}

// firstJob describes how a new VM's disks are filled. Each new disk for which the image has a disk gets that disk's data.
func (cr *Creator) firstJob(v registry.VM, made []int) (disks.Job, error) {
	f := disks.Job{Empty: true, Start: v.Power}
	for _, slot := range made {
		f.Made = append(f.Made, v.Spec.Disks[slot].Address())
	}
	slots, err := cr.finder.ImageSlots(v.Spec, made)
	if err != nil {
		return f, api.Fail(http.StatusBadRequest, err)
	}
	if len(slots) > 0 {
		f.Image, f.Slots = v.Spec.Image, slots
	}
	return f, nil
}

// register enters a new VM in the records, with its disks and certificates.
func (cr *Creator) register(ctx context.Context, c *etcd.Client, s *registry.Snapshot, v registry.VM) error {
	if err := stores.Acquire(ctx, s, v.Name, v.Spec.Disks...); err != nil {
		return err
	}
	round := 0 // Certificates of round 0 are replaced when the VM starts.
	if cr.records.Settled(s) {
		round = s.Trust.Round
	}
	secrets, err := records.NewSecrets(v.Name, round)
	if err != nil {
		return err
	}
	v.NoteRequest(records.RequestOf(ctx))
	return c.CreateVM(ctx, s, v, secrets)
}

// leaveTime is how long a new VM waits for the deletion of the VM that had its disk.
const leaveTime = 10 * time.Second

// loadOnceUnused loads the records once no other VM has the new one's disks.
func (cr *Creator) loadOnceUnused(ctx context.Context, q creation) (*etcd.Client, *registry.Snapshot, error) {
	for end := time.Now().Add(leaveTime); ; {
		c, s, err := cr.records.Load(ctx)
		if err == nil {
			err = stores.CheckUnused(ctx, s, q.Name, q.Spec.Disks...)
		}
		if !errors.Is(err, stores.ErrLeaving) || time.Now().After(end) {
			return c, s, err
		}
		cr.records.AwaitChange(ctx, s)
	}
}

// nameReplicated gives each replicated disk that a new VM asks for its address and its size, and
// returns their slots. A disk is as large as the image's in that slot unless a size is given.
func (cr *Creator) nameReplicated(s *vmspec.Spec) (slots []int, err error) {
	s.Disks = slices.Clone(s.Disks)
	for i, disk := range s.Disks {
		if disk.IsReplicated() && !disk.IsNew() {
			return nil, api.Refuse("disk %s exists already, and can't be given to a new VM: write --disk replicated for a new one, or clone the VM that has it", disk.Address())
		}
		if !disk.IsNew() {
			continue
		}
		if s.Disks[i].Size == 0 {
			if s.Disks[i].Size, err = cr.finder.ImageDisk(*s, i); err != nil {
				return nil, api.Refuse("%w", err)
			}
		}
		if err := specs.CheckReplicatedSize(s.Disks[i].Size); err != nil {
			return nil, err
		}
		s.Disks[i], slots = s.Disks[i].At(volume.NewReplicated()), append(slots, i)
	}
	return slots, nil
}
