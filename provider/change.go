// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"tandem/client"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/nic"
)

// change is the difference between a VM's state and its plan. Planning and applying draw the same conclusions from it.
type change struct{ from, to vm }

func (c change) has(s setting) bool {
	return !known(c.to.values[s.name]) || s.differs(c.from.spec, c.to.spec)
}

// namesWhere lists the changed settings that match.
func (c change) namesWhere(match func(setting) bool) (names []string) {
	for _, s := range settings {
		if c.has(s) && match(s) {
			names = append(names, s.name)
		}
	}
	return names
}

// replacing lists the changed attributes that tandem can't change in place.
func (c change) replacing() []string {
	names := c.namesWhere(func(s setting) bool { return !s.inPlace() })
	if c.from.name != c.to.name {
		names = append(names, "name")
	}
	return names
}

// live reports whether a route of its own changes the setting while the VM runs.
func (c change) live(s setting) bool {
	from, to := c.from.spec, c.to.spec
	switch s.JSON {
	case "cdrom":
		return from.CDROM != "" && to.CDROM != ""
	case "second_cdrom":
		return from.SecondCDROM != "" && to.SecondCDROM != ""
	case "network":
		return known(c.to.values[s.name]) && slices.EqualFunc(vmspec.Parse(from).Cards, vmspec.Parse(to).Cards, func(a, b nic.Card) bool {
			a.Down = b.Down
			return a.String() == b.String()
		})
	}
	return s.JSON == "memory_target"
}

// changedLinks lists the cards whose links go down or come up.
func (c change) changedLinks() (links []client.LinkRequest) {
	was := vmspec.Parse(c.from.spec).Cards
	for i, card := range vmspec.Parse(c.to.spec).Cards {
		if i < len(was) && card.Down != was[i].Down {
			links = append(links, client.LinkRequest{Card: i, Down: card.Down})
		}
	}
	return links
}

// needsOff lists the changed settings that the daemon refuses while the VM runs.
func (c change) needsOff() []string {
	return c.namesWhere(func(s setting) bool {
		spec := c.from.spec
		return !c.live(s) && (vmspec.Apply(s.fields(c.to.spec), &spec, false) != nil || s.OnlyOff && !known(c.to.values[s.name]))
	})
}

// resized lists the changed settings that a running guest does not see until its next start.
func (c change) resized() []string {
	return c.namesWhere(func(s setting) bool { return s.JSON == "cpus" || s.JSON == "memory" || s.JSON == "boot_order" })
}

func (c change) keepsRunning() bool {
	return c.from.is("power") && (c.to.is("power") || c.to.values["power"].IsUnknown())
}

func (c change) restarts() bool {
	return c.keepsRunning() && c.to.is("allow_restart") && len(c.needsOff())+len(c.resized()) > 0
}

// runsThrough reports whether the guest runs while the change is made.
func (c change) runsThrough() bool { return c.keepsRunning() && !c.restarts() }

// detached lists the drives that lose their disks.
func (c change) detached() []int {
	return slices.DeleteFunc(c.from.disks.slots(), func(slot int) bool {
		_, stays := c.to.disks[slot]
		return stays
	})
}

// fields returns the new values of the changed settings that match.
func (c change) fields(match func(setting) bool) client.Changes {
	all := client.Changes{}
	for _, s := range settings {
		if c.has(s) && match(s) {
			maps.Copy(all, s.fields(c.to.spec))
		}
	}
	return all
}

// keepUnchanged fills the plan with the state's values wherever the configuration asks for nothing else.
func (c change) keepUnchanged(config vm) {
	for _, s := range settings {
		was, given := c.from.values[s.name], config.values[s.name]
		if given.IsNull() && s.fromImage() || !given.IsNull() && !was.IsNull() && !c.has(s) {
			c.to.values[s.name] = was
		}
	}
	if !c.from.values["snapshots"].IsNull() && known(c.to.values["snapshots"]) && c.from.schedule == c.to.schedule {
		c.to.values["snapshots"] = c.from.values["snapshots"]
	}
	for slot, d := range c.to.disks {
		was, exists := c.from.disks[slot]
		if !exists {
			continue
		}
		if config.disks[slot].size.IsNull() || d.bytes() > 0 && d.bytes() == was.bytes() {
			d.size = was.size
		}
		if d.address = was.address; was.moves(d) {
			d.address = types.StringUnknown()
		}
		c.to.disks[slot] = d
	}
	if len(c.to.disks) > 0 && c.disksKnown() {
		c.to.values["disks"] = c.to.disks.value()
	}
}

