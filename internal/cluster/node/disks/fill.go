// SPDX-License-Identifier: Apache-2.0

package disks

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/bootfiles"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/node/processes"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/relay"
	"tandem/internal/cluster/node/snapshots"
	"tandem/internal/cluster/node/tasks"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
	"tandem/internal/core/history"
	"tandem/internal/host/snapshot"
	"tandem/internal/machine/event"
)

// To fill a VM's disks is to copy data into them from an image, another VM or a snapshot. The host that has the source does it,
// as a task (filltask.go). fillwriter.go argues why no replica can use the disks meanwhile.

// Filler writes whole disks. It fills the disks of new and restored VMs, and takes the snapshots of VMs that are off.
type Filler struct {
	local    *local.Host
	records  *records.Records
	peers    *peers.Peers
	finder   *bootfiles.Finder
	table    *processes.Table
	relay    *relay.Relay
	catalog  *snapshots.Catalog
	transfer *snapshots.Transfer
	storage  *Storage
	tasks    *tasks.Runner
}

// Parts are the parts of the daemon that a Filler uses.
type Parts struct {
	Local    *local.Host
	Records  *records.Records
	Peers    *peers.Peers
	Finder   *bootfiles.Finder
	Table    *processes.Table
	Relay    *relay.Relay
	Catalog  *snapshots.Catalog
	Transfer *snapshots.Transfer
	Storage  *Storage
	Tasks    *tasks.Runner
}

// NewFiller connects a Filler to the parts that it uses.
func NewFiller(p Parts) *Filler {
	fl := &Filler{local: p.Local, records: p.Records, peers: p.Peers, finder: p.Finder, table: p.Table, relay: p.Relay, catalog: p.Catalog, transfer: p.Transfer, storage: p.Storage, tasks: p.Tasks}
	for _, kind := range []client.TaskKind{client.TaskCreate, client.TaskClone, client.TaskRestore} {
		p.Tasks.Register(kind, tasks.Kind{Role: client.Admin, New: func() tasks.Work { return fl.NewFill() }})
	}
	p.Tasks.Register(client.TaskSnapshot, tasks.Kind{Role: client.Operate, Portable: true, New: func() tasks.Work { return &snapshotting{filler: fl} }})
	return fl
}

// Job is the request to a host to fill a VM's disks.
type Job struct {
	Slots    []int  `json:"slots"`              // the slots of the VM's disks that are filled
	Image    string `json:"image,omitempty"`    // the image whose disk is the source
	Of       string `json:"of,omitempty"`       // the VM whose disks in the same slots are the source, if there is no image
	Snapshot string `json:"snapshot,omitempty"` // the snapshot of that VM; empty for its present disks
	Empty    bool   `json:"empty,omitempty"`    // the target disks are new, so there is no old data to protect
	Start    bool   `json:"start,omitempty"`    // start the VM afterwards
	Drop     bool   `json:"drop,omitempty"`     // delete the snapshot afterwards
	Resume   bool   `json:"resume,omitempty"`   // the VM resumes from the snapshot's memory instead of booting

	Made       []string          `json:"made,omitempty"`        // all disks that were created for the VM, if Slots has only some
	OtherDisks client.OtherDisks `json:"other_disks,omitempty"` // what a restore does about a disk of the snapshot that is no longer attached

	Adopt map[int]string `json:"adopt,omitempty"` // by slot: the unused replicated disk that becomes the VM's

	pins  *client.Pins // the VM's pins, which identify the image and its disk
	from  map[int]int  // for a restore: the slot in the snapshot, by the VM's slot
	patch Patch        // for a restore: if set, the data comes from here instead of the snapshot

	partial *Partial // for a new VM: likewise
}

// New returns the disks that were created for a new VM. If they cannot be filled, they are deleted with the VM.
func (f Job) New(v registry.VM) (disks []string) {
	if !f.Empty || f.Made != nil {
		return f.Made
	}
	for _, slot := range f.Slots {
		disks = append(disks, v.Spec.Disks[slot].Address())
	}
	return disks
}

func (f Job) String() string {
	switch {
	case f.Image != "":
		return "the image " + f.Image
	case len(f.Adopt) > 0:
		return "the adopted disks"
	case f.Of == "":
		return "an empty disk"
	case f.Snapshot != "" && !f.Drop:
		return "the snapshot " + f.Snapshot + " of " + f.Of
	}
	return "the disks of " + f.Of
}

// Begin starts the task that has a host fill the disks of a VM. enter runs once the task is recorded, and may create that VM.
func (fl *Filler) Begin(ctx context.Context, v registry.VM, host string, f Job, enter func(context.Context) error) error {
	w := &Fill{filler: fl, VM: v, Job: f}
	return w.begin(ctx, enter, func(ctx context.Context, r *tasks.Run) error { return w.Prepare(ctx, r, host) })
}

// fillPlan is what the host that is to fill some disks has found out about their sources.
type fillPlan struct {
	Slots []int       `json:"slots"`
	From  map[int]int `json:"from,omitempty"` // see Job.from
	Size  uint64      `json:"size"`           // the total size of the sources, in bytes
	Need  uint64      `json:"need"`           // the space that the replicated disks take on that host, in bytes

	Stores map[string]uint64 `json:"stores,omitempty"` // see registry.Need
}

