// SPDX-License-Identifier: Apache-2.0

package vms

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/bootfiles"
	"tandem/internal/cluster/node/disks"
	"tandem/internal/cluster/node/snapshots"
	"tandem/internal/cluster/node/stores"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/snapshot"
	"tandem/internal/host/volume"
	"tandem/internal/image"
	"tandem/internal/machine/event"
)

// The definition in a stream is not trusted. The VM boots only files that came with the stream,
// and gets only new disks: no path and no address of a disk is taken from the definition.

// importedDefinition returns the definition in a stream, without its paths, for a VM called vm. It returns nil if the stream has none.
func (cr *Creator) importedDefinition(h snapshot.Header, vm string) (*snapshots.Definition, error) {
	if len(h.Definition) == 0 {
		return nil, nil
	}
	invalid := func(why any) error {
		return fmt.Errorf("%w has an invalid definition of its VM: %v; export it again", snapshot.ErrStream, why)
	}
	var d snapshots.Definition
	if err := json.Unmarshal(h.Definition, &d); err != nil {
		return nil, invalid(err)
	}
	pins := d.Spec.Pins
	if err := bootfiles.CheckPins(pins); err != nil {
		return nil, invalid(err)
	}
	if pins == nil || slices.ContainsFunc(bootfiles.BootItems(d.Spec, pins), func(b bootfiles.BootItem) bool { return *b.Pin == "" }) {
		return nil, invalid("it names a boot file without its hash")
	}
	if len(d.Spec.Disks) > event.MaxSlots {
		return nil, invalid(fmt.Sprintf("it has %d disks", len(d.Spec.Disks)))
	}
	if vm != h.VM { // Under another name it is another machine.
		d.Spec.UUID, d.Spec.SerialNumber = "", ""
	}
	pins.DiskHost, pins.DiskSize = "", 0
	name, firmware := d.Spec.Image, d.Spec.Firmware
	d.Spec = cr.cache.PinnedSpec(d.Spec)
	if etcd.ValidName(name) { // The pin identifies the image, so its name is only a label.
		d.Spec.Image = name
	}
	if image.IsFirmwareKind(firmware) {
		d.Spec.Firmware = firmware
	}
	return &d, nil
}

// importPlan is a VM that an import will create.
type importPlan struct {
	vm    registry.VM
	slots []int // of the disks that are filled from the snapshot
	start bool
}

// planImport decides which VM an import creates, or returns nil if it only stores the snapshot.
func (cr *Creator) planImport(ctx context.Context, s *registry.Snapshot, q client.ImportRequest, done *client.Imported, d *snapshots.Definition, h snapshot.Header) (*importPlan, error) {
	switch v, exists := s.VM(done.VM); {
	case v.Deleted: // The user wants the VM back, and not a snapshot for one that is about to go.
		return nil, observe.CheckFree(s, done.VM)
	case exists && forNewVM(q):
		return nil, api.Failf(http.StatusConflict, "there is a VM %s already: give --name for a new VM, or leave out --disk, --network, --ft and --start to add the snapshot to this one", done.VM)
	case exists:
		return nil, nil
	case d == nil && forNewVM(q):
		return nil, api.Refuse("the stream has no definition of its VM: create %s with disks of the same sizes, import without --disk, --network, --ft and --start, and restore the snapshot", done.VM)
	case d == nil:
		done.Warnings = append(done.Warnings, "the stream has no definition of its VM: create "+done.VM+" with disks of the same sizes before you restore the snapshot")
		return nil, nil
	}
	if err := checkGiven(q.Disks, q.Networks, "", d.Spec); err != nil {
		return nil, err
	}
	p := &importPlan{start: q.Start, vm: registry.VM{Name: done.VM, Revision: 1, Asked: 1, FT: *cmp.Or(q.FT, &d.FT), Made: time.Now().UTC(), Spec: d.Spec}}
	spec := &p.vm.Spec
	var dropped []string
	if done.VM != h.VM {
		dropped = specs.MakeSecond(&p.vm, h.VM, q.Networks)
	} else if len(q.Networks) > 0 {
		*spec = spec.Edit(func(s *client.Spec) { s.SetNetworks(q.Networks) })
	}
	dropped = append(dropped, specs.LostRoute(p.vm, d.Spec)...)
	if done.VM != h.VM && len(q.Networks) == 0 {
		dropped = append(dropped, specs.Unplug(&p.vm, h.VM)...)
	}
	warnings, err := p.chooseDisks(volume.ParseAll(q.Disks), h.Disks())
	if err == nil {
		err = specs.CheckStored(done.VM, *spec)
	}
	for _, disk := range volume.ParseAll(q.Disks) {
		err = cmp.Or(err, stores.CheckNewDisk(ctx, disk))
	}
	if err != nil {
		return nil, api.Fail(http.StatusBadRequest, err)
	}
	if err := specs.SettleCards(s, &p.vm); err != nil {
		return nil, err
	}
	if p.vm.FormerSnapshots, err = cr.catalog.Former(ctx, done.VM, h.Snapshot); err != nil {
		return nil, err
	}
	bridges, err := cr.finder.SurveyCards(ctx, s, *spec)
	if err != nil {
		return nil, fmt.Errorf("%w; or choose another network with --network", err)
	}
	done.Warnings = slices.Concat(dropped, warnings, bridges, fitPlacement(s, spec))
	if _, err := cr.nameReplicated(spec); err != nil {
		return nil, err
	}
	if err := cr.checkNewSize(s, p.vm); err != nil { // The data matters most, and tandem set can change the size.
		done.Warnings = append(done.Warnings, err.Error())
	}
	return p, nil
}

