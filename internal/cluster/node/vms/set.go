// SPDX-License-Identifier: Apache-2.0

package vms

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/bootfiles"
	"tandem/internal/cluster/node/disks"
	"tandem/internal/cluster/node/hardware"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/relay"
	"tandem/internal/cluster/node/samples"
	"tandem/internal/cluster/node/stores"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/control"
)

// A VM keeps the size with which it was started until it stops, because a machine's board cannot change.

// Editor changes and deletes VMs.
type Editor struct {
	local   *local.Host
	records *records.Records
	cache   *bootfiles.Cache
	finder  *bootfiles.Finder
	sampler *samples.Sampler
	relay   *relay.Relay
	filler  *disks.Filler
	changer *hardware.Changer
}

// NewEditor connects an Editor to the parts that it uses.
func NewEditor(p Parts) *Editor {
	return &Editor{local: p.Local, records: p.Records, cache: p.Cache, finder: p.Finder, sampler: p.Sampler, relay: p.Relay, filler: p.Filler, changer: p.Changer}
}

// changeSpec applies a change to a VM's Spec, unless a setting or the new size (memory.go) is refused.
func (ed *Editor) changeSpec(ctx context.Context, s *registry.Snapshot, v *registry.VM, q client.VMChange) error {
	was := v.Spec
	if q.CPUs != nil {
		v.Spec.CPUs = *q.CPUs
	}
	if q.Memory != nil {
		v.Spec.Memory, v.Spec.Target = *q.Memory, 0
	}
	stored, _ := s.VM(v.Name)
	primary := observe.InstanceOf(s, stored).Primary
	off := !observe.IsThere(primary) && (!stored.Power || primary.State == cluster.PoweredOff)
	var err error
	if v.Spec, err = v.Spec.Change(q.Settings, off); err != nil {
		return api.Fail(http.StatusBadRequest, err)
	}
	if err := ed.cache.CheckCommandLine(v.Spec, was); err != nil {
		return err
	}
	if v.Spec.Archive().Name != was.Archive().Name {
		v.Succession.Replaced = nil // the next start looks into the new archive
	}
	specs.AssignPrivate(s, v)
	if !slices.Equal(v.Spec.Networks(), was.Networks()) || v.Spec.CDROM != was.CDROM || v.Spec.SecondCDROM != was.SecondCDROM {
		v.Spec.DropDrives()
	}
	if err := specs.CheckNew(v.Name, v.Spec); err != nil {
		return api.Fail(http.StatusBadRequest, err)
	}
	if err := cmp.Or(checkChangedArchive(ctx, s, v.Spec, was), checkChangedProtection(ctx, v.Spec, was)); err != nil {
		return err
	}
	if err := ed.setDisc(ctx, s, v, was); err != nil {
		return err
	}
	if err := ed.changeCards(ctx, s, v, was, off); err != nil {
		return err
	}
	if err := specs.CheckRules(s, *v); err != nil && q.Settings["allow"] != nil {
		return err
	}
	return ed.checkChangedSize(ctx, s, *v, was, q.Force)
}

// askGuest gives a running guest its memory back, after changeSpec has dropped its memory target from the record. The guest keeps
// the size that it was started with until its next start.
func (ed *Editor) askGuest(ctx context.Context, s *registry.Snapshot, v registry.VM) {
	running := s.States[v.Name].Memory
	if was, _ := s.VM(v.Name); !v.Power || running == 0 || was.Spec.Target == 0 {
		return
	}
	asked := client.Event{Text: fmt.Sprintf("memory: %d bytes", running)}
	if err := ed.relay.Request(ctx, v.Name, control.SetMemory{Bytes: uint64(running)}, asked); err != nil {
		ed.local.Log.Info("cannot return memory to the running guest; it gets its new size at the next start", "vm", v.Name, "err", err)
	}
}

// checkChangedArchive checks the archive that a VM gets, and who changes it.
func checkChangedArchive(ctx context.Context, s *registry.Snapshot, now, was vmspec.Spec) error {
	settings := now.Archive()
	if settings == was.Archive() {
		return nil
	}
	if _, exists := s.Archives[settings.Name]; !exists && settings.Name != "" {
		return api.Refuse("--archive %.80s: there is no such archive; add it with tandem archive add, or choose none", settings.Name)
	}
	return api.Need(ctx, client.Admin) // a shorter retention deletes history
}

// checkChangedProtection checks who changes a VM's deletion protection.
func checkChangedProtection(ctx context.Context, now, was vmspec.Spec) error {
	if now.DeletionProtection == was.DeletionProtection {
		return nil
	}
	return api.Need(ctx, client.Admin)
}

// changeCards checks the cards that tandem set gives a VM, and names the tap of a routed one.
func (ed *Editor) changeCards(ctx context.Context, s *registry.Snapshot, v *registry.VM, was vmspec.Spec, off bool) error {
	if slices.Equal(v.Spec.Networks(), was.Networks()) {
		return nil
	}
	if err := api.Need(ctx, client.Admin); err != nil { // the guest could be connected to any bridge of a host
		return err
	}
	if off {
		specs.AssignTap(s, v)
	} else {
		specs.KeepTap(v, was)
	}
	if err := specs.CheckCards(s, *v); err != nil {
		return err
	}
	if off {
		_, err := ed.finder.SurveyCards(ctx, s, v.Spec)
		return err
	}
	before, _ := was.Route()
	now, _ := v.Spec.Route()
	return ed.finder.VetChange(ctx, s, before, now)
}

