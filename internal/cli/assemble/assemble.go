// SPDX-License-Identifier: Apache-2.0

// Package assemble turns the settings of a VM into a machine: it reads the files that the VM boots, lays out the
// devices, and says what each of them is connected to. A daemon's replicas and tandem run both start here.
package assemble

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"syscall"
	"time"

	"tandem/internal/cluster/vmspec"
	"tandem/internal/host"
	"tandem/internal/host/nbd"
	"tandem/internal/host/process"
	"tandem/internal/host/site"
	"tandem/internal/host/volume"
	"tandem/internal/image"
	"tandem/internal/machine"
	"tandem/internal/machine/core"
	"tandem/internal/machine/event"
	"tandem/internal/machine/loader"
	"tandem/internal/machine/x86/cpumodel"
	"tandem/internal/services/filedisk"
	"tandem/internal/services/netswitch"
)

// Settings describe a virtual machine: its specification, and what makes no sense in a cluster.
type Settings struct {
	Spec vmspec.Spec     // the VM's settings
	In   vmspec.Commands // the command, which decides which of the settings it has

	DiscDir   string
	Version   machineVersion
	ELF       string
	Variables string // the file of --variables
	Forwards  []string
	Name      string
	identity  string  // from which the UUID is derived, if not from the name
	Capacity  uint64  // of disks that may not be asked, or 0
	mac       [6]byte // of the network device, if it does not follow from the name

	CPU cpumodel.Model // of this host, if the engine is KVM

	Files *host.Shelf // where the files that it boots are kept; may be nil
}

// usageError is an error in the way that the settings are combined.
type usageError struct{ error }

// IsUsage reports whether an error is one of the command line, rather than of a file or the host.
func IsUsage(err error) bool { return errors.As(err, new(usageError)) }

// VM is what the flags come to.
type VM struct {
	Config  machine.Config
	Slots   []site.Slot
	Program loader.Program // of --elf
	console event.DeviceID // on the terminal
	name    string
	Loader  *process.Loader // if the disk says what starts

	noFreeze bool

	ResetOnCrash bool                  // under tandem run
	SetClock     bool                  // the guest is resumed, and is to have the present date
	Variables    process.VariableStore // under tandem run; nil if they are not kept
}

