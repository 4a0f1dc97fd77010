// SPDX-License-Identifier: Apache-2.0

package assemble

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"
	"uuid"

	"github.com/spf13/pflag"

	"tandem/internal/cluster/vmspec"
	"tandem/internal/host"
	"tandem/internal/host/process"
	"tandem/internal/host/ram"
	"tandem/internal/host/site"
	"tandem/internal/host/snapshot"
	"tandem/internal/image"
	"tandem/internal/machine"
	"tandem/internal/machine/core"
	"tandem/internal/machine/event"
)

// fixed are the flags whose matter a snapshot has decided.
var fixed = []string{"cpus", "memory", "memory-target", "mmu", "machine-version", "avx512", "ignore-msrs", "guest-agent", "cpu-model", "kernel", "initrd", "append", "firmware", "boot-order", "uuid", "serial-number", "rtc", "elf", "record", "signature"}

// KeepClockFlag names the flag that leaves a resumed guest at the date of its snapshot.
const KeepClockFlag = "keep-clock"

// Resume restores the machine of a snapshot, with new disks that hold what its disks held:
// the snapshot itself stays as it is.
func (v *Settings) Resume(path string, image bool, flags *pflag.FlagSet) (out VM, m *machine.Machine, memory *ram.RAM, err error) {
	for _, name := range fixed {
		if flags.Changed(name) {
			return out, nil, nil, usageError{fmt.Errorf("--%s cannot be used with --snapshot, which resumes the saved machine unchanged: leave out the flag", name)}
		}
	}
	if image {
		return out, nil, nil, usageError{errors.New("--snapshot resumes a saved machine and boots no image: leave out the IMAGE")}
	}
	in, err := snapshot.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return out, nil, nil, fmt.Errorf("--snapshot %s: no such snapshot; give DIRECTORY/NAME, as 'tandem snapshot list VM' prints it", path)
	} else if err != nil {
		return out, nil, nil, fmt.Errorf("--snapshot %s: %w", path, host.Why(err))
	}
	defer in.Close()
	m, err = machine.Restore(in, func(size uint64) (b []byte, err error) {
		if memory, err = ram.New(size); err != nil {
			return nil, err
		}
		return memory.Bytes(), nil
	})
	if err == nil {
		out, err = v.rewire(path, m.Config())
		out.Loader = v.loaderOf(out.Described())
	}
	if err == nil {
		err = out.openVariables(v.Variables)
	}
	if err == nil {
		err = m.Reconnect(out.Config)
	}
	if keep, _ := flags.GetBool(KeepClockFlag); err == nil && !keep {
		err = m.CatchUp(uint64(time.Now().UnixNano()))
	}
	if err != nil {
		if memory != nil {
			memory.Close()
		}
		return out, nil, nil, fmt.Errorf("--snapshot %s: %w", path, err)
	}
	m.BeginGeneration(uuid.New())
	return out, m, memory, nil
}

// rewire finds other ends for the devices of a machine that goes on here.
func (v *Settings) rewire(path string, cfg machine.Config) (out VM, err error) {
	out.name, out.Config, out.console = v.Name, cfg, event.UART
	cards, err := v.reconnect(cfg.Devices)
	if err != nil {
		return out, err
	}
	out.Config.Devices = slices.Clone(cfg.Devices)
	drives := cfg.CDROMs()
	if n := len(drives); n < machine.MaxCDROMs && *v.Spec.CDROMs()[n] != "" {
		return out, usageError{fmt.Errorf("the saved machine has no CD-ROM drive for %s: leave out the flag", cdromFlags[n])}
	}
	disks := v.Spec.Disks
	var made []string
	defer func() {
		for _, file := range made {
			if err != nil {
				os.Remove(file)
			}
		}
	}()
	for i, d := range cfg.Devices {
		var slot site.Slot
		switch {
		case d.Kind == machine.DiskDevice && d.Capacity == 0:
			slot.Drive = true
		case d.Kind == machine.DiskDevice:
			if len(disks) == 0 {
				return out, usageError{fmt.Errorf("the snapshot has a disk of %d MiB in slot %d: give one --disk FILE for each disk, naming a new file to copy it to", d.Capacity>>20, i)}
			}
			slot.Disk, slot.ReadOnly = disks[0].String(), d.ReadOnly
			if err := snapshot.CopyDisk(path, event.DeviceID(i), disks[0].String()); errors.Is(err, fs.ErrExist) {
				return out, usageError{fmt.Errorf("--disk %s exists: name a new file to copy the snapshot's disk to", disks[0])}
			} else if err != nil {
				return out, err
			}
			made, disks = append(made, disks[0].String()), disks[1:]
		case d.Kind == machine.CDROMDevice:
			if out.Config.Devices[i], slot, err = v.resumedCDROM(slices.Index(drives, event.DeviceID(i)), d); err != nil {
				return out, err
			}
		case d.Kind == machine.NetDevice:
			slot, cards = cards[0], cards[1:]
		case d.Kind == machine.ConsoleDevice && v.Spec.Terminal == vmspec.TerminalVirtio:
			out.console = event.DeviceID(i)
		}
		out.Slots = append(out.Slots, slot)
	}
	if len(disks) > 0 {
		return out, usageError{fmt.Errorf("--disk %s: the snapshot has only %d disks; give one --disk for each", disks[0], len(made))}
	}
	return out, nil
}

// loaderOf finds out whether a machine has started what the boot loader on its disk chooses: then that is asked again
// when it is reset. A snapshot doesn't know the image, but the machine's command line tells.
func (v *Settings) loaderOf(p process.VM) *process.Loader {
	i := slices.IndexFunc(p.Machine.Devices, func(d machine.Device) bool { return d.Kind == machine.DiskDevice })
	if i < 0 || p.Slots[i].Disk == "" || p.Machine.Arch != core.AMD64 || p.Machine.Boot.Mode.PCFirmware() {
		return nil
	}
	disk, err := os.Open(p.Slots[i].Disk)
	if err != nil {
		return nil
	}
	defer disk.Close()
	for _, fixed := range []bool{true, false} {
		m := image.Manifest{Loader: "its disk", Mended: fixed, Append: p.Machine.Append}
		start, err := findStart.Run(context.Background(), m, io.NewSectionReader(disk, 0, int64(p.Machine.Devices[i].Capacity)))
		if err != nil {
			return nil
		}
		if words, ours := strings.CutPrefix(p.Machine.Append+" ", start.Append+" "); ours {
			m.Words = strings.TrimSpace(words)
			return v.loader(&image.Image{Manifest: m})
		}
	}
	return nil
}
