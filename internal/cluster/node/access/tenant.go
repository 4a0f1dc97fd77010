// SPDX-License-Identifier: Apache-2.0

package access

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/specs"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/core/world"
	"tandem/internal/host/nic"
	"tandem/internal/host/volume"
	"tandem/internal/image"
)

// tenant judges a request of a limited token that names something besides the VM in its path. The request
// must not lead to another VM's data, to a file or device of a host, or to a server of the caller's choice.
type tenant struct {
	client.Scope
	cluster *registry.Snapshot
	request *http.Request
}

const askAdmin = "an administrator without such a limit can do that"

func (t tenant) create(q client.CreateRequest) error {
	if err := useVM(t.Scope, q.Name); err != nil {
		return err
	}
	return t.checkSpec(registry.VM{Name: q.Name, Spec: vmspec.Parse(q.Spec)}, vmspec.Spec{})
}

func (t tenant) change(q client.VMChange) error {
	name := t.request.PathValue("name")
	v, exists := t.cluster.VM(name)
	if !exists {
		return api.NotFound("VM", name)
	}
	next, err := v.Spec.Change(q.Settings, true)
	if err != nil {
		return api.Fail(http.StatusBadRequest, err)
	}
	return t.checkSpec(registry.VM{VMRecord: v.VMRecord, Spec: next}, v.Spec)
}

func (t tenant) clone(q client.CloneRequest) error {
	if err := useVM(t.Scope, q.Name); err != nil {
		return err
	}
	if len(q.Networks) > 0 {
		v := registry.VM{Name: q.Name, Spec: vmspec.Spec{Cards: nic.Cards(q.Networks)}}
		if err := t.checkSpec(v, vmspec.Spec{}); err != nil {
			return err
		}
	}
	return each(volume.ParseAll(q.Disks), nil, t.checkDisk)
}

func (t tenant) rewind(q client.RewindRequest) error {
	return t.clone(client.CloneRequest{Name: cmp.Or(q.As, t.request.PathValue("name")), Disks: q.Disks, Networks: q.Networks})
}

func (t tenant) pin(q client.PinRequest) error {
	return each([]string{q.Image}, []string{""}, t.checkImage)
}
func (t tenant) attach(q client.AttachRequest) error     { return t.checkDisk(volume.Parse(q.Disk)) }
func (t tenant) moveDisk(q client.DiskMoveRequest) error { return t.checkDisk(volume.Parse(q.Disk)) }

func (t tenant) deleteDisk(struct{}) error {
	id := strings.TrimPrefix(t.request.PathValue("disk"), world.ReplicatedPrefix)
	return t.checkDisk(volume.Parse(world.ReplicatedPrefix + id))
}

// checkSpec checks only what a VM did not have before, so a tenant keeps what an administrator has given the VM.
func (t tenant) checkSpec(v registry.VM, was vmspec.Spec) error {
	before, after := fieldsOf(was), fieldsOf(v.Spec)
	for _, name := range slices.Sorted(maps.Keys(after)) {
		if reach := vmspec.ReachOf(name); reach != vmspec.Harmless && reach != vmspec.IntoGuest && !bytes.Equal(before[name], after[name]) {
			return t.Refuse("set %s, which may name a file of a host: boot an image instead", name)
		}
	}
	s := v.Spec
	files := []string{s.Firmware, s.CDROM, s.SecondCDROM}
	if image.IsFirmwareKind(s.Firmware) {
		files = files[1:]
	}
	return cmp.Or(
		each([]string{s.Image}, []string{"", was.Image}, t.checkImage),
		each(files, []string{"", was.Firmware, was.CDROM, was.SecondCDROM}, t.checkFile),
		each(s.Disks, was.Disks, t.checkDisk),
		each(s.Groups, was.Groups, t.checkGroup),
		each(sendersOf(s), sendersOf(was), func(vm string) error { return useVM(t.Scope, vm) }),
		each(specs.NetworksOf(s), specs.NetworksOf(was), t.checkNetwork),
		t.checkMACs(v, was))
}

// sendersOf lists the VMs that the rules name. The status shows whether each of those exists.
func sendersOf(s vmspec.Spec) (vms []string) {
	for _, r := range s.Rules() {
		vms = append(vms, r.VMs...)
	}
	return vms
}

func fieldsOf(s vmspec.Spec) (fields map[string]json.RawMessage) {
	b, _ := json.Marshal(s) // a Spec always has an encoding
	_ = json.Unmarshal(b, &fields)
	return fields
}