// Build reads the files and lays out the machine. The settings must have been checked.
func (v *Settings) Build(img *image.Image) (VM, error) {
	var out VM
	if n := len(v.Name); n < 1 || n > 255 {
		return out, usageError{fmt.Errorf("--name has %d bytes: give a name of 1 to 255 bytes", n)}
	}
	out.name = v.Name
	if err := v.exclusive(img != nil); err != nil {
		return out, err
	}
	if err := v.Version.check(); err != nil {
		return out, err
	}
	seed := make([]byte, 64)
	rand.Read(seed)
	out.Config = machine.Config{Version: uint32(v.Version), AVX512: v.Spec.AVX512, IgnoreMSRs: v.Spec.IgnoreMSRs, Harts: v.Spec.CPUs, RAM: uint64(v.Spec.Memory),
		Levels: pageTableLevels[v.Spec.MMU], Wall: uint64(time.Now().UnixNano()), Seed: seed, Append: v.Spec.Append}
	out.Config.Agent = (v.Spec.GuestAgent == nil || *v.Spec.GuestAgent) && (v.Version == 0 || v.Version >= machine.HardwareVersion)
	out.noFreeze = v.Spec.GuestFreeze != nil && !*v.Spec.GuestFreeze
	if v.Spec.Target > 0 {
		out.Config.Balloon = uint64(v.Spec.Memory - v.Spec.Target)
	}
	out.Config.UUID = vmspec.UUID(v.Spec.PlainSettings, cmp.Or(v.identity, v.Name))
	zone, err := vmspec.Zone(v.Spec.PlainSettings)
	if err != nil {
		return out, usageError{fmt.Errorf("--rtc %s: %w", v.Spec.RTC, err)}
	}
	_, offset := time.Now().In(zone).Zone()
	out.Config.ClockOffset, out.Config.Serial = int32(offset), v.Spec.SerialNumber
	pcFirmware, err := v.bootPCFirmware(&out, img)
	if err != nil {
		return out, err
	}
	disks := v.Spec.Disks
	if img != nil && !pcFirmware {
		out.Loader = v.loader(img)
		if v.Spec.Firmware == "" && v.Spec.Kernel == "" {
			v.Spec.Firmware = img.Firmware
		}
		v.Spec.Kernel, v.Spec.Initrd = cmp.Or(v.Spec.Kernel, img.Kernel), cmp.Or(v.Spec.Initrd, img.Initrd)
		out.Config.Append = strings.TrimSpace(img.Append + " " + v.Spec.Append)
	}
	if img != nil {
		if img.Disk != "" {
			disks = vmspec.OnBuses(append([]volume.Disk{volume.Parse(img.Disk)}, disks...), v.Version.hardwareOf(img))
		}
		if img.Seed != "" {
			disks = append(disks, volume.Parse(img.Seed))
		}
	}
	if !pcFirmware {
		if err := v.boot(&out, img); err != nil {
			return out, err
		}
	}
	if err := v.checkArch(out.Config.Arch, img); err != nil {
		return out, err
	}
	if err := image.CheckCommandLine(image.Arch(out.Config.Arch.String()), out.Config.Append); err != nil && v.In == vmspec.Run {
		return out, usageError{err} // a replica checks when it boots, because it may only join a guest that runs
	}
	if v.Spec.AVX512 && out.Config.Arch != core.AMD64 {
		return out, usageError{fmt.Errorf("--avx512 is only for amd64 guests, and this guest is for %v: leave out the flag", out.Config.Arch)}
	}
	if err := v.chooseCPU(&out.Config); err != nil {
		return out, err
	}
	if n, most := len(disks), out.Config.Slots()-otherSlots; n > most {
		return out, usageError{fmt.Errorf("%d disks are too many: give at most %d", n, most)}
	}
	for i, d := range disks {
		if err := out.addDisk(d, fmt.Sprintf("tandem-%d", i), cmp.Or(d.Options().Size, d.Size, v.Capacity)); err != nil {
			return out, err
		}
	}
	if v.ELF == "" {
		if err := v.addNetwork(&out); err != nil {
			return out, err
		}
		out.add(machine.Device{Kind: machine.RNGDevice}, site.Slot{})
	}
	v.addConsole(&out)
	if err := v.addCDROM(&out); err != nil {
		return out, err
	}
	if excess := len(out.Slots) - out.Config.Slots(); excess > 0 {
		return out, usageError{vmspec.TooManyDevices(excess)}
	}
	if err := out.Config.CheckHardware(); err != nil {
		return out, usageError{err}
	}
	return out, nil
}

// Described is what a process must know of it.
func (o *VM) Described() process.VM {
	return process.VM{Name: o.name, Machine: o.Config, Slots: o.Slots, Console: o.console, Loader: o.Loader, NoFreeze: o.noFreeze}
}

func (o *VM) add(d machine.Device, s site.Slot) {
	o.Config.Devices = append(o.Config.Devices, d)
	o.Slots = append(o.Slots, s)
}