// chooseDisks gives the VM a new disk for each disk of the snapshot, and empty drives for its others.
func (p *importPlan) chooseDisks(given []volume.Disk, sizes map[int]uint64) (warnings []string, err error) {
	for i, had := range p.vm.Spec.Disks {
		var disk volume.Disk
		switch {
		case sizes[i] == 0 && !had.IsEmpty():
			warnings = append(warnings, fmt.Sprintf("disk %d is not in the snapshot, so its drive is empty", i))
		case sizes[i] == 0:
		case len(p.slots) < len(given):
			disk, p.slots = given[len(p.slots)], append(p.slots, i)
		default:
			disk, p.slots = disk.At(volume.Replicated{}), append(p.slots, i)
		}
		p.vm.Spec.PutDisk(i, disk, sizes[i])
	}
	if len(given) > len(p.slots) {
		return nil, fmt.Errorf("--disk %s is one too many: the snapshot has %d", given[len(p.slots)], len(p.slots))
	}
	return warnings, nil
}

// fitPlacement drops the preferred host and the required labels that this cluster does not have.
func fitPlacement(s *registry.Snapshot, spec *vmspec.Spec) (warnings []string) {
	if _, known := s.Node(spec.Host); !known {
		spec.Host = ""
	}
	spec.Labels = slices.DeleteFunc(slices.Clone(spec.Labels), func(label string) bool {
		unknown := !slices.ContainsFunc(s.Nodes, func(h client.Node) bool { return slices.Contains(h.Labels, label) })
		if unknown {
			warnings = append(warnings, fmt.Sprintf("no host has the label %.80q, so the VM does not require it", label))
		}
		return unknown
	})
	return warnings
}

// createImported creates the VM of a plan, and begins to fill its disks from the stored snapshot.
func (cr *Creator) createImported(ctx context.Context, p importPlan, from client.Imported) error {
	f := p.job(from.Snapshot)
	if len(p.slots) == 0 {
		p.vm.Power = p.start
		return cr.EnterImported(ctx, p.vm, f)
	}
	return cr.filler.Begin(ctx, p.vm, from.Host, f, func(ctx context.Context) error { return cr.EnterImported(ctx, p.vm, f) })
}

func (p importPlan) job(snapshot string) disks.Job {
	return disks.Job{Slots: p.slots, Of: p.vm.Name, Snapshot: snapshot, Empty: true, Start: p.start}
}

// EnterImported creates a VM with the empty disks that a job needs, unless that has been done.
func (cr *Creator) EnterImported(ctx context.Context, v registry.VM, f disks.Job) error {
	c, s, now, err := cr.records.LoadVM(ctx, v.Name)
	if err == nil && !now.Is(v) {
		return api.Fail(http.StatusConflict, s.Free(v.Name))
	}
	replaces := err == nil && observe.HasOnlyDefinition(s, now) && now.Revision < v.Revision
	if !replaces && !client.Missing(err) {
		return err
	}
	made, err := stores.MakeAll(ctx, v.Spec, f.Slots)
	if err != nil {
		return err
	}
	if !replaces {
		err = cr.enter(ctx, c, s, v, "created from the imported snapshot "+f.Snapshot, nil)
	} else if err = stores.Acquire(ctx, s, v.Name, v.Spec.Disks...); err == nil {
		err = c.SaveVM(ctx, s, v)
	}
	if err != nil {
		made.DropUnused(ctx, cr.records.Newest(), v)
		return err
	}
	cr.cache.Spread(ctx, s, v.Spec)
	return nil
}
