// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"tandem/host/filedisk"
	"tandem/host/nbd"
	"tandem/host/process"
	"tandem/host/site"
	"tandem/image"
	"tandem/machine"
	"tandem/machine/core"
	"tandem/machine/event"
	"tandem/machine/loader"
	"tandem/netswitch"
	"tandem/registry"
	"tandem/vmspec"
	"tandem/world"
)

// vmFlags describe a virtual machine on the command line.
type vmFlags struct {
	engineFlags
	discDir   string
	version   machineVersion
	elf       string
	variables string // the file of --variables
	forwards  []string
	name      string
	identity  string  // from which the UUID is derived, if not from the name
	capacity  uint64  // of disks that may not be asked, or 0
	mac       [6]byte // of the network device, if it does not follow from the name
}

// add defines the flags of a command that runs a VM: its settings, and flags that make no sense in a cluster.
func (v *vmFlags) add(f *pflag.FlagSet, in vmspec.Commands) {
	v.addFor(f, in)
	f.Uint32Var((*uint32)(&v.version), "machine-version", 0, versionUsage)
	f.StringVar(&v.elf, "elf", "", "bare-metal RISC-V ELF program to run in M-mode")
	f.StringArrayVar(&v.forwards, "forward", nil, "forward a TCP port of the host to the guest, as HOST:PORT:GUESTPORT; may be repeated")
	f.StringVar(&v.discDir, "cdrom-dir", "", discDirUsage)
	f.StringVar(&v.name, "name", "vm", "name of the VM, from which its MAC address is derived")
}

// vm is what the flags come to.
type vm struct {
	config  machine.Config
	slots   []site.Slot
	program loader.Program // of --elf
	console event.DeviceID // on the terminal
	name    string
	loader  *process.Loader // if the disk says what starts

	resetOnCrash bool                  // under tandem run
	variables    process.VariableStore // under tandem run; nil if they are not kept
}

// build reads the files and lays out the machine. The settings must have been checked.
func (v *vmFlags) build(img *image.Image) (vm, error) {
	var out vm
	if n := len(v.name); n < 1 || n > 255 {
		return out, usageError{fmt.Errorf("--name has %d bytes: give a name of 1 to 255 bytes", n)}
	}
	out.name = v.name
	if err := v.exclusive(img != nil); err != nil {
		return out, err
	}
	if err := v.version.check(); err != nil {
		return out, err
	}
	seed := make([]byte, 64)
	rand.Read(seed)
	out.config = machine.Config{Version: uint32(v.version), AVX512: v.spec.AVX512, Harts: v.spec.CPUs, RAM: uint64(v.spec.Memory),
		Levels: pageTableLevels[v.spec.MMU], Wall: uint64(time.Now().UnixNano()), Seed: seed, Append: v.spec.Append}
	if v.spec.Target > 0 {
		out.config.Balloon = uint64(v.spec.Memory - v.spec.Target)
	}
	out.config.UUID = vmspec.UUID(v.spec, cmp.Or(v.identity, v.name))
	pcFirmware, err := v.bootPCFirmware(&out, img)
	if err != nil {
		return out, err
	}
	disks := v.spec.Disks
	if img != nil && !pcFirmware {
		out.loader = v.loader(img)
		if v.spec.Firmware == "" && v.spec.Kernel == "" {
			v.spec.Firmware = img.Firmware
		}
		v.spec.Kernel, v.spec.Initrd = orElse(v.spec.Kernel, img.Kernel), orElse(v.spec.Initrd, img.Initrd)
		out.config.Append = strings.TrimSpace(img.Append + " " + v.spec.Append)
	}
	if img != nil {
		if img.Disk != "" {
			disks = append([]registry.Disk{registry.Disk(img.Disk)}, disks...)
		}
		if img.Seed != "" {
			disks = append(disks, registry.Disk(img.Seed))
		}
	}
	if !pcFirmware {
		if err := v.boot(&out, img); err != nil {
			return out, err
		}
	}
	if err := v.checkArch(out.config.Arch, img); err != nil {
		return out, err
	}
	if v.spec.AVX512 && out.config.Arch != core.AMD64 {
		return out, usageError{fmt.Errorf("--avx512 is only for amd64 guests, and this guest is for %v: leave out the flag", out.config.Arch)}
	}
	if n := len(disks); n > maxDisks {
		return out, usageError{fmt.Errorf("%d disks are too many: give at most %d", n, maxDisks)}
	}
	for i, d := range disks {
		size := v.capacity
		if i < len(v.spec.Sizes) { // a cluster's record has them, and its VMs do not use the disk of an image
			size = cmp.Or(v.spec.Sizes[i], size)
		}
		if err := out.addDisk(string(d), fmt.Sprintf("tandem-%d", i), size); err != nil {
			return out, err
		}
	}
	if v.elf == "" {
		if err := v.addNetwork(&out); err != nil {
			return out, err
		}
		out.add(machine.Device{Kind: machine.RNGDevice}, site.Slot{})
	}
	v.addConsole(&out)
	if err := v.addCDROM(&out); err != nil {
		return out, err
	}
	if excess := len(out.slots) - core.Slots; excess > 0 {
		return out, usageError{vmspec.TooManyDevices(excess)}
	}
	return out, nil
}