func (fl *Filler) planAt(ctx context.Context, s *registry.Snapshot, host, vm string, f Job) (p fillPlan, err error) {
	if host == fl.records.Self() {
		return fl.Plan(ctx, vm, f)
	}
	peer, _ := s.Node(host)
	err = fl.peers.AskPeer(ctx, peer, peers.OrderTime, "POST", "vms/"+url.PathEscape(vm)+"/fill-plan", f, &p)
	return p, err
}

// Plan checks that this host can do a job, and measures its sources. It changes nothing but a damaged snapshot.
func (fl *Filler) Plan(ctx context.Context, vm string, f Job) (fillPlan, error) {
	p, err := fl.plan(ctx, vm, f)
	if !errors.Is(err, snapshot.ErrDamaged) {
		return p, err
	}
	if err := fl.repairSource(ctx, f); err != nil {
		return p, err
	}
	return fl.plan(ctx, vm, f)
}

// repairSource makes sure that the snapshot of a job is sound, if it has one.
func (fl *Filler) repairSource(ctx context.Context, f Job) error {
	if f.Snapshot == "" || f.patch != nil {
		return nil
	}
	return fl.transfer.Repair(ctx, f.Of, f.Snapshot, f.Resume)
}

func (fl *Filler) plan(ctx context.Context, vm string, f Job) (p fillPlan, err error) {
	_, s, v, err := fl.records.LoadVM(ctx, vm)
	f.pins = v.Spec.Pins
	if err == nil && f.Of == vm && !f.Empty {
		err = fl.planRestore(v, &f)
	}
	if err == nil {
		_, err = fl.canFillHere(s, v, f)
	}
	if err != nil {
		return p, err
	}
	p.Slots, p.From, p.Stores = f.Slots, f.from, map[string]uint64{}
	for _, slot := range f.Slots {
		if _, err := specs.DiskIn(v, slot); err != nil {
			return p, err
		}
		from, err := fl.source(ctx, s, f, slot)
		if err != nil {
			return p, api.Refuse("disk %d: %w", slot, err)
		}
		p.Size += from.Size()
		if disk, data := v.Spec.Disks[slot], snapshot.SpaceFor(from); disk.IsReplicated() {
			p.Need += data
		} else if disk.InStore() {
			p.Stores[disk.Address()] = growth(ctx, disk.Address(), data)
		}
		from.Close()
	}
	if f.partial != nil {
		p.Need += f.partial.Rest
	}
	if f.Resume {
		err = resumable(filepath.Join(fl.local.SnapshotsOf(f.Of), f.Snapshot))
	}
	return p, err
}

// source opens what a disk is filled from.
func (fl *Filler) source(ctx context.Context, s *registry.Snapshot, f Job, slot int) (snapshot.Source, error) {
	if f.Image != "" {
		return fl.finder.ImageSource(ctx, s, f.Image, f.pins, slot)
	}
	if f.Snapshot != "" {
		if !etcd.ValidName(f.Of) || !snapshot.IsName(f.Snapshot) {
			return nil, api.NotFound("snapshot", f.Snapshot)
		}
		if from, known := f.from[slot]; known {
			slot = from
		}
		return fl.snapshotDisk(f, slot)
	}
	v, is := s.VM(f.Of)
	if !is {
		return nil, api.NotFound("VM", f.Of)
	}
	disk, err := specs.DiskIn(v, slot)
	if err != nil {
		return nil, err
	}
	if disk.IsReplicated() {
		if !fl.storage.diskFiles(v.Name).Current(s.Claims[v.Name], v.Spec.ReplicatedDisks()) {
			return nil, fmt.Errorf("the copy on %s is not current", fl.records.Self())
		}
		return fl.storage.openSource(v.Name, disk.Address())
	}
	return disk.Volume().Read(ctx)
}

func (fl *Filler) snapshotDisk(f Job, slot int) (snapshot.Source, error) {
	if f.partial != nil {
		return f.partial.open(slot)
	}
	if f.patch != nil {
		return snapshot.OpenFile(f.patch.File(slot))
	}
	return snapshot.OpenDisk(filepath.Join(fl.local.SnapshotsOf(f.Of), f.Snapshot), event.DeviceID(slot))
}

// dataOn estimates the space that a copy of a VM's disk takes. It is 0 if that is unknown.
func (fl *Filler) dataOn(ctx context.Context, s *registry.Snapshot, v registry.VM, slot int) (bytes uint64) {
	switch disk := v.Spec.Disks[slot]; {
	case disk.IsReplicated():
		return s.Storage[s.Claims[v.Name].Node].VMs[v.Name].Used([]string{disk.Address()})
	case !disk.InStore():
		return 0
	}
	from, err := fl.source(ctx, s, Job{Of: v.Name}, slot)
	if err != nil {
		return 0
	}
	defer from.Close()
	return snapshot.SpaceFor(from)
}

// growth returns the least number of bytes by which a disk in a store grows if its contents are replaced by data bytes. It is 0
// if that is unknown.
func growth(ctx context.Context, disk string, data uint64) uint64 {
	old, err := snapshot.Look(ctx, disk)
	if err != nil {
		return 0
	}
	defer old.Close()
	blocks, err := snapshot.BlocksOf(old, 0)
	if err != nil {
		return 0
	}
	return data - min(data, history.Count(blocks)*history.BlockSize)
}
