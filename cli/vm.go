// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"tandem/host/filedisk"
	"tandem/host/nbd"
	"tandem/host/netswitch"
	"tandem/host/process"
	"tandem/host/site"
	"tandem/host/tap"
	"tandem/image"
	"tandem/machine"
	"tandem/machine/core"
	"tandem/machine/event"
	"tandem/machine/loader"
	"tandem/registry"
	"tandem/world"
)

// vmFlags describe a virtual machine on the command line.
type vmFlags struct {
	cpus     int
	memory   string
	target   string // of memory
	mmu      mmuMode
	version  machineVersion
	avx512   bool
	kernel   string
	initrd   string
	append   string
	firmware string
	elf      string
	disks    []string
	network  string
	forwards []string
	name     string
	engine   engineFlags
	terminal string
	capacity uint64  // of disks that may not be asked, or 0
	mac      [6]byte // of the network device, if it does not follow from the name
}

func (v *vmFlags) add(f *pflag.FlagSet) {
	f.IntVar(&v.cpus, "cpus", 1, "number of vCPUs")
	f.StringVarP(&v.memory, "memory", "m", "512M", "guest memory, in bytes or with K, M or G")
	f.StringVar(&v.target, "memory-target", "", "ask the guest to use only this much of its memory, and to return as much of the rest as it can")
	f.Var(&v.mmu, "mmu", mmuUsage)
	f.Uint32Var((*uint32)(&v.version), "machine-version", 0, versionUsage)
	f.BoolVar(&v.avx512, "avx512", false, avx512Usage)
	f.StringVar(&v.kernel, "kernel", "", "Linux kernel to boot: an Image file for riscv64, or a vmlinuz file for amd64")
	f.StringVar(&v.initrd, "initrd", "", "initial RAM disk")
	f.StringVar(&v.append, "append", "", "kernel command line")
	f.StringVar(&v.firmware, "firmware", "", "RISC-V firmware (OpenSBI or U-Boot) to start in M-mode")
	f.StringVar(&v.elf, "elf", "", "bare-metal RISC-V ELF program to run in M-mode")
	f.StringArrayVar(&v.disks, "disk", nil, "FILE, nbd://HOST:PORT/EXPORT (nbds:// for TLS), or empty for a drive to attach a disk to later; may be repeated")
	f.StringVar(&v.network, "network", "user", "network connection: user, switch:ADDRESS[?tls-certificates=DIRECTORY], tap:NAME[,bridge=BRIDGE][,mtu=BYTES] or none")
	f.StringArrayVar(&v.forwards, "forward", nil, "forward a TCP port of the host to the guest, as HOST:PORT:GUESTPORT; may be repeated")
	f.StringVar(&v.terminal, "terminal", terminalUART, "guest console to connect to: uart (ttyS0) or virtio (hvc0)")
	v.engine.add(f)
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
}

// build reads the files and lays out the machine.
func (v *vmFlags) build(img *image.Image) (vm, error) {
	var out vm
	ram, err := sizeOf("memory", v.memory)
	if err != nil {
		return out, err
	}
	out.config.RAM = ram
	if err := out.config.CheckRAM(); err != nil {
		return out, usageError{fmt.Errorf("--memory %s: %w", v.memory, err)}
	}
	if v.cpus < 1 || v.cpus > machine.MaxHarts {
		return out, usageError{fmt.Errorf("--cpus %d: choose 1 to %d", v.cpus, machine.MaxHarts)}
	}
	if n := len(v.name); n < 1 || n > 255 {
		return out, usageError{fmt.Errorf("--name of %d bytes: give 1 to 255", n)}
	}
	out.name = v.name
	if err := v.exclusive(img != nil); err != nil {
		return out, err
	}
	levels, err := v.mmu.levels()
	if err != nil {
		return out, err
	}
	if err := v.version.check(); err != nil {
		return out, err
	}
	seed := make([]byte, 64)
	rand.Read(seed)
	out.config = machine.Config{Version: uint32(v.version), AVX512: v.avx512, Harts: v.cpus, RAM: ram, Levels: levels, Wall: uint64(time.Now().UnixNano()), Seed: seed, Append: v.append}
	if v.target != "" {
		target, err := sizeOf("memory-target", v.target)
		if err != nil {
			return out, err
		}
		if target > ram {
			return out, usageError{fmt.Errorf("--memory-target %s: the machine has --memory %s", v.target, v.memory)}
		}
		out.config.Balloon = ram - target
	}
	disks := v.disks
	if img != nil {
		out.loader = v.loader(img)
		if v.firmware == "" && v.kernel == "" {
			v.firmware = img.Firmware
		}
		v.kernel, v.initrd = orElse(v.kernel, img.Kernel), orElse(v.initrd, img.Initrd)
		out.config.Append = strings.TrimSpace(img.Append + " " + v.append)
		if img.Disk != "" {
			disks = append([]string{img.Disk}, disks...)
		}
		if img.Seed != "" {
			disks = append(disks, img.Seed)
		}
	}
	if err := v.boot(&out, img); err != nil {
		return out, err
	}
	if err := v.checkArch(out.config.Arch, img); err != nil {
		return out, err
	}
	if v.avx512 && out.config.Arch != core.AMD64 {
		return out, usageError{fmt.Errorf("--avx512: a guest for %v has none: leave it out", out.config.Arch)}
	}
	if n := len(disks); n > maxDisks {
		return out, usageError{fmt.Errorf("%d disks: a machine takes at most %d, so leave some out", n, maxDisks)}
	}
	for i, d := range disks {
		if err := out.addDisk(d, fmt.Sprintf("tandem-%d", i), v.capacity); err != nil {
			return out, err
		}
	}
	if v.elf == "" {
		if err := v.addNetwork(&out); err != nil {
			return out, err
		}
		out.add(machine.Device{Kind: machine.RNGDevice}, site.Slot{})
	}
	return out, v.addConsole(&out)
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
		return usageError{fmt.Errorf("--disk %s: a replicated disk is a file of each host, not one that they share", s)}
	}
	if d.direct && nbd.IsURL(url) {
		return usageError{fmt.Errorf("--disk %s: how an export is read and written is its server's affair: start that with tandem store --io direct", s)}
	}
	if d.many && !nbd.IsURL(url) {
		return usageError{fmt.Errorf("--disk %s: writers=many is for an export of tandem store, which keeps the VMs apart", s)}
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
		return usageError{fmt.Errorf("--disk %s: such a disk belongs to a cluster: use tandem create --disk replicated", d.url)}
	}
	mode := event.ReplicatedFlush
	if d.flushOne {
		mode = event.ReplicatedDisk
	}
	o.add(machine.Device{Kind: machine.DiskDevice, Capacity: size, Serial: serial, Disk: mode}, site.Slot{Disk: d.url, Reads: d.reads, Size: size})
	return nil
}