// described is what a process must know of it.
func (o *vm) described() process.VM {
	return process.VM{Name: o.name, Machine: o.config, Slots: o.slots, Console: o.console, Loader: o.loader}
}

func (o *vm) add(d machine.Device, s site.Slot) {
	o.config.Devices = append(o.config.Devices, d)
	o.slots = append(o.slots, s)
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

	flushOne bool // a flush does not wait for the backup, which is the default unless a cluster manages the disk
}

// diskOptions are what --disk may say after the path.
var diskOptions = map[string]func(d *disk){
	"reads=log":       func(d *disk) { d.reads = false },
	"reads=backup":    func(d *disk) { d.reads = true },
	"mode=shared":     func(d *disk) { d.mode = event.SharedDisk },
	"mode=replicated": func(d *disk) { d.mode = max(d.mode, event.ReplicatedDisk) },
	"flush=one":       func(d *disk) { d.flushOne = true },
	"flush=both":      func(d *disk) { d.mode = event.ReplicatedFlush },
	"io=" + ioCached:  func(d *disk) {},
	"io=" + ioDirect:  func(d *disk) { d.direct = true },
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
			return d, fmt.Errorf("--disk %s: choose reads=log or backup, mode=shared or replicated, flush=one or both, io=cached or direct, format=raw, writers=one or many", s)
		case name == "size":
			if d.size, err = parseSize(value); err != nil {
				return d, fmt.Errorf("--disk %s: %w", s, err)
			}
		default:
			return d, nil // a comma of the path
		}
		d.url = d.url[:i]
	}
}

func (o *vm) addDisk(s, serial string, size uint64) error {
	d, err := parseDisk(s)
	if err != nil {
		return usageError{err}
	}
	url := d.url
	if url == registry.EmptyDrive {
		o.add(machine.Device{Kind: machine.DiskDevice, Serial: serial}, site.Slot{Drive: true})
		return nil
	}
	if d.size > 0 {
		size = d.size
	}
	if world.IsReplicated(url) {
		return o.addReplicated(d, serial, size)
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
	slot := site.Slot{Disk: url, Reads: d.reads, Mode: d.mode, Direct: d.direct, Raw: d.raw, Many: d.many}
	if d.mode.Own() {
		slot.Size = size
	}
	o.add(machine.Device{Kind: machine.DiskDevice, Capacity: size, Serial: serial, Disk: d.mode}, slot)
	return nil
}

// addReplicated adds a replicated disk that a cluster manages.
func (o *vm) addReplicated(d disk, serial string, size uint64) error {
	if size == 0 {
		return usageError{fmt.Errorf("--disk %s: only a cluster can manage this kind of disk: use tandem create --disk replicated", d.url)}
	}
	mode := event.ReplicatedFlush
	if d.flushOne {
		mode = event.ReplicatedDisk
	}
	o.add(machine.Device{Kind: machine.DiskDevice, Capacity: size, Serial: serial, Disk: mode}, site.Slot{Disk: d.url, Reads: d.reads, Size: size})
	return nil
}

// addConsole chooses the console that the terminal belongs to.
func (v *vmFlags) addConsole(o *vm) {
	o.console = event.UART
	if v.spec.Terminal == vmspec.TerminalVirtio {
		o.console = event.DeviceID(len(o.slots))
		o.add(machine.Device{Kind: machine.ConsoleDevice}, site.Slot{})
	}
}

// maxDisks leaves slots for the network and the random numbers.
const maxDisks = core.Slots - 2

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

// parseSize reads bytes with an optional K, M, G or T, powers of 1024.
func parseSize(s string) (uint64, error) { return vmspec.ParseSize(s) }

// sizeOf reads what a flag gives as a size.
func sizeOf(flag, text string) (uint64, error) {
	n, err := parseSize(text)
	if err != nil {
		return 0, usageError{fmt.Errorf("--%s %s: %w", flag, text, err)}
	}
	return n, nil
}

func orElse(a, b string) string {
	if a != "" {
		return a
	}
	return b
}