// disksKnown reports whether the plan says which drives have a disk.
func (c change) disksKnown() bool {
	planned := c.to.values["disks"].(types.Map)
	return !planned.IsUnknown() && len(planned.Elements()) == len(c.to.disks)
}

// explain warns of all that interrupts the guest or takes a disk from it, and refuses what can't be done in place.
func (c change) explain(diags *diag.Diagnostics) {
	name, off, later := c.to.name, strings.Join(c.needsOff(), ", "), strings.Join(c.resized(), ", ")
	switch {
	case c.restarts():
		diags.AddWarning(name+" will be shut down and started again", "Its clients lose their connections. The reason is the change of "+strings.Join(append(c.needsOff(), c.resized()...), ", ")+".")
	case c.keepsRunning() && off != "":
		diags.AddError(name+" must be off for this change", "tandem can change "+off+" only while the VM is off: set allow_restart = true, or power = false.")
	case c.keepsRunning() && later != "":
		diags.AddWarning(name+" keeps running as it is", "The change of "+later+" takes effect at its next start. With allow_restart = true it would be restarted now.")
	}
	for _, card := range c.changedLinks() {
		if card.Down && c.keepsRunning() {
			diags.AddWarning(fmt.Sprintf("The link of card %d of %s will be taken down", card.Card, name), "To the guest this looks like a pulled cable.")
		}
	}
	if !c.disksKnown() && len(c.from.disks) > 0 {
		diags.AddError("The disks of "+name+" are not known yet", "The plan could not say what happens to them: first apply what they depend on, with -target.")
		return
	}
	for _, slot := range c.from.disks.slots() {
		was, title := c.from.disks[slot], fmt.Sprintf("Disk %d of %s", slot, name)
		d, stays := c.to.disks[slot]
		switch {
		case !stays:
			diags.AddWarning(title+" will be detached", "The guest loses the disk. Its data stays in "+was.address.ValueString()+".")
		case report(diags, title+" cannot be changed like this", was.checkChange(d, c.to.is("power"))) && was.moves(d):
			diags.AddWarning(title+" will be moved", fmt.Sprintf("Its data is copied from %s to %s. If a disk exists there, its contents are overwritten.", was.address, d.source))
		}
	}
}

// explainExisting says what becomes of a VM that is to be created and exists already. A provider is not told that a
// resource is tainted, nor what its state is: it is asked to plan a new one.
func explainExisting(v vm, is client.VMInfo, diags *diag.Diagnostics) {
	var addresses []string
	has := disksIn(is.Spec, nil)
	for _, slot := range has.slots() {
		addresses = append(addresses, has[slot].address.ValueString())
	}
	fate := "its disks will be kept, unless delete_disks was true at the last apply"
	if v.is("delete_disks") {
		fate = "its replicated disks will be DELETED"
	}
	diags.AddWarning(v.name+" exists already; if it is tainted, it will be replaced by a new VM, and "+fate,
		"Untaint it to keep it. If it is not in the state, import it or choose another name. Its disks: "+cmp.Or(strings.Join(addresses, ", "), "none")+".")
}

// explainEnd says what becomes of the disks of a VM that is destroyed or replaced.
func explainEnd(v vm, fate string, diags *diag.Diagnostics) {
	var addresses []string
	for _, slot := range v.disks.slots() {
		addresses = append(addresses, v.disks[slot].address.ValueString())
	}
	list := cmp.Or(strings.Join(addresses, ", "), "none")
	if v.is("delete_disks") {
		diags.AddWarning(v.name+" will be "+fate+", and its replicated disks will be DELETED",
			"delete_disks is true in its state. That includes disks that were detached from it, but none in a store or on a device. Its disks: "+list+".")
		return
	}
	diags.AddWarning(v.name+" will be "+fate+", and its disks will be kept", "A new VM gets their data only if you give their addresses as its sources. Its disks: "+list+".")
}