// Change changes a VM's settings, its protection or its power.
func (ed *Editor) Change(ctx context.Context, name string, q client.VMChange) (registry.VM, error) {
	c, s, v, err := ed.records.LoadVM(ctx, name)
	if err != nil {
		return registry.VM{}, err
	}
	if v.Deleted {
		return registry.VM{}, api.Refuse("%s is being deleted, and can no longer be changed", v.Name)
	}
	if err := observe.CheckVersion(ctx, s, v); err != nil { // of the very record that is replaced
		return registry.VM{}, err
	}
	v.Revision++
	v.Told = time.Now().Unix()
	was, asked := v.Spec, []client.Event{}
	var lost []string
	if q.Power != nil {
		if !*q.Power {
			lost = observe.LossOfPowerCut(s, v)
		}
		if *q.Power && !observe.IsThere(observe.InstanceOf(s, v).Primary) && s.Provisioning(v) == nil {
			if _, err := ed.records.DiskHost(s, v); err != nil {
				return registry.VM{}, err
			}
		}
		if *q.Power && !v.Power {
			if err := observe.CheckStartable(s, v); err != nil {
				return registry.VM{}, err
			}
			if err := stores.CheckStartable(ctx, s, v); err != nil {
				return registry.VM{}, err
			}
		}
		if r := v.Succession.Replaced; *q.Power && r != nil {
			lost = append(lost, fmt.Sprintf("%s %v, so this one would serve outdated data (to get that work instead, run 'tandem archive leave %[1]s' there, and what that prints here)", v.Name, r))
			if v.Succession.Replaced, v.Succession.Staged = nil, nil; !r.Stale {
				v.Succession.Settled = r.Time
			}
		}
		v.Power = *q.Power
		cause := records.CausePowerOff
		if v.Power {
			v.Asked, cause = v.Revision, records.CausePowerOn
		}
		asked = append(asked, client.Event{Cause: cause, Text: fmt.Sprintf("power %v", v.Power)})
	}
	if q.FT != nil {
		v.FT = *q.FT
		asked = append(asked, client.Event{Cause: records.CauseNewBackup, Text: fmt.Sprintf("FT %v", v.FT)})
	}
	if q.Service != nil {
		v.Spec.Service = *q.Service
	}
	resized := q.CPUs != nil || q.Memory != nil
	if resized || len(q.Settings) > 0 {
		err := ed.changeSpec(ctx, s, &v, q)
		if why, asks := client.Unconfirmed(err); asks { // The same yes would accept the other losses.
			err = client.AskForConfirmation("%s", strings.Join(slices.Concat([]string{why}, lost, lossOfHistory(v, was, time.Now())), "; "))
		}
		if err != nil {
			return registry.VM{}, err
		}
	}
	if why := specs.Exposure(s, v.Name, v.Spec.Cards, nil); v.Trial && why != "" && !slices.Equal(was.Networks(), v.Spec.Networks()) {
		lost, v.Trial = append(lost, why), false
	}
	if q.Force {
		ctx = api.Confirm(ctx)
	}
	if err := api.Gate(ctx, append(lost, lossOfHistory(v, was, time.Now())...)...); err != nil {
		return registry.VM{}, err
	}
	for _, e := range asked {
		ed.records.RecordRequestFor(ctx, c, v.Name, e)
	}
	if err := ed.saveWithAgents(ctx, c, s, v); err != nil {
		return registry.VM{}, err
	}
	if resized {
		ed.records.RecordRequest(ctx, c, v.Name, 0, "%d CPUs and %d MiB, from its next start on", v.Spec.CPUs, v.Spec.Memory>>20)
	}
	if len(q.Settings) > 0 {
		ed.records.RecordRequest(ctx, c, v.Name, 0, "change the settings %s", describeChanges(q.Settings))
	}
	if q.Memory != nil {
		ed.askGuest(ctx, s, v)
	}
	return v, nil
}

// Delete deletes a VM, and its replicated disks if that is asked for.
func (ed *Editor) Delete(ctx context.Context, name string, query url.Values) (struct{}, error) {
	c, s, v, err := ed.records.LoadVM(ctx, name)
	if err != nil {
		return struct{}{}, err
	}
	if f := s.Provisioning(v); f != nil && f.Over != "" && len(f.New) > 0 {
		if err := api.Gate(ctx); err != nil { // Its disks were never complete.
			return struct{}{}, err
		}
		return struct{}{}, ed.filler.UndoCreation(ctx, v, f.New, errors.New(f.Over))
	}
	if err := observe.CheckDeletable(v); err != nil {
		return struct{}{}, err
	}
	var doomed []string
	switch choice := query.Get("disks"); choice {
	case "delete":
		doomed = specs.AllReplicated(v)
	case "", "keep":
		if observe.ArrivalOf(s, v) != nil {
			return struct{}{}, api.Refuse("the disks of %s are still arriving from its archive, and can't be kept without the VM: add --delete-disks, or wait until they have arrived", v.Name)
		}
	default:
		return struct{}{}, api.Refuse("disks=%s: choose keep or delete", choice)
	}
	lost := disks.LossOfDeletion(doomed...)
	if !v.Deleted {
		lost = append(lost, "the definition of "+v.Name+" would be deleted, with its settings, addresses and secrets")
	}
	err = api.Gate(ctx, append(lost, observe.LossOfPowerCut(s, v)...)...)
	if err == nil && len(doomed) == 0 {
		err = disks.WithdrawDiscards(ctx, c, s, v)
	}
	if err != nil {
		return struct{}{}, err
	}
	if _, begun := s.States[v.Name]; begun {
		v.Revision++
		v.Deleted, v.Power = true, false
		ed.records.RecordRequest(ctx, c, v.Name, 0, "delete")
		err = c.SaveVM(ctx, s, v)
	} else {
		err = c.ForgetVM(ctx, s, v.Name) // it never ran
	}
	if err != nil {
		return struct{}{}, err
	}
	return struct{}{}, disks.Discard(ctx, c, s, doomed...)
}