// each checks the values that are not among those that were allowed before, and returns the first error.
func each[T comparable](values, allowed []T, check func(T) error) error {
	for _, value := range values {
		if slices.Contains(allowed, value) {
			continue
		}
		if err := check(value); err != nil {
			return err
		}
	}
	return nil
}

// checkImage refuses other images, because an image can hold the data of an imported machine.
func (t tenant) checkImage(name string) error {
	if !t.HasImage(name) {
		return t.Refuse("use the image %.80q: that needs an image's name, not its path, and a token that was created with --image NAME", name)
	}
	return nil
}

func (t tenant) checkFile(path string) error {
	if path != client.EmptyDrive {
		return t.Refuse("read the file %.80q of a host: %s", path, askAdmin)
	}
	return nil
}

// checkDisk allows new replicated disks, and those that only VMs of the scope have or had.
func (t tenant) checkDisk(disk volume.Disk) error {
	switch {
	case disk.IsEmpty() || disk.IsNew():
		return nil
	case !disk.IsReplicated():
		return t.Refuse("use the disk %.80q, which could hold another VM's data: use replicated disks", disk)
	}
	owners := t.ownersOf(disk.Address())
	if len(owners) == 0 || slices.ContainsFunc(owners, func(vm string) bool { return !t.HasVM(vm) }) {
		return t.Refuse("use the disk %.80q, which is not a disk of those VMs", disk)
	}
	return nil
}

// ownersOf lists the VMs that have a replicated disk, or in whose directory a host keeps it.
func (t tenant) ownersOf(disk string) (vms []string) {
	for _, v := range t.cluster.VMs {
		if slices.Contains(specs.AllReplicated(v), disk) {
			vms = append(vms, v.Name)
		}
	}
	for _, storage := range t.cluster.Storage {
		for vm, files := range storage.VMs {
			if _, has := files.Disks[disk]; has {
				vms = append(vms, vm)
			}
		}
	}
	return vms
}

// checkGroup refuses a group of other VMs, which would be kept off the hosts of this one.
func (t tenant) checkGroup(group string) error {
	if t.otherVM(func(s vmspec.Spec) bool { return slices.Contains(s.Groups, group) }) {
		return t.Refuse("join the group %.80q, which other VMs use: choose another name", group)
	}
	return nil
}

// checkNetwork allows a tap of the VM's own on a bridge, and a switch that some VM already uses.
func (t tenant) checkNetwork(network string) error {
	card, _ := nic.ParseCard(network) // the route reports a bad one
	cfg, isTap := card.Tap()
	sameTap := func(c nic.Card) bool { other, is := c.Tap(); return is && other.Name == cfg.Name }
	inUse := func(v registry.VM) bool { return slices.Contains(specs.NetworksOf(v.Spec), network) }
	switch {
	case card.Network().Announces() == nic.OwnAddresses: // it could be the address of any machine that the servers reach
		return t.Refuse("choose a routed address: %s", askAdmin)
	case card.Kind() == nic.KindPrivate: // it reaches all routed guests, and the outside from the server's address
		return t.Refuse("give a VM a private card: %s", askAdmin)
	case isTap && t.otherVM(func(s vmspec.Spec) bool { return slices.ContainsFunc(s.Cards, sameTap) }):
		return t.Refuse("use the tap device %.80q, which is taken: choose another name", cfg.Name)
	case card.Kind() == nic.KindNone, card.Kind() == nic.KindBridge, !isTap && slices.ContainsFunc(t.cluster.VMs, inUse):
		return nil
	}
	return t.Refuse("connect to %.80q: give tap:NAME,bridge=BRIDGE, or a switch that the cluster already uses", network)
}

// checkMACs refuses another VM's MAC address. The route would refuse it too, but its message would name that VM.
func (t tenant) checkMACs(v registry.VM, was vmspec.Spec) error {
	others := &registry.Snapshot{VMs: slices.DeleteFunc(slices.Clone(t.cluster.VMs), func(v registry.VM) bool { return t.HasVM(v.Name) })}
	var f client.Failure
	if !slices.Equal(v.Spec.Networks(), was.Networks()) && errors.As(specs.CheckMACs(others, v), &f) && f.Code == http.StatusConflict {
		return t.Refuse("use a MAC address that is taken on that network: choose another with mac=ADDRESS")
	}
	return nil
}

// otherVM reports whether a VM outside the scope has a spec that matches.
func (t tenant) otherVM(match func(vmspec.Spec) bool) bool {
	return slices.ContainsFunc(t.cluster.VMs, func(v registry.VM) bool { return !t.HasVM(v.Name) && match(v.Spec) })
}
