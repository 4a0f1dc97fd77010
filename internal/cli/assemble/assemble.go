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

	"tandem/client"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/core/world"
	"tandem/internal/host"
	"tandem/internal/host/nbd"
	"tandem/internal/host/process"
	"tandem/internal/host/site"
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
	Spec client.Spec     // the VM's settings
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
	out.Config.UUID = vmspec.UUID(v.Spec, cmp.Or(v.identity, v.Name))
	zone, err := vmspec.Zone(v.Spec)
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
			disks = vmspec.OnBuses(append([]client.Disk{client.Disk(img.Disk)}, disks...), v.Version.hardwareOf(img))
		}
		if img.Seed != "" {
			disks = append(disks, client.Disk(img.Seed))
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
		size := v.Capacity
		if i < len(v.Spec.Sizes) { // a cluster's record has them, and its VMs do not use the disk of an image
			size = cmp.Or(v.Spec.Sizes[i], size)
		}
		if err := out.addDisk(string(d), fmt.Sprintf("tandem-%d", i), size); err != nil {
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

// disk is what --disk says.
type disk struct {
	url    string
	reads  bool   // by the backup
	size   uint64 // in bytes, as a daemon knows it; 0 if it doesn't say
	mode   event.DiskMode
	direct bool // past the page cache
	raw    bool // whatever its first bytes look like
	many   bool // VMs may write to it
	bus    machine.Model

	flushOne  bool // a flush does not wait for the backup
	flushWait bool // the guest itself waits for the backup's flush
}

// diskOptions are what --disk may say after the path.
var diskOptions = map[string]func(d *disk){
	"reads=log":       func(d *disk) { d.reads = false },
	"reads=backup":    func(d *disk) { d.reads = true },
	"mode=shared":     func(d *disk) { d.mode = event.SharedDisk },
	"mode=replicated": func(d *disk) { d.mode = max(d.mode, event.ReplicatedDisk) },
	"flush=one":       func(d *disk) { d.flushOne = true },
	"flush=both":      func(d *disk) { d.mode = event.ReplicatedFlush },
	"flush=wait":      func(d *disk) { d.mode, d.flushWait = event.ReplicatedFlush, true },
	"io=cached":       func(d *disk) {},
	"io=direct":       func(d *disk) { d.direct = true },
	"format=raw":      func(d *disk) { d.raw = true },
	"writers=one":     func(d *disk) { d.many = false },
	"writers=many":    func(d *disk) { d.many = true },
}

// parseDisk reads PATH-OR-URL[,OPTION...].
func parseDisk(s string) (d disk, err error) {
	d.url = s
	for {
		i := strings.LastIndexByte(d.url, ',')
		if i < 0 {
			return d, nil
		}
		option := d.url[i+1:]
		set, known := diskOptions[option]
		switch name, value, _ := strings.Cut(option, "="); {
		case known:
			set(&d)
		case name == "reads" || name == "mode" || name == "flush" || name == "io" || name == "format" || name == "writers":
			return d, fmt.Errorf("--disk %s: choose reads=log or backup, mode=shared or replicated, flush=one, both or wait, io=cached or direct, format=raw, writers=one or many", s)
		case name == "bus":
			if d.bus, err = vmspec.Bus(value); err != nil {
				return d, fmt.Errorf("--disk %s: %w", s, err)
			}
		case name == "size":
			if d.size, err = vmspec.ParseSize(value); err != nil {
				return d, fmt.Errorf("--disk %s: %w", s, err)
			}
		default:
			return d, nil // a comma of the path
		}
		d.url = d.url[:i]
	}
}

func (o *VM) addDisk(s, serial string, size uint64) error {
	d, err := parseDisk(s)
	if err != nil {
		return usageError{err}
	}
	url := d.url
	if url == client.EmptyDrive {
		o.add(machine.Device{Kind: machine.DiskDevice, Serial: serial, Model: d.bus}, site.Slot{Drive: true})
		return nil
	}
	if d.size > 0 {
		size = d.size
	}
	if world.IsReplicated(url) {
		return o.addReplicated(d, serial, size)
	}
	if d.mode.Own() && !d.flushOne {
		d.mode = event.ReplicatedFlush
	}
	if d.mode.Own() && site.IsShared(url) {
		return usageError{fmt.Errorf("--disk %s: a replicated disk must be a local file of each host: give a file, or leave out mode=replicated and flush=both", s)}
	}
	if d.direct && nbd.IsURL(url) {
		return usageError{fmt.Errorf("--disk %s: io=direct does not apply to an NBD export: start its server with tandem store --io direct instead", s)}
	}
	if d.many && !nbd.IsURL(url) {
		return usageError{fmt.Errorf("--disk %s: writers=many works only with an export of tandem store: give an nbd:// address, or leave out the option", s)}
	}
	if size == 0 {
		if size, err = diskSize(url, d.raw); err != nil {
			return err
		}
	}
	slot := site.Slot{Disk: url, Reads: d.reads, Mode: d.mode, FlushesWait: d.flushWait, Direct: d.direct, Raw: d.raw, Many: d.many}
	if d.mode.Own() {
		slot.Size = size
	}
	o.add(machine.Device{Kind: machine.DiskDevice, Capacity: size, Serial: serial, Disk: d.mode, Model: d.bus}, slot)
	return nil
}

// addReplicated adds a replicated disk that a cluster manages.
func (o *VM) addReplicated(d disk, serial string, size uint64) error {
	if size == 0 {
		return usageError{fmt.Errorf("--disk %s: only a cluster can manage this kind of disk: use tandem create --disk replicated", d.url)}
	}
	mode := event.ReplicatedFlush
	if d.flushOne {
		mode = event.ReplicatedDisk
	}
	o.add(machine.Device{Kind: machine.DiskDevice, Capacity: size, Serial: serial, Disk: mode, Model: d.bus}, site.Slot{Disk: d.url, Reads: d.reads, FlushesWait: d.flushWait, Size: size})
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
func diskSize(url string, raw bool) (uint64, error) {
	if nbd.IsURL(url) {
		return nbdSize(url)
	}
	o := filedisk.Options{ReadOnly: true, Raw: raw}
	if device, ok := site.Device(url); ok {
		url, o.Shared = device, true
	}
	f, err := filedisk.OpenFile(url, o)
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
