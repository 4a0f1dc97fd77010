// SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/terraform-plugin-framework/attr"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/booldefault"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/int64default"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema/stringdefault"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"tandem/client"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/image"
)

// options tell the provider how to treat a VM. The cluster does not store them.
var options = map[string]struct {
	preset attr.Value
	help   string
}{
	"delete_disks":     {types.BoolValue(false), "Delete the VM's replicated disks when the VM is destroyed or replaced. It must have been applied before that."},
	"allow_restart":    {types.BoolValue(false), "Shut the VM down and start it again if a change needs that."},
	"force":            {types.BoolValue(false), "Accept a size that may starve the guest, or leave it without a backup. Detach a disk that may be in use, move a disk onto data, keep fewer snapshots or less history, or cut the power of a guest that does not shut down."},
	"spare_drives":     {types.Int64Value(defaultSpare), "Empty drives that a new VM gets, for disks that are added later."},
	"wait_timeout":     {types.StringValue("30m"), "How long to wait for each step, such as filling the disks or protection."},
	"shutdown_timeout": {types.StringValue("2m"), "How long the guest may take to shut down. Its power is then cut only with force."},
}

var snapshotsAttribute = schema.SingleNestedAttribute{Optional: true, Description: "Take snapshots on a schedule.", Attributes: map[string]schema.Attribute{
	"every": schema.StringAttribute{Required: true, Description: "The interval, such as 6h."},
	"keep":  schema.Int64Attribute{Required: true, Description: "How many of the latest ones to keep."},
}}

// vmAttributes has nothing that a failover changes. The data source tandem_vm has that.
func vmAttributes() map[string]schema.Attribute {
	all := map[string]schema.Attribute{
		"name":      schema.StringAttribute{Required: true, Description: "The VM's name. A change replaces the VM."},
		"ft":        withDefault(types.BoolValue(false), "Protect the VM with a backup on another host."),
		"power":     withDefault(types.BoolValue(true), "Whether the VM runs."),
		"disks":     disksAttribute,
		"snapshots": snapshotsAttribute,
	}
	for name, o := range options {
		all[name] = withDefault(o.preset, o.help)
	}
	for _, s := range settings {
		all[s.name] = s.attribute()
	}
	return all
}

func withDefault(preset attr.Value, help string) schema.Attribute {
	help += " Default: " + preset.String() + "."
	switch v := preset.(type) {
	case types.Bool:
		return schema.BoolAttribute{Optional: true, Computed: true, Default: booldefault.StaticBool(v.ValueBool()), Description: help}
	case types.Int64:
		return schema.Int64Attribute{Optional: true, Computed: true, Default: int64default.StaticInt64(v.ValueInt64()), Description: help}
	}
	return schema.StringAttribute{Optional: true, Computed: true, Default: stringdefault.StaticString(preset.(types.String).ValueString()), Description: help}
}

// vm is a configuration, plan or state of tandem_vm, and what its attributes mean.
type vm struct {
	values
	name     string
	spec     client.Spec // without disks
	disks    disks
	schedule client.ScheduleRequest // zero if there is none

	waitTimeout, shutdownTimeout time.Duration
}

// vmOf parses the attributes. Values that are not known yet count as not given.
func vmOf(a values) (v vm, err error) {
	v = vm{values: a, name: a.text("name")}
	var errs [5]error
	v.spec, errs[0] = specOf(a)
	v.disks, errs[1] = disksOf(a)
	v.waitTimeout, errs[2] = durationOf(a, "wait_timeout")
	v.shutdownTimeout, errs[3] = durationOf(a, "shutdown_timeout")
	if snapshots := values(a["snapshots"].(types.Object).Attributes()); len(snapshots) > 0 {
		var every time.Duration
		every, errs[4] = durationOf(snapshots, "every")
		v.schedule = client.ScheduleRequest{Every: int64(every / time.Second), Keep: snapshots.number("keep")}
	}
	return v, errors.Join(errs[:]...)
}

