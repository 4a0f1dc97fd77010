// SPDX-License-Identifier: Apache-2.0

package vms

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/node/bootfiles"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/image"
)

// Pin makes a VM boot its image or kernel as it is now, from its next start on.
func (ed *Editor) Pin(ctx context.Context, name string, q client.PinRequest) (registry.VM, error) {
	c, s, v, err := ed.records.LoadVM(ctx, name)
	if err != nil {
		return registry.VM{}, err
	}
	if v.Deleted {
		return registry.VM{}, api.Refuse("%s is being deleted", v.Name)
	}
	was := v.Spec
	v.Spec.Image, v.Spec.Arch = cmp.Or(q.Image, was.Image), ""
	if err := cmp.Or(vmspec.CheckSize(v.Spec.Text(), was.Text()), specs.CheckStored(v.Name, v.Spec)); err != nil {
		return registry.VM{}, api.Fail(http.StatusBadRequest, err)
	}
	specs.DropDisc(&v.Spec) // The disc is not pinned again, because its file may be gone.
	ask := bootfiles.BootRequestOf(v.Spec)
	ask.Keep = true
	if err := ed.finder.FetchFirmware(ctx, s, &ask); err != nil {
		return registry.VM{}, err
	}
	findings := ed.finder.Survey(ctx, s, ask)
	if err := bootfiles.Pin(&v.Spec, findings, ed.records.Self()); err != nil {
		return registry.VM{}, api.Refuse("%w", err)
	}
	for drive, sum := range cmp.Or(was.Pins, &client.Pins{}).CDROMs() {
		specs.PutDisc(&v.Spec, drive, *was.CDROMs()[drive], *sum)
	}
	if v.Spec.Arch != was.Arch && (was.Arch != "" || was.Pins != nil) {
		return registry.VM{}, api.Refuse("%s is a guest for %s, and these files are for %s: choose an image for the same processor", v.Name, cmp.Or(was.Arch, "riscv64"), cmp.Or(v.Spec.Arch, "riscv64"))
	}
	var warnings []string
	if old := cmp.Or(was.Pins, &client.Pins{}).Seed; old != v.Spec.Pins.Seed && (observe.IsOn(s, v) || observe.IsThere(observe.InstanceOf(s, v).Primary)) {
		v.Spec.Pins.Seed = old // a new backup must have the devices of the running machine
		warnings = append(warnings, "the image's cloud-init seed differs, and a running VM keeps its devices: to change the seed too, stop "+v.Name+" and pin it again")
	}
	if err := makeRoomForSeed(&v.Spec); err != nil {
		return registry.VM{}, err
	}
	ed.cache.Spread(ctx, s, v.Spec)
	old, next := ed.pinnedManifest(was), ed.pinnedManifest(v.Spec)
	if warning := image.PinWarning(old, next); warning != "" && was.Image != "" && v.Spec.Kernel == "" {
		warnings = append(warnings, warning)
	}
	if old.Kind == image.KindOCI {
		v.Spec.Image = was.Image // The old name identifies the container that runs.
	}
	v.Revision++
	v.Told = time.Now().Unix()
	if err := c.SaveVM(ctx, s, v); err != nil {
		return registry.VM{}, err
	}
	ed.records.RecordRequest(ctx, c, v.Name, 0, "pin the boot files, effective at the next start")
	ed.records.Warn(ctx, c, v.Name, warnings)
	return v, nil
}

// pinnedManifest returns the manifest of the image that a VM boots. It is empty if this host does not have it.
func (ed *Editor) pinnedManifest(s vmspec.Spec) (m image.Manifest) {
	if s.Pins != nil && s.Pins.Image != "" {
		m, _ = image.ReadManifest(ed.cache.BootCache().ImageDir(s.Pins.Image))
	}
	return m
}
