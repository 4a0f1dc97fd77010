// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"tandem/etcd"
	"tandem/image"
	"tandem/registry"
	"tandem/vmspec"
)

// A new VM's image, kernel, initrd and firmware need to be on one host only. The daemon that is
// asked finds them (imagefind.go) and pins them by hash in the VM's spec. Every host then keeps
// its own copy of the pinned files (imagecache.go), and the first disk is filled from the host
// that has the image's disk (imagedisk.go).

// Warning is the kind of an event that says what is wrong with a new VM that was made anyway.
const Warning = "warning"

// prepareBoot pins what a new VM boots, checks its bridge, and gives the hosts a moment to fetch the files.
// A VM that does not start yet may name files that no host has; it is then not pinned.
func (n *Node) prepareBoot(ctx context.Context, q *CreateRequest) (warnings []string, err error) {
	_, s, err := n.look(ctx)
	if err != nil {
		return nil, err
	}
	q.Spec.Pins = nil
	ask := bootRequestOf(q.Spec)
	ask.Keep = !q.DryRun
	if err := n.fetchFirmware(ctx, s, &ask); err != nil {
		return nil, err
	}
	findings := n.survey(ctx, s, ask)
	if warnings, err = q.excuse(judgeCards(ask, findings)); err != nil {
		return nil, err
	}
	older := olderHosts(findings)
	switch err := pin(&q.Spec, findings, n.set.Name); {
	case errors.As(err, new(notFoundError)) && !image.IsFirmwareKind(q.Spec.Firmware) && q.Spec.CDROM == "" && (len(older) > 0 || !q.Start && !q.DryRun):
		return append(warnings, fmt.Sprintf("%v; until you run 'tandem image pin %s', each host boots its own files of that name", err, q.Name)), nil
	case err != nil:
		return nil, refuse("%w", err)
	}
	warnings = append(warnings, warnOfOlderHosts(q.Name, q.Spec, older)...)
	more, err := adoptHardware(q, findings)
	if err != nil {
		return nil, err
	}
	warnings = append(warnings, more...)
	if err := makeRoomForSeed(&q.Spec); err != nil {
		return nil, err
	}
	if q.Spec.Pins.DiskSize > 0 && !slices.ContainsFunc(q.Spec.Disks, func(d registry.Disk) bool { return d != registry.EmptyDrive }) {
		warnings = append(warnings, q.Name+" has no disk, so the image's disk is not used: create it with --disk replicated to get a copy")
	}
	if !q.DryRun {
		n.spread(ctx, s, q.Spec)
	}
	return warnings, nil
}

// warn records warnings as events of a VM.
func (n *Node) warn(ctx context.Context, c *etcd.Client, vm string, warnings []string) {
	for _, text := range warnings {
		n.event(ctx, c, vm, Warning, 0, "%s", text)
	}
}

func hostsWhere(findings []finding, match func(finding) bool) (hosts []string) {
	for _, f := range findings {
		if match(f) {
			hosts = append(hosts, f.host)
		}
	}
	return hosts
}

// olderHosts lists the hosts whose daemons do not know about pins.
func olderHosts(findings []finding) []string {
	return hostsWhere(findings, func(f finding) bool { return Missing(f.err) })
}

// allowForOlderHosts leaves out the seed if there are such hosts: a backup there could not serve the device.
func allowForOlderHosts(vm string, pins *registry.Pins, older []string) (warnings []string) {
	for _, h := range older {
		warnings = append(warnings, h+" runs an older tandem, and needs its own copy of what "+vm+" boots until it is upgraded")
	}
	if len(older) > 0 && pins.Seed != "" {
		pins.Seed = ""
		warnings = append(warnings, fmt.Sprintf("%s gets no cloud-init seed for now: upgrade %s, then stop it and run 'tandem image pin %s'", vm, strings.Join(older, " and "), vm))
	}
	return warnings
}