func durationOf(a values, name string) (time.Duration, error) {
	if a[name].IsNull() || a[name].IsUnknown() {
		return 0, nil
	}
	d, err := time.ParseDuration(a.text(name))
	if err != nil || d < 0 {
		return 0, fmt.Errorf("%s = %.40q: give a duration such as 90s, 10m or 24h", name, a.text(name))
	}
	return d, nil
}

// refreshed returns the attributes of the VM as it is. A value that still has the recorded effect keeps its spelling.
func (v vm) refreshed(is client.VMInfo) values {
	now := maps.Clone(v.values)
	is.Spec = v.managed(is.Spec)
	now["ft"], now["power"] = types.BoolValue(is.FT), types.BoolValue(is.Power && !is.Off())
	for name, o := range options {
		if now[name].IsNull() { // the VM is being imported
			now[name] = o.preset
		}
	}
	for _, s := range settings {
		if s.differs(v.spec, is.Spec) || s.fromImage() && now[s.name].IsNull() {
			now[s.name] = s.value(is.Spec)
		}
	}
	if has := disksIn(is.Spec, v.disks); len(has)+len(v.disks) > 0 {
		now["disks"] = has.value()
	}
	kinds := snapshotsAttribute.GetType().(types.ObjectType).AttrTypes
	switch s := is.Schedule; {
	case s == nil:
		now["snapshots"] = types.ObjectNull(kinds)
	case s.Every != v.schedule.Every || s.Keep != v.schedule.Keep:
		every := types.StringValue((time.Duration(s.Every) * time.Second).String())
		now["snapshots"] = types.ObjectValueMust(kinds, values{"every": every, "keep": types.Int64Value(int64(s.Keep))})
	}
	return now
}

// applied returns the state after a plan was applied: the plan, and the VM's values where it had none.
func (v vm) applied(spec client.Spec) values {
	now := maps.Clone(v.values)
	for _, s := range settings {
		if now[s.name].IsUnknown() {
			now[s.name] = s.value(spec)
		}
	}
	has, all := disksIn(spec, nil), maps.Clone(v.disks)
	for slot, d := range all {
		if d.size.IsUnknown() {
			d.size = has[slot].size
		}
		if d.address.IsUnknown() {
			d.address = has[slot].address
		}
		all[slot] = d
	}
	if len(all) > 0 {
		now["disks"] = all.value()
	}
	return now
}

// createRequest describes a new VM.
func (v vm) createRequest() client.CreateRequest {
	q := client.CreateRequest{Name: v.name, FT: v.is("ft"), Start: v.is("power"), Spec: v.spec}
	v.disks.addTo(&q.Spec, v.number("spare_drives"))
	if q.Spec.AVX512 || image.IsFirmwareKind(q.Spec.Firmware) {
		q.Spec.Arch = string(image.AMD64)
	}
	for _, name := range []string{"cpus", "memory"} {
		if v.values[name].IsUnknown() && q.Spec.Image != "" {
			q.FromImage = append(q.FromImage, name)
		}
	}
	if q.Spec.Image != "" {
		q.FromImage = append(q.FromImage, "check_commands")
	}
	return q
}

// imageChecks returns the check that a VM has from its image, unless check_commands has one of that name. The provider leaves it alone.
func (v vm) imageChecks(has client.Spec) []string {
	if len(vmspec.KeepImageCheck(nil, v.spec.CheckCommands)) > 0 {
		return nil
	}
	return vmspec.KeepImageCheck(nil, has.CheckCommands)
}

// managed returns a VM's settings without imageChecks.
func (v vm) managed(has client.Spec) client.Spec {
	kept := v.imageChecks(has)
	has.CheckCommands = slices.DeleteFunc(slices.Clone(has.CheckCommands), func(check string) bool { return slices.Contains(kept, check) })
	if len(has.CheckCommands) == 0 {
		has.CheckCommands = nil
	}
	return has
}