// addDisk adds a drive. It asks the disk for its size if that is 0.
func (o *VM) addDisk(d volume.Disk, serial string, size uint64) (err error) {
	options := d.Options()
	device := machine.Device{Kind: machine.DiskDevice, Serial: serial, Model: d.Model()}
	slot := site.Slot{Disk: d.Address(), Reads: options.BackupReads, FlushesWait: options.FlushWait}
	if d.IsReplicated() {
		options.Mode = event.ReplicatedDisk
	}
	if options.Mode.Own() && !options.FlushOne {
		options.Mode = event.ReplicatedFlush
	}
	switch err = d.CheckOptions(); {
	case err != nil:
	case d.IsEmpty():
		o.add(device, site.Slot{Drive: true})
		return nil
	case d.IsNew(), d.IsReplicated() && size == 0:
		err = errors.New("only a cluster can manage this kind of disk: use tandem create --disk replicated")
	case d.IsReplicated():
	case options.Mode.Own() && volume.IsShared(d.Volume()):
		err = errors.New("a replicated disk must be a local file of each host: give a file, or leave out mode=replicated and flush=both")
	case options.Direct && d.InStore():
		err = errors.New("io=direct does not apply to an NBD export: start its server with tandem store --io direct instead")
	case options.ManyWriters && !d.InStore():
		err = errors.New("writers=many works only with an export of tandem store: give an nbd:// address, or leave out the option")
	default:
		slot.Mode, slot.Direct, slot.Raw, slot.Many = options.Mode, options.Direct, options.Raw, options.ManyWriters
	}
	if err != nil {
		return usageError{fmt.Errorf("--disk %s: %w", d, err)}
	}
	if size == 0 {
		if size, err = diskSize(d); err != nil {
			return err
		}
	}
	if options.Mode.Own() {
		slot.Size = size
	}
	device.Capacity, device.Disk = size, options.Mode
	o.add(device, slot)
	return nil
}

// addConsole chooses the console that the terminal belongs to.
func (v *Settings) addConsole(o *VM) {
	o.console = event.UART
	if v.Spec.Terminal == vmspec.TerminalVirtio {
		o.console = event.DeviceID(len(o.Slots))
		o.add(machine.Device{Kind: machine.ConsoleDevice}, site.Slot{})
	}
}

// otherSlots are those that disks leave for the network and the random numbers.
const otherSlots = 2

// diskSize asks a disk for its size.
func diskSize(d volume.Disk) (uint64, error) {
	switch {
	case d.InStore():
		return nbdSize(d.Address())
	case volume.IsShared(d.Volume()):
		return d.Volume().Measure(context.Background())
	}
	f, err := filedisk.OpenFile(d.Address(), filedisk.Options{ReadOnly: true, Raw: d.Options().Raw})
	if err != nil {
		return 0, err
	}
	defer f.Close()
	return f.Size(), nil
}

// parseForward reads HOST:PORT:GUESTPORT.
func parseForward(s string, guest netip.Addr) (netswitch.Forward, error) {
	bad := fmt.Errorf("forward %q: give HOST:PORT:GUESTPORT, such as 127.0.0.1:8080:80", s)
	i := strings.LastIndexByte(s, ':')
	if i < 0 {
		return netswitch.Forward{}, bad
	}
	_, host, err := net.SplitHostPort(s[:i])
	if err != nil {
		return netswitch.Forward{}, bad
	}
	if _, err := strconv.ParseUint(host, 10, 16); err != nil {
		return netswitch.Forward{}, bad
	}
	port, err := strconv.ParseUint(s[i+1:], 10, 16)
	if err != nil || port == 0 {
		return netswitch.Forward{}, bad
	}
	return netswitch.Forward{Host: s[:i], Guest: netip.AddrPortFrom(guest, uint16(port))}, nil
}

// StorePatience is how long a store may take to tell a disk's size.
const StorePatience = 5 * time.Second

// nbdSize asks a server for the size of an export.
func nbdSize(url string) (uint64, error) {
	ctx, cancel := context.WithTimeout(context.Background(), StorePatience)
	defer cancel()
	d, err := nbd.Dial(ctx, url, 0, func() {})
	if errors.Is(err, nbd.ErrFenced) { // a protected VM has it: who only reads may look
		d, err = nbd.DialReader(ctx, url, func() {})
	}
	switch {
	case ctx.Err() != nil:
		return 0, fmt.Errorf("disk %s: no NBD server answered there for %v; check that tandem store is running and reachable", url, StorePatience)
	case errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.ENOENT):
		return 0, fmt.Errorf("%w; start tandem store, or correct the address", err)
	case err != nil:
		return 0, err
	}
	defer d.Close()
	return d.Size(), nil
}