// The guest's consoles.
const (
	terminalUART   = "uart"
	terminalVirtio = "virtio"
)

// addConsole chooses the console that the terminal belongs to.
func (v *vmFlags) addConsole(o *vm) error {
	switch v.terminal {
	case terminalUART:
		o.console = event.UART
	case terminalVirtio:
		o.console = event.DeviceID(len(o.slots))
		o.add(machine.Device{Kind: machine.ConsoleDevice}, site.Slot{})
	default:
		return usageError{fmt.Errorf("--terminal %s: choose uart or virtio", v.terminal)}
	}
	return nil
}

// etherMTU is what a network card carries unless it is told otherwise, in bytes.
const etherMTU = 1500

// networkIndex numbers a VM's network devices for their MAC addresses.
const networkIndex = 0

// maxDisks leaves slots for the network and the random numbers.
const maxDisks = core.Slots - 2

func (v *vmFlags) addNetwork(o *vm) error {
	if err := site.CheckNetwork(v.network); err != nil {
		return usageError{fmt.Errorf("--network %w", err)}
	}
	if len(v.forwards) > 0 && v.network != "user" {
		return usageError{errors.New("--forward is for --network user; a switch has forwards of its own, and a tap needs none")}
	}
	if v.network == "none" {
		return nil
	}
	mac := v.mac
	if mac == ([6]byte{}) {
		mac = site.MAC(v.name, networkIndex)
	}
	slot := site.Slot{Network: v.network, MAC: mac}
	for _, f := range v.forwards {
		fw, err := parseForward(f, site.GuestAddress())
		if err != nil {
			return usageError{err}
		}
		slot.Forwards = append(slot.Forwards, fw)
	}
	o.add(machine.Device{Kind: machine.NetDevice, MAC: mac, MTU: uint16(v.mtu())}, slot)
	return nil
}

// mtu is what the guest's driver must be told, 0 for its own choice.
func (v *vmFlags) mtu() int {
	device, isTap := strings.CutPrefix(v.network, "tap:")
	if !isTap {
		return 0
	}
	cfg, _ := tap.Parse(device) // as CheckNetwork did
	if mtu := tap.DeviceMTU(cfg); mtu != etherMTU {
		return mtu
	}
	return 0
}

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
	bad := fmt.Errorf("forward %q: want HOST:PORT:GUESTPORT, for instance 127.0.0.1:8080:80", s)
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
func parseSize(s string) (uint64, error) {
	shift := 0
	num := strings.TrimSuffix(strings.TrimSuffix(strings.ToUpper(s), "B"), "I")
	if n := len(num); n > 0 {
		if i := strings.IndexByte("KMGT", num[n-1]); i >= 0 {
			shift, num = 10*(i+1), num[:n-1]
		}
	}
	v, err := strconv.ParseUint(num, 10, 63-40)
	if shift == 0 {
		v, err = strconv.ParseUint(num, 10, 63)
	}
	if err != nil {
		return 0, errors.New("want a number of bytes, for instance 512M or 1G")
	}
	return v << shift, nil
}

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
