// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"syscall"

	"tandem/host/process"
	"tandem/host/site"
	"tandem/image"
	"tandem/machine"
	"tandem/machine/core"
	"tandem/machine/loader"
	"tandem/vmspec"
)

// firmwarePath returns the file that --firmware stands for, and fetches x86-64 firmware that is not in the cache.
func firmwarePath(name string) (string, error) {
	if !image.IsFirmwareKind(name) {
		return name, nil
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	path, err := image.FetchFirmware(ctx, name, image.Options{Progress: image.NewProgress(os.Stderr)})
	if err != nil {
		return "", fmt.Errorf("--firmware %s: %w", name, err)
	}
	return path, nil
}

// bootPCFirmware makes the machine start from x86-64 firmware if it has any, and reports whether it does. It comes
// before an image's kernel is chosen, because the firmware boots the image's disk instead.
func (v *vmFlags) bootPCFirmware(out *vm, img *image.Image) (bool, error) {
	name := v.spec.Firmware
	if name == "" && v.spec.Kernel == "" && img != nil {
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
		out.config.Boot, err = loader.UEFI(f.Code, f.Data)
	} else if err == nil {
		out.config.Boot, err = loader.BIOS(f.Code, f.Data)
	}
	if err != nil {
		return false, fmt.Errorf("firmware %s: %w; give --firmware uefi or --firmware bios", path, err)
	}
	if img != nil && img.Manifest.Kind != image.KindImport && v.spec.CDROM == "" {
		fmt.Fprintln(os.Stderr, "tandem: an image that tandem built has no boot loader unless you installed one: if the firmware boots nothing, leave out --firmware")
	}
	out.config.Arch = core.AMD64
	return true, nil
}

// checkPCFirmware refuses the settings that x86-64 firmware can't be combined with.
func (v *vmFlags) checkPCFirmware(img *image.Image) error {
	if err := vmspec.CheckPCFirmware(v.spec); err != nil {
		return usageError{err}
	}
	switch {
	case v.version != 0 && v.version < machine.FirmwareVersion:
		return usageError{fmt.Errorf("--machine-version %d has no UEFI or BIOS firmware: choose %d or later", v.version, machine.FirmwareVersion)}
	case img != nil && img.Manifest.Arch() != image.AMD64:
		return usageError{fmt.Errorf("UEFI and BIOS firmware are for amd64 guests, and the image is for %s: leave out --firmware", img.Manifest.Arch())}
	}
	return nil
}

const variablesUsage = "with --firmware uefi: file that keeps the UEFI variables between runs; default: the first disk's path with .variables appended"

// openVariables opens the file with the UEFI variables of a VM of tandem run. There is none if no path is
// given and the first disk is not a regular file.
func (o *vm) openVariables(path string) error {
	if o.config.Variables() == nil {
		if path != "" {
			return usageError{errors.New("--variables works only with UEFI firmware: give --firmware uefi")}
		}
		return nil
	}
	i := slices.IndexFunc(o.slots, func(s site.Slot) bool { return s.Disk != "" && !s.ReadOnly })
	if path == "" && i >= 0 {
		if st, err := os.Stat(o.slots[i].Disk); err != nil || !st.Mode().IsRegular() {
			fmt.Fprintln(os.Stderr, "tandem: the UEFI variables will be lost when this VM ends, because its first disk is not a file: give --variables FILE to keep them")
			return nil
		}
		path = o.slots[i].Disk + image.VariablesSuffix
	}
	if path == "" {
		return nil
	}
	file, err := process.OpenVariableFile(path)
	if err != nil {
		return fmt.Errorf("UEFI variables %s: %w; name another file with --variables", path, err)
	}
	o.variables = file
	return nil
}

// loadVariables gives a machine that is about to boot the variables of its last run.
func (o *vm) loadVariables(path string) error {
	if err := o.openVariables(path); err != nil {
		return err
	}
	p := o.described()
	err := p.LoadVariables(o.variables, "")
	o.config = p.Machine
	return err
}
