// SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/attr"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/stringdefault"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"tandem/client"
	"tandem/internal/base/bytesize"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/volume"
	"tandem/internal/machine/event"
)

// The disks are a map by drive number. In a list, removing one disk would seem to change all that follow it.
var disksAttribute = schema.MapNestedAttribute{Optional: true,
	Description: "The disks by the number of their drive, from 0. The first ones are filled from the image. A disk that is removed here is detached, and keeps its data.",
	NestedObject: schema.NestedAttributeObject{Attributes: map[string]schema.Attribute{
		"source": schema.StringAttribute{Optional: true, Computed: true, Default: stringdefault.StaticString(volume.Replicated{}.Address()),
			Description: "As tandem create --disk, with its options: replicated (the default), replicated:ID of a disk that was kept, nbd://HOST:PORT/EXPORT or block:DEVICE."},
		"size":    schema.StringAttribute{Optional: true, Computed: true, Description: "Such as 20G. It can only grow. Default: the size of the image's disk, or of the existing disk."},
		"address": schema.StringAttribute{Computed: true, Description: "Where the disk is, as tandem disk list shows it."},
	}}}

var diskType = disksAttribute.NestedObject.Type().(types.ObjectType)

// maxDrives leaves slots for a network card and the entropy source.
const maxDrives = event.MaxSlots - 2

// defaultSpare is how many empty drives a VM gets if they fit into every machine.
const defaultSpare = 2

// disk is an element of the attribute disks.
type disk struct{ source, size, address types.String }

// disks are those of one VM, by slot.
type disks map[int]disk

// disksOf reads and checks the attribute. It leaves out a disk of which nothing is known yet.
func disksOf(v values) (disks, error) {
	all := disks{}
	for key, element := range v["disks"].(types.Map).Elements() {
		slot, err := strconv.Atoi(key)
		if err != nil || slot < 0 || slot >= maxDrives || key != strconv.Itoa(slot) {
			return nil, fmt.Errorf("disks has the key %.20q: give the number of a drive, from 0 to %d", key, maxDrives-1)
		}
		if element.IsNull() {
			return nil, fmt.Errorf("disk %d is null: write {} for a replicated disk, or leave it out", slot)
		}
		if a := element.(types.Object).Attributes(); len(a) > 0 {
			all[slot] = disk{a["source"].(types.String), a["size"].(types.String), a["address"].(types.String)}
			if err := all[slot].check(); err != nil {
				return nil, fmt.Errorf("disk %d: %w", slot, err)
			}
		}
	}
	return all, nil
}

func (all disks) slots() []int { return slices.Sorted(maps.Keys(all)) }

func (all disks) value() types.Map {
	elements := map[string]attr.Value{}
	for slot, d := range all {
		elements[strconv.Itoa(slot)] = types.ObjectValueMust(diskType.AttrTypes, values{"source": d.source, "size": d.size, "address": d.address})
	}
	return types.MapValueMust(diskType, elements)
}

// addTo gives a new VM the disks, and at most spare empty drives after them.
func (all disks) addTo(text *client.Spec, spare int) {
	spec := vmspec.Parse(*text)
	for _, slot := range all.slots() {
		for len(spec.Disks) < slot {
			spec.Disks = append(spec.Disks, spec.NewDrive())
		}
		d := all[slot].spec()
		d.Size = all[slot].bytes()
		spec.Disks = append(spec.Disks, d)
	}
	if spare <= defaultSpare {
		spare = min(spare, spec.DefaultDrives())
	}
	for range min(spare, maxDrives-len(spec.Disks), spec.FreeSlots()) {
		spec.Disks = append(spec.Disks, spec.NewDrive())
	}
	*text = spec.Text()
}

// disksIn returns the disks that a VM has. Those that agree with what was recorded keep their spelling.
func disksIn(spec client.Spec, recorded disks) disks {
	all := disks{}
	for slot, has := range vmspec.Parse(spec).Disks {
		if has.IsEmpty() {
			continue
		}
		d := disk{source: textValue(has.String()), address: textValue(has.Address())}
		if has.IsReplicated() {
			d.source = textValue(has.At(volume.Replicated{}).String())
		}
		if has.Size > 0 {
			d.size = textValue(bytesize.Format(int64(has.Size)))
		}
		was := recorded[slot]
		if was.address.Equal(d.address) && sameOptions(was.spec(), d.spec()) {
			d.source = was.source
		}
		if was.bytes() > 0 && was.bytes() == d.bytes() {
			d.size = was.size
		}
		all[slot] = d
	}
	return all
}

func (d disk) spec() volume.Disk { return volume.Parse(d.source.ValueString()) }

// bytes is 0 if the size is null or unknown.
func (d disk) bytes() uint64 {
	n, _ := bytesize.Parse(d.size.ValueString()) // check has reported the error
	return n
}

func (d disk) check() error {
	switch {
	case !d.size.IsNull() && !d.size.IsUnknown() && d.bytes() == 0:
		return fmt.Errorf("size = %.40q: %w", d.size.ValueString(), bytesize.ErrSyntax)
	case d.source.IsNull() || d.source.IsUnknown():
		return nil
	case d.spec().Without("size") != d.spec():
		return errors.New("its source has the option size=: use the attribute size instead")
	case d.spec().IsEmpty():
		return errors.New("an empty drive is not a disk: leave it out, and see spare_drives")
	}
	return d.spec().CheckForCluster()
}

func sameOptions(a, b volume.Disk) bool {
	sorted := func(d volume.Disk) []string {
		return slices.Sorted(strings.SplitSeq(d.At(volume.Empty{}).String(), ","))
	}
	return slices.Equal(sorted(a), sorted(b))
}

// at returns the disk with the options that it has in the planned disk's place. In another kind of storage it keeps only its bus.
func (d disk) at(to disk) volume.Disk {
	place := to.spec().Volume()
	if d.moves(to) && (d.spec().IsReplicated() || to.spec().IsReplicated()) {
		return volume.Disk{}.At(place).InPlaceOf(d.spec(), 0)
	}
	return d.spec().At(place)
}

// moves reports whether the disk's data must go to another place to become the planned disk.
func (d disk) moves(to disk) bool {
	place := to.spec().Address()
	return place != d.spec().Address() && place != d.address.ValueString() && (!to.spec().IsNew() || !d.spec().IsReplicated())
}

// checkChange refuses what tandem can't do to a disk in place. The provider never replaces a disk instead.
func (d disk) checkChange(to disk, power bool) error {
	switch {
	case to.bytes() > 0 && to.bytes() < d.bytes():
		return fmt.Errorf("it has %s and cannot shrink: give at least that size", d.size.ValueString())
	case to.source.IsUnknown():
		return nil
	case !sameOptions(d.at(to), to.spec()):
		return fmt.Errorf("its options cannot be changed in place: write source = %q", d.at(to))
	case d.moves(to) && !to.spec().IsNew() && !to.spec().InStore():
		return fmt.Errorf("it cannot move to %s: to use that disk instead, remove this one, apply, and add the other", to.spec())
	case d.moves(to) && !power:
		return errors.New("it can move only while the VM runs: set power = true")
	}
	return nil
}
