// SPDX-License-Identifier: Apache-2.0

package node

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"tandem/image"
	"tandem/machine"
	"tandem/registry"
	"tandem/vmspec"
)

// "uefi" and "bios" are names like the path of a kernel, but no host needs to have the file: the daemon that
// is asked fetches it from Debian. From then on it is pinned and spread like any other boot file.

// firmwareLabel is among the labels of each VM that boots through UEFI or BIOS firmware, and each host that can
// run such a VM has it. A daemon of an older release gives it to no host, so it never starts such a VM.
const firmwareLabel = "x86-64 firmware"

const (
	downloadsDir = "downloads" // Debian's index and firmware packages, in the state directory
	downloadTime = 5 * time.Minute
)

func bootsPCFirmware(s registry.Spec) bool { return slices.Contains(s.Labels, firmwareLabel) }

// firmwareLabels returns the label of a host that runs these machine versions, if it has one.
func firmwareLabels(versions []uint32) []string {
	if slices.ContainsFunc(versions, func(v uint32) bool { return v >= machine.FirmwareVersion }) {
		return []string{firmwareLabel}
	}
	return nil
}

// versionFor returns the machine version that a VM boots with, when most hosts run the version common.
func versionFor(s registry.Spec, common uint32) uint32 {
	if bootsPCFirmware(s) {
		return max(common, machine.FirmwareVersion)
	}
	return common
}

// markFirmware records in a spec whether its pinned files are x86-64 firmware.
func markFirmware(s *registry.Spec, is bool, imageArch string) error {
	s.Labels = slices.DeleteFunc(slices.Clone(s.Labels), func(l string) bool { return l == firmwareLabel })
	if !is {
		return vmspec.CheckWithoutPCFirmware(*s)
	}
	if imageArch == string(image.RISCV64) && s.Kernel == "" {
		return fmt.Errorf("UEFI and BIOS firmware are for amd64 guests, and the image %s is for riscv64: leave out --firmware", s.Image)
	}
	s.Arch, s.Labels = string(image.AMD64), append(s.Labels, firmwareLabel)
	return vmspec.CheckPCFirmware(*s)
}

// warnOfOlderHosts is allowForOlderHosts, except for a VM that such hosts never run.
func warnOfOlderHosts(vm string, s registry.Spec, older []string) (warnings []string) {
	if !bootsPCFirmware(s) {
		return allowForOlderHosts(vm, s.Pins, older)
	}
	for _, h := range older {
		warnings = append(warnings, h+" runs an older tandem without UEFI and BIOS firmware, and can't run "+vm+" until it is upgraded")
	}
	return warnings
}

// fetchFirmware makes sure that this host has a kind of firmware, before the hosts are surveyed. It does nothing
// for other names. A witness keeps no boot files, so it leaves that to the survey.
func (n *Node) fetchFirmware(ctx context.Context, s *registry.Snapshot, q *bootRequest) error {
	if !image.IsFirmwareKind(q.Firmware) {
		return nil
	}
	if self, _ := s.Node(n.set.Name); self.Witness {
		q.Fetch = true
		return nil
	}
	if _, err := n.firmwareFile(ctx, q.Firmware, true); err != nil {
		return refuse("%s could not fetch the firmware: %w", n.set.Name, err)
	}
	return nil
}

func (n *Node) firmwareFile(ctx context.Context, kind string, fetch bool) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, downloadTime)
	defer cancel()
	return image.FetchFirmware(ctx, kind, image.Options{CacheDir: filepath.Join(n.opt.State, downloadsDir), Offline: !fetch})
}

// findFirmware describes the firmware that a request names.
func (n *Node) findFirmware(q bootRequest) (found, error) {
	if !image.IsFirmwareKind(q.Firmware) {
		f, err := n.findFile(q.Firmware, q.Keep)
		f.PCFirmware = err == nil && image.IsFirmwareFile(q.Firmware)
		return f, err
	}
	path, err := n.firmwareFile(context.Background(), q.Firmware, q.Fetch) // It goes on if the survey gives up.
	if err != nil {
		return found{}, err
	}
	b, err := os.ReadFile(path)
	f := found{Sum: fmt.Sprintf("%x", sha256.Sum256(b)), PCFirmware: true}
	if err == nil && q.Keep {
		err = n.cacheFile(f.Sum, func(put func(io.Reader) error) error { return put(bytes.NewReader(b)) })
	}
	return f, err
}

// UUID returns the UUID that the VM's guest sees, or "" for a RISC-V guest.
func (v VMInfo) UUID() string { return withUUID(v.VM).UUID }

// withUUID returns a VM's spec with the UUID that its guest sees. A clone is made at another time, so it gets another one.
func withUUID(v registry.VM) registry.Spec {
	if v.Spec.Arch == string(image.AMD64) {
		v.Spec.UUID = vmspec.UUID(v.Spec, fmt.Sprint(v.Name, " ", v.Made.UnixNano())).String()
	}
	return v.Spec
}
