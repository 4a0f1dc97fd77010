// SPDX-License-Identifier: Apache-2.0

package bootfiles

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/specs"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/image"
)

// A new VM's image, kernel, initrd and firmware need to be on one host only. The daemon that is
// asked finds them (find.go) and pins them by hash in the VM's spec. Every host then keeps
// its own copy of the pinned files (cache.go), and the first disk is filled from the host
// that has the image's disk (disk.go).

func hostsWhere(findings []Finding, match func(Finding) bool) (hosts []string) {
	for _, f := range findings {
		if match(f) {
			hosts = append(hosts, f.host)
		}
	}
	return hosts
}

// judgeBridge refuses a bridge that no host can use, and warns of each host that can't.
func judgeBridge(findings []Finding) (warnings []string, err error) {
	for _, f := range findings {
		if f.Bridge != "" {
			warnings = append(warnings, fmt.Sprintf("%s can't run this VM: %s", f.host, f.Bridge))
		}
	}
	if len(warnings) > 0 && len(warnings) == len(findings) {
		return nil, api.Refuse("%w (docs/run/network.md shows how to create one); on %s: %s", ErrNoBridge, findings[0].host, findings[0].Bridge)
	}
	return warnings, nil
}

// NotFoundError says that no host has a usable file under a name.
type NotFoundError struct{ error }

// Pin sets a spec's Pins and Arch from what the hosts have. self is the host that was asked.
func Pin(s *vmspec.Spec, findings []Finding, self string) error {
	var pins client.Pins
	arch, pcFirmware, ownArgs := "", false, ""
	for _, item := range BootItems(*s, &pins) {
		f, err := choose(item, findings, self)
		if err != nil {
			return err
		}
		*item.Pin = f.Sum
		switch item.kind {
		case KindImage:
			arch, pins.Seed, pcFirmware = f.Arch, f.Seed, f.PCFirmware
			pins.SlowBoot, ownArgs = f.Hardware.SlowBoot, f.Append
			for _, h := range findings {
				if has := h.Items[KindImage]; pins.DiskHost == "" && has.Sum == f.Sum && has.DiskSize > 0 {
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
	if err := cmp.Or(CheckPins(&pins), image.CheckCommandLine(image.Arch(arch), ownArgs, s.Append)); err != nil {
		return err
	}
	if arch == string(image.AMD64) {
		s.Arch = arch
	}
	s.Pins = &pins
	if err := markFirmware(s, pcFirmware, arch); err != nil {
		return err
	}
	return specs.CheckEngine(*s)
}

// CheckCommandLine refuses a change of --append with which a pinned VM would hang. On a witness, which has no boot files, it finds nothing.
func (bc *Cache) CheckCommandLine(now, was vmspec.Spec) error {
	if now.Append == was.Append || now.Pins == nil || now.Pins.Image == "" {
		return nil
	}
	m, _ := image.ReadManifest(bc.BootCache().ImageDir(now.Pins.Image)) // without it, the replica refuses to boot
	if err := image.CheckCommandLine(m.Arch(), m.Append, now.Append); err != nil {
		return api.Refuse("%w", err)
	}
	return nil
}

// choose decides which host's file a name means: that of the host that was asked, or else the
// one on which all other hosts agree.
func choose(item BootItem, findings []Finding, self string) (found, error) {
	var chosen found
	var from, problem, absent string
	for _, h := range findings {
		switch f := h.Items[item.kind]; {
		case h.err != nil:
		case f.Absent:
			absent = cmp.Or(absent, f.Problem)
		case f.Sum == "" && h.host == self:
			return found{}, NotFoundError{errors.New(f.Problem)}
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
	if silent := hostsWhere(findings, func(f Finding) bool { return f.err != nil }); len(silent) > 0 {
		text += " (" + strings.Join(silent, ", ") + " could not be asked)"
	}
	if why := cmp.Or(problem, absent); why != "" {
		text += ": " + why
	}
	return found{}, NotFoundError{errors.New(text)}
}

// CheckPins refuses pins that are not hashes. They come from other hosts and from backup files.
func CheckPins(p *client.Pins) error {
	if p == nil {
		return nil
	}
	for _, sum := range []string{p.Image, p.Kernel, p.Initrd, p.Firmware, p.CDROM, p.SecondCDROM, p.Seed} {
		if sum != "" && !image.IsSum(sum) {
			return fmt.Errorf("pins: %.80q is not a SHA-256 in hex", sum)
		}
	}
	return nil
}

// ErrNoBridge means that no host has a usable bridge for a VM's card.
var ErrNoBridge = errors.New("no host can connect this VM to its bridge")
