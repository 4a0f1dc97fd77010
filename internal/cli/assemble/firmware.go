// SPDX-License-Identifier: Apache-2.0

package assemble

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"syscall"

	"tandem/internal/host/process"
	"tandem/internal/host/site"
	"tandem/internal/image"
	"tandem/internal/image/debian"
	"tandem/internal/machine"
	"tandem/internal/machine/core"
	"tandem/internal/machine/loader"
)

// firmwarePath returns the file that --firmware stands for, and fetches x86-64 firmware that is not in the cache.
func firmwarePath(name string) (string, error) {
	if !image.IsFirmwareKind(name) {
		return name, nil
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	path, err := debian.FetchFirmware(ctx, name, debian.Options{Progress: image.NewProgress(os.Stderr)})
	if err != nil {
		return "", fmt.Errorf("--firmware %s: %w", name, err)
	}
	return path, nil
}

// bootPCFirmware makes the machine start from x86-64 firmware if it has any, and reports whether it does. It comes
// before an image's kernel is chosen, because the firmware boots the image's disk instead.
func (v *Settings) bootPCFirmware(out *VM, img *image.Image) (bool, error) {
	name := v.Spec.Firmware
	if name == "" && v.Spec.Kernel == "" && img != nil {
		name = img.Firmware
	}
	if image.IsFirmwareKind(name) { // before anything is fetched
		if err := v.checkPCFirmware(img); err != nil {
			return false, err
		}
	}
	path, err := firmwarePath(name)
	if err != nil {
		return false, err
	}
	if !image.IsFirmwareFile(path) {
		return false, nil
	}
	if err := v.checkPCFirmware(img); err != nil {
		return false, err
	}
	f, err := image.ReadFirmware(path)
	if err == nil && f.Kind == image.UEFI {
		out.Config.Boot, err = loader.UEFI(f.Code, f.Data)
	} else if err == nil {
		out.Config.Boot, err = loader.BIOS(f.Code, f.Data)
	}
	if err != nil {
		return false, fmt.Errorf("firmware %s: %w; give --firmware uefi or --firmware bios", path, err)
	}
	if img != nil && img.Manifest.Kind != image.KindImport && v.Spec.CDROM == "" {
		fmt.Fprintln(os.Stderr, "tandem: an image that tandem built has no boot loader unless you installed one: if the firmware boots nothing, leave out --firmware")
	}
	out.Config.Arch = core.AMD64
	return true, nil
}

// checkPCFirmware refuses the settings that x86-64 firmware can't be combined with.
func (v *Settings) checkPCFirmware(img *image.Image) error {
	if err := v.Spec.CheckPCFirmware(); err != nil {
		return usageError{err}
	}
	switch {
	case v.Version != 0 && v.Version < machine.FirmwareVersion:
		return usageError{fmt.Errorf("--machine-version %d has no UEFI or BIOS firmware: choose %d or later", v.Version, machine.FirmwareVersion)}
	case img != nil && img.Manifest.Arch() != image.AMD64:
		return usageError{fmt.Errorf("UEFI and BIOS firmware are for amd64 guests, and the image is for %s: leave out --firmware", img.Manifest.Arch())}
	}
	return nil
}

// openVariables opens the file with the UEFI variables of a VM of tandem run. There is none if no path is
// given and the first disk is not a regular file.
func (o *VM) openVariables(path string) error {
	if o.Config.Variables() == nil {
		if path != "" {
			return usageError{errors.New("--variables works only with UEFI firmware: give --firmware uefi")}
		}
		return nil
	}
	i := slices.IndexFunc(o.Slots, func(s site.Slot) bool { return s.Disk != "" && !s.ReadOnly })
	if path == "" && i >= 0 {
		if st, err := os.Stat(o.Slots[i].Disk); err != nil || !st.Mode().IsRegular() {
			fmt.Fprintln(os.Stderr, "tandem: the UEFI variables will be lost when this VM ends, because its first disk is not a file: give --variables FILE to keep them")
			return nil
		}
		path = o.Slots[i].Disk + image.VariablesSuffix
	}
	if path == "" {
		return nil
	}
	file, err := process.OpenVariableFile(path)
	if err != nil {
		return fmt.Errorf("UEFI variables %s: %w; name another file with --variables", path, err)
	}
	o.Variables = file
	return nil
}

// loadVariables gives a machine that is about to boot the variables of its last run.
func (o *VM) loadVariables(path string) error {
	if err := o.openVariables(path); err != nil {
		return err
	}
	p := o.Described()
	err := p.LoadVariables(o.Variables, "")
	o.Config = p.Machine
	return err
}