// judgeBridge refuses a bridge that no host can use, and warns of each host that can't.
func judgeBridge(findings []finding) (warnings []string, err error) {
	for _, f := range findings {
		if f.Bridge != "" {
			warnings = append(warnings, fmt.Sprintf("%s can't run this VM: %s", f.host, f.Bridge))
		}
	}
	if len(warnings) > 0 && len(warnings) == len(findings) {
		return nil, refuse("%w (docs/network.md shows how to create one); on %s: %s", errNoBridge, findings[0].host, findings[0].Bridge)
	}
	return warnings, nil
}

// notFoundError says that no host has a usable file under a name.
type notFoundError struct{ error }

// pin sets a spec's Pins and Arch from what the hosts have. self is the host that was asked.
func pin(s *registry.Spec, findings []finding, self string) error {
	var pins registry.Pins
	arch, pcFirmware := "", false
	for _, item := range bootItems(*s, &pins) {
		f, err := choose(item, findings, self)
		if err != nil {
			return err
		}
		*item.pin = f.Sum
		switch item.kind {
		case kindImage:
			arch, pins.Seed, pcFirmware = f.Arch, f.Seed, f.PCFirmware
			for _, h := range findings {
				if has := h.Items[kindImage]; pins.DiskHost == "" && has.Sum == f.Sum && has.DiskSize > 0 {
					pins.DiskHost, pins.DiskSize, pins.DiskUsed = h.host, has.DiskSize, has.DiskUsed
					copy(pins.MoreDisks[:], has.MoreDisks)
				}
			}
		case kindKernel:
			arch, pcFirmware = f.Arch, false
		case kindFirmware:
			pcFirmware = f.PCFirmware
		}
	}
	if err := checkPins(&pins); err != nil {
		return err
	}
	if arch == string(image.AMD64) {
		s.Arch = arch
	}
	s.Pins = &pins
	return markFirmware(s, pcFirmware, arch)
}

// choose decides which host's file a name means: that of the host that was asked, or else the
// one on which all other hosts agree.
func choose(item bootItem, findings []finding, self string) (found, error) {
	var chosen found
	var from, problem, absent string
	for _, h := range findings {
		switch f := h.Items[item.kind]; {
		case h.err != nil:
		case f.Absent:
			absent = cmp.Or(absent, f.Problem)
		case f.Sum == "" && h.host == self:
			return found{}, notFoundError{errors.New(f.Problem)}
		case f.Sum == "":
			problem = cmp.Or(problem, "on "+h.host+": "+f.Problem)
		case h.host == self:
			return f, nil
		case from == "":
			chosen, from = f, h.host
		case f.Sum != chosen.Sum:
			return found{}, fmt.Errorf("the %v differs between %s and %s: run this command on the host that has the one you mean", item, from, h.host)
		}
	}
	if from != "" {
		return chosen, nil
	}
	text := "no host that runs VMs has the " + item.String()
	if silent := hostsWhere(findings, func(f finding) bool { return f.err != nil }); len(silent) > 0 {
		text += " (" + strings.Join(silent, ", ") + " could not be asked)"
	}
	if why := cmp.Or(problem, absent); why != "" {
		text += ": " + why
	}
	return found{}, notFoundError{errors.New(text)}
}

// checkPins refuses pins that are not hashes. They come from other hosts and from backup files.
func checkPins(p *registry.Pins) error {
	if p == nil {
		return nil
	}
	for _, sum := range []string{p.Image, p.Kernel, p.Initrd, p.Firmware, p.CDROM, p.Seed} {
		if sum != "" && !image.IsSum(sum) {
			return fmt.Errorf("pins: %.80q is not a SHA-256 in hex", sum)
		}
	}
	return nil
}

// makeRoomForSeed gives up an empty drive if the machine has no slot left for the cloud-init seed.
func makeRoomForSeed(s *registry.Spec) error {
	if s.Pins.Seed == "" {
		return nil
	}
	if dropDrives(s); vmspec.FreeSlots(*s) < 0 {
		return refuse("the image %s has a cloud-init seed, which needs a device of its own: give the VM one disk fewer", s.Image)
	}
	return nil
}
