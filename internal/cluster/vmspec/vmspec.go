// SPDX-License-Identifier: Apache-2.0

// Package vmspec defines each setting of a VM once: its flag, JSON field, default, help and validation.
//
// The values are the fields of a client.Spec. Commands take their flags from Settings, and the daemon
// validates a Spec with Check and passes it to a replica as one JSON file. docs/internals/extending.md says how to
// add a setting.
//
// # Why are a VM's settings a table?
//
// Commands that each define their own flags drift apart. vmspec.Settings defines each setting once, and the daemon
// passes a replica the whole spec as a file, so there is no list of fields to forget one in. Defaults are mostly left
// out of a VM's record, because older daemons refuse unknown fields and the best engine depends on the host.
//
// # Why does a VM adopt an imported machine's hardware only when it is created?
//
// Afterwards tandem set and tandem clone change the VM's record, and a clone must not get the image's MAC addresses
// back. The old networks and VLANs are only listed, because a bridge of the new hosts may already be inside that VLAN.
package vmspec

import (
	"errors"
	"fmt"
	"time"

	"tandem/client"
	"tandem/internal/base/bytesize"
	"tandem/internal/core/ft"
	"tandem/internal/host/codemem"
	"tandem/internal/machine/catalog"
)

// Commands is a set of the commands that take settings.
type Commands uint8

// The commands that take settings.
const (
	Run     Commands = 1 << iota // tandem run
	Replay                       // tandem replay
	Replica                      // tandem replica primary and backup
	Create                       // tandem create
	Set                          // tandem set

	anyVM  = Run | Replica | Create // the settings of every VM
	pair   = Replica | Create | Set // the settings of fault tolerance
	engine = anyVM | Replay | Set   // the settings that the guest cannot observe
)

// Values of the settings engine, terminal and on-crash.
const (
	EngineInterpreter = "interpreter"
	EngineJIT         = "jit"
	EngineKVM         = "kvm"

	TerminalUART   = "uart"
	TerminalVirtio = "virtio"

	OnCrashReport = "report"
	OnCrashReset  = "reset"
)

// Topic is the heading under which the help of a command lists a flag.
type Topic string

// The topics.
const (
	Boot       Topic = "What the VM boots"
	Hardware   Topic = "Virtual hardware"
	Execution  Topic = "The engine"
	Protection Topic = "Fault tolerance"
	Placement  Topic = "Placement and monitoring"
	History    Topic = "The archive"
)

// Reach says what a user can gain access to by choosing a setting. It decides whether a limited token may change the setting.
type Reach uint8

// The reaches.
const (
	Unjudged  Reach = iota // closed to all tokens with limits
	Harmless               // nothing, or the daemon checks each value, as it does for disks and networks
	IntoGuest              // the setting can decide what runs in the guest, as init=/bin/sh, a boot from the network or cloud-init's address does
	IntoHost               // the setting names a file of a host, or takes a host's CPUs from other VMs
)

// ReachOf returns the reach of a field of client.Spec, by its name in JSON.
func ReachOf(field string) Reach {
	for _, t := range Settings {
		if field == t.JSON || field == t.More && field != "" {
			return t.Reach
		}
	}
	return map[string]Reach{"arch": Harmless, "disk_sizes": Harmless, "pins": IntoHost}[field] // these are no settings
}

// Setting describes one field of client.Spec.
type Setting struct {
	Flag  string
	Short string   // the flag's one-letter form, if it has one
	JSON  string   // the field's name in JSON
	More  string   // the name of a list that takes the further values of a repeated flag, if JSON holds only the first
	In    Commands // the commands that have the flag
	Unit  Unit
	Reach Reach
	Topic Topic

	// Default is written as on the command line. A cluster's record of a VM holds it only if Recorded
	// is set. Otherwise the field stays empty, so that older daemons accept the record, and each host
	// uses its own default.
	Default  string
	Recorded bool
	Help     string

	ClusterDefault string // replaces Default for create
	ClusterHelp    string // replaces Help for create and set

	// OnlyOff says that the setting can be changed only while the VM is off, because a new backup must
	// have the same value as the running primary.
	OnlyOff bool
	// OnlyOffFor says the same of a change from or to this value.
	OnlyOffFor string

	// NamesValue is for a setting with several values. It says that the errors of Check begin with the value that is wrong.
	NamesValue bool

	Choices []string
	Check   func(*client.Spec) error // its error gives the remedy; the flag and the value are added
}

// Settings are all settings of a VM.
var Settings = []Setting{
	// What the VM boots.
	{Flag: "image", JSON: "image", In: Replica | Create, Topic: Boot, Reach: Harmless, Help: "image to boot; give its disk with --disk",
		ClusterHelp: "name of an image, or the path of its directory; only one host needs to have it"},
	{Flag: "kernel", JSON: "kernel", In: anyVM, Topic: Boot, Reach: IntoHost, Help: "Linux kernel to boot: an Image file for riscv64, or a vmlinuz file for amd64",
		ClusterHelp: "path of a Linux kernel to boot; only one host needs to have it"},
	{Flag: "initrd", JSON: "initrd", In: anyVM, Topic: Boot, Reach: IntoHost, Help: "initial RAM disk"},
	{Flag: "append", JSON: "append", In: anyVM | Set, Topic: Boot, Reach: IntoGuest, OnlyOff: true, Help: "kernel command line"},
	{Flag: "firmware", JSON: "firmware", In: anyVM, Topic: Boot, Reach: Harmless,
		Help: "uefi or bios, to boot an x86-64 guest from its own disk; or a file of RISC-V firmware (OpenSBI or U-Boot) to start in M-mode"},
	{Flag: "cdrom", JSON: "cdrom", In: anyVM | Set, Topic: Boot, Reach: Harmless, OnlyOff: true,
		Help:        "ISO image for the CD-ROM drive, or empty for a drive without a disc; needs --firmware uefi or bios",
		ClusterHelp: "ISO image for the CD-ROM drive, which only one host needs to have, or empty for a drive without a disc; tandem cdrom changes the disc while the VM runs"},
	{Flag: "second-cdrom", JSON: "second_cdrom", In: anyVM | Set, Topic: Boot, Reach: Harmless, OnlyOff: true, Check: checkSecondCDROM,
		Help: "like --cdrom, for a second drive, such as one with drivers or an answer file for an installer"},
	{Flag: "boot-order", JSON: "boot_order", In: anyVM | Set, Topic: Boot, Reach: IntoGuest, Check: checkBootOrder,
		Help: "devices that the firmware boots from: disk, cdrom and network, in order and separated by commas; default: disk,cdrom"},

	// Its virtual hardware.
	{Flag: "cpus", JSON: "cpus", In: anyVM | Set, Topic: Hardware, Reach: Harmless, Default: "1", Recorded: true, Check: checkCPUs, Help: "number of vCPUs"},
	{Flag: "memory", Short: "m", JSON: "memory", In: anyVM | Set, Topic: Hardware, Reach: Harmless, Unit: Bytes, Default: "512M", Recorded: true, Check: checkMemory,
		Help: "guest memory, in bytes or with K, M or G"},
	{Flag: "memory-target", JSON: "memory_target", In: anyVM | Set, Topic: Hardware, Reach: Harmless, Unit: Bytes, OnlyOff: true, Check: checkTarget,
		Help: "ask the guest to use only this much of its memory, and to return as much of the rest as it can"},
	// The machine version chooses the default.
	{Flag: "mmu", JSON: "mmu", In: anyVM | Set, Topic: Hardware, Reach: Harmless, OnlyOff: true, Choices: []string{"sv39", "sv48", "sv57"},
		Help:        "largest address translation mode of a RISC-V guest: sv39, sv48 or sv57. Without this flag a VM gets sv48, or sv57 with --machine-version 6",
		ClusterHelp: "largest address translation mode of a RISC-V guest: sv39, sv48 or sv57. Without this flag a VM gets sv48"},
	{Flag: "uuid", JSON: "uuid", In: anyVM | Set, Topic: Hardware, Reach: Harmless, OnlyOff: true, Check: checkUUID,
		Help: "UUID that an x86-64 guest finds in its SMBIOS tables; default: one that is unique to the VM and never changes"},
	{Flag: "serial-number", JSON: "serial_number", In: anyVM | Set, Topic: Hardware, Reach: IntoGuest, OnlyOff: true, Check: checkSerialNumber,
		Help: "serial number that an x86-64 guest finds in its SMBIOS tables; default: none"},
	{Flag: "rtc", JSON: "rtc", In: anyVM | Set, Topic: Hardware, Reach: Harmless, OnlyOff: true, Check: checkRTC,
		Help: "time zone of an x86-64 guest's hardware clock: utc (the default), local for that of the host, or a name such as Europe/Berlin"},
	{Flag: "avx512", JSON: "avx512", In: anyVM, Topic: Hardware, Reach: Harmless,
		Help: "give an x86-64 guest AVX-512, for faster cryptography and mathematics on hosts that support it"},
	{Flag: "ignore-msrs", JSON: "ignore_msrs", In: anyVM | Set, Topic: Hardware, Reach: Harmless, OnlyOff: true,
		Help: "let an x86-64 guest read zeros from model-specific registers that its vCPUs lack, and ignore its writes to them, instead of raising a fault"},
	{Flag: "disk", JSON: "disks", In: anyVM, Topic: Hardware, Reach: Harmless,
		Help: "FILE, nbd://HOST:PORT/EXPORT (nbds:// for TLS), or empty for a drive to attach a disk to later; may be repeated" + busHelp,
		ClusterHelp: "replicated, for a copy on each of the VM's hosts (with ',flush=one' nothing waits for the backup's flush; with ',flush=wait' the guest does, instead of its answers); " +
			"nbd://HOST:PORT/EXPORT on a tandem store (nbds:// for TLS); or block:DEVICE, a shared device with persistent reservations; " +
			"append ',size=20G' to set this disk's --disk-size; may be repeated" + busHelp},
	{Flag: "network", JSON: "network", More: "more_networks", In: anyVM | Set, Topic: Hardware, Reach: Harmless, Default: "user", ClusterDefault: "none", Recorded: true,
		Check: checkNetwork, NamesValue: true,
		Help:        "network connection: user, switch:ADDRESS[?tls-certificates=DIRECTORY], tap:NAME[,bridge=BRIDGE][,mtu=BYTES] or none" + cardsHelp,
		ClusterHelp: "network connection: route:ADDRESS[,ADDRESS][,PREFIX/BITS][,mtu=BYTES][,dns=ADDRESS], route:private, switch:ADDRESS[?tls-certificates=DIRECTORY], tap:NAME[,bridge=BRIDGE][,mtu=BYTES] (the same on every host) or none" + cardsHelp},
	{Flag: "allow", JSON: "allow", In: Replica | Create | Set, Topic: Hardware, Reach: Harmless, Check: checkAllow, NamesValue: true,
		Help: "what may reach the guest besides answers: tcp:PORT[-PORT], udp:PORT[-PORT], connect:PORT, icmp, ip:NUMBER or all, each with any number of " +
			",from=VM or ,from=ADDRESS[/BITS]; may be repeated; default: everything"},
	{Flag: "guest-agent", JSON: "guest_agent", In: anyVM | Set, Topic: Hardware, Reach: Harmless, Default: "true", OnlyOff: true,
		Help: "give QEMU's guest agent its port, and use it to freeze file systems for snapshots, to shut down, to set the clock and for tandem info"},
	{Flag: "guest-freeze", JSON: "guest_freeze", In: anyVM | Set, Topic: Hardware, Reach: Harmless, Default: "true", OnlyOff: true,
		Help: "have the guest agent freeze the file systems for a snapshot; turn it off for a guest that hangs on that"},
	{Flag: "terminal", JSON: "terminal", In: anyVM, Topic: Hardware, Reach: Harmless, Default: TerminalUART, Choices: []string{TerminalUART, TerminalVirtio},
		Help:        "guest console to connect to: uart (ttyS0) or virtio (hvc0)",
		ClusterHelp: "guest console to connect to and log: uart (ttyS0, the default) or virtio (hvc0)"},

	// The engine that executes it.
	{Flag: "engine", JSON: "engine", In: engine, Topic: Execution, Reach: Harmless, Default: DefaultEngine(), Choices: []string{EngineJIT, EngineInterpreter, EngineKVM}, OnlyOffFor: EngineKVM,
		Help:        "execution engine: jit (compiles frequently executed guest code), interpreter, or kvm (experimental; runs an x86-64 guest on the host's processors)",
		ClusterHelp: "execution engine: jit (the default on hosts that have one), interpreter, or kvm (experimental; runs an x86-64 guest on the hosts' processors)"},
	{Flag: "cpu-model", JSON: "cpu_model", In: anyVM | Set, Topic: Execution, Reach: Harmless, OnlyOff: true, Check: checkCPUModel,
		Help:        "with --engine kvm: the processor that the guest sees, as tandem doctor prints it; default: this host's",
		ClusterHelp: "with --engine kvm: the processor that the guest sees, as tandem doctor prints it; default: what the cluster's hosts share when the VM boots"},
	{Flag: "code-cache", JSON: "code_cache", In: engine, Topic: Execution, Reach: Harmless, Unit: Bytes, Default: bytesize.Format(min(256<<20, catalog.MaxCache)), Check: checkCodeCache,
		Help: "memory for translated code, in bytes or with K or M; the cache is flushed when it is full"},
	{Flag: "host-mmu", JSON: "host_mmu", In: engine, Topic: Execution, Reach: Harmless, Default: "true",
		Help: "use the host's MMU for the busy programs of an x86-64 guest; false is slower and gives identical results"},

	// The daemon records reset for a new VM. A record without the field is older than the setting.
	{Flag: "on-crash", JSON: "on_crash", In: anyVM | Set, Topic: Hardware, Reach: Harmless, Default: OnCrashReport, ClusterDefault: OnCrashReset, Choices: []string{OnCrashReport, OnCrashReset},
		Help: "what to do if the guest's kernel panics or its watchdog expires: report (and leave the guest as it is) or reset"},

	// Fault tolerance.
	{Flag: "failover-time", JSON: "failover_time", In: pair, Topic: Protection, Reach: IntoHost, Unit: Duration, Default: "0s",
		Check: checkFailoverTime,
		Help:  "how long a failover may take, from 40ms to 500ms; it chooses --timeout and --max-lag, and gives the copies the highest priority; 0 leaves those as they are"},
	{Flag: "host-cpus", JSON: "host_cpus", In: pair, Topic: Protection, Reach: IntoHost, Check: checkHostCPUs,
		Help: "CPUs of each host on which the VM's copies run, such as 2-3 or 2,6; default: any"},
	{Flag: "timeout", JSON: "timeout", In: pair, Topic: Protection, Reach: Harmless, Unit: Duration, Default: "300ms", OnlyOff: true, Check: checkTimeout,
		Help: "how long the other copy may be silent before it is considered failed"},
	{Flag: "max-lag", JSON: "max_lag", In: pair, Topic: Protection, Reach: Harmless, Unit: Duration, Default: "100ms", OnlyOff: true, Check: checkMaxLag,
		Help: "how far the backup may fall behind, from 20ms to 5s; a larger value speeds up a busy VM, but a failover can take that long"},
	{Flag: "max-delay", JSON: "max_delay", In: pair, Topic: Protection, Reach: Harmless, Unit: Duration, Default: "0s", Check: checkMaxDelay,
		Help: "with --engine kvm: how long an output may wait for others to share its checkpoint, up to 1s; a larger value gives a busy VM more throughput"},
	{Flag: "hang-timeout", JSON: "hang_timeout", In: pair, Topic: Protection, Reach: Harmless, Unit: Duration, Default: defaultHangTimeout.String(), Check: checkHangTimeout,
		Help: "how long the primary's disk may hang before the VM fails over, from 2s to 1h; a backup that holds the VM back for half as long is dropped"},
	{Flag: "on-divergence", JSON: "on_divergence", In: pair, Topic: Protection, Reach: Harmless, Default: "restart", Choices: []string{"restart", "continue"},
		Help: "what a backup does if it has diverged from the log and the primary is lost: restart (boot the VM from its disk) or continue"},
	{Flag: "disk-error", JSON: "disk_error", In: pair, Topic: Protection, Reach: Harmless, Default: "report", Choices: []string{"report", "stop"},
		Help: "what to do if a disk fails: report (pass the error to the guest) or stop (pause the VM until 'tandem replica ctl SOCKET resume'); a VM always waits for a full host"},
	{Flag: "clone-rate", JSON: "clone_rate", In: pair, Topic: Protection, Reach: Harmless, Unit: Bytes,
		Help: "bandwidth limit for copying the VM to a new backup, in bytes per second or with K, M or G; default: no limit"},

	// Placement and monitoring, which only daemons read.
	{Flag: "backups", JSON: "backups", In: Create | Set, Topic: Placement, Reach: Harmless, Default: "1", Choices: []string{"1", "2"},
		Help: "number of backups of a VM with FT: 1, or 2 to stay protected after the loss of a host; each needs a server of its own"},
	{Flag: "host", JSON: "host", In: Create | Set, Topic: Placement, Reach: Harmless, Help: "preferred host to start the VM on"},
	{Flag: "label", JSON: "labels", In: Create | Set, Topic: Placement, Reach: Harmless, Help: "label that the VM's hosts must have; may be repeated"},
	{Flag: "group", JSON: "groups", In: Create | Set, Topic: Placement, Reach: Harmless, Help: "anti-affinity group: primaries in the same group never share a host; may be repeated"},
	{Flag: "spread", JSON: "spread", In: Create | Set, Topic: Placement, Reach: Harmless, Default: "prefer", Recorded: true, Choices: []string{"prefer", "require"},
		Help: "whether the copies run in different failure domains: prefer or require"},
	{Flag: "start-order", JSON: "start_order", In: Create | Set, Topic: Placement, Reach: Harmless, Default: "0", Check: checkStartOrder,
		Help: "position when several VMs start, and in tandem cluster shutdown: VMs with lower numbers start first and are shut down last"},
	{Flag: "deletion-protection", JSON: "deletion_protection", In: Create | Set, Topic: Placement, Reach: Harmless,
		Help: "refuse to delete the VM or its detached disks, and to rewind it or restore a snapshot in place"},
	{Flag: "service-port", JSON: "service_port", In: Create | Set, Topic: Placement, Reach: Harmless,
		Help: "TCP port of the guest's service, which the hosts check; the VM moves if it answers only on its own host; 0 for none"},
	{Flag: "service-address", JSON: "service_address", In: Create | Set, Topic: Placement, Reach: Harmless, Check: checkServiceAddress,
		Help: "IP address at which clients reach the guest; its other addresses are then ignored; default: the hosts find it"},
	{Flag: "check", JSON: "checks", In: Create | Set, Topic: Placement, Reach: Harmless, Check: checkChecks, NamesValue: true,
		Help: "what a working service answers: tcp:PORT[,send=TEXT][,expect=TEXT], http[s][:PORT][/PATH][,status=CODE][,expect=TEXT][,host=NAME] " +
			"or dns[:PORT],query=NAME[,expect=ADDRESS]; each also takes name=NAME, period=5s, timeout=2s, failures=3, severity=warning and secret=NAME; may be repeated"},
	{Flag: "check-command", JSON: "check_commands", In: Create | Set, Topic: Placement, Reach: IntoGuest, Check: checkCheckCommands, NamesValue: true,
		Help: "command that the guest agent runs as a check, and that must exit with 0; it takes name, period, timeout, failures, severity and secret as --check does; may be repeated"},
	{Flag: "on-check-failure", JSON: "on_check_failure", In: Create | Set, Topic: Placement, Reach: Harmless,
		Default: Report, Choices: []string{Report, Reboot}, Check: checkOnCheckFailure,
		Help: "what to do if a check that has passed before keeps failing: report, or reboot (reset the guest, with growing pauses)"},
	{Flag: "start-timeout", JSON: "start_timeout", In: Create | Set, Topic: Placement, Reach: Harmless,
		Unit: Duration, Default: defaultStartTimeout.String(), Check: checkStartTimeout,
		Help: "how long the guest's services may take to start or recover, after each boot or outage, before a failing check resets the guest"},
	{Flag: "on-poweroff", JSON: "on_poweroff", In: Create | Set, Topic: Placement, Reach: Harmless, Default: Report, Choices: []string{Report, Start},
		Help: "what to do if the guest powers off and nobody has asked the cluster for that: report, or start (the VM again, with growing pauses)"},

	// Its archive.
	{Flag: "archive", JSON: "archive", In: Create | Set, Topic: History, Reach: Harmless, Check: checkArchive,
		Help: "name of the archive that keeps the VM's history, from tandem archive add; or none"},
	{Flag: "archive-keep", JSON: "archive_keep", In: Create | Set, Topic: History, Reach: Harmless, Unit: Duration, Default: defaultKeep, Check: checkArchiveKeep,
		Help: "how long the archive keeps every second, such as 12h or 7d"},
	{Flag: "archive-daily", JSON: "archive_daily", In: Create | Set, Topic: History, Reach: Harmless, Unit: Duration, Default: defaultDaily, Check: checkArchiveDaily,
		Help: "how long the archive keeps one moment of each day; 0 for none"},
	{Flag: "archive-verify", JSON: "archive_verify", In: Create | Set, Topic: History, Reach: Harmless, Unit: Duration, Default: defaultVerify, Check: checkArchiveVerify,
		Help: "how often a restore from the archive is rehearsed, which downloads the whole VM; 0 for never"},
}

// DefaultEngine is the fastest engine that this host has.
func DefaultEngine() string {
	if codemem.Supported() {
		return EngineJIT
	}
	return EngineInterpreter
}

func checkCPUs(s *client.Spec) error {
	if s.CPUs < 1 || s.CPUs > catalog.MaxHarts {
		return fmt.Errorf("choose 1 to %d vCPUs", catalog.MaxHarts)
	}
	return nil
}

func checkStartOrder(s *client.Spec) error {
	if s.StartOrder < -1000 || s.StartOrder > 1000 {
		return errors.New("choose -1000 to 1000")
	}
	return nil
}

func checkMemory(s *client.Spec) error {
	if !catalog.ValidRAM(uint64(s.Memory)) {
		return fmt.Errorf("choose a multiple of 4K from %d MiB to %d TiB", catalog.MinRAM>>20, catalog.MaxRAM>>40)
	}
	return nil
}

func checkTarget(s *client.Spec) error {
	if s.Target < 0 || s.Target > s.Memory {
		return fmt.Errorf("choose at most the VM's --memory, %s", bytesize.Format(s.Memory))
	}
	return nil
}

func checkCodeCache(s *client.Spec) error {
	if s.CodeCache < catalog.MinCache || s.CodeCache > catalog.MaxCache {
		return fmt.Errorf("choose %d KiB to %d MiB", catalog.MinCache>>10, catalog.MaxCache>>20)
	}
	return nil
}

var errDuration = errors.New("give a duration such as 300ms")

// checkTimeout applies the limits that ft.Config.Validate derives from the other intervals.
func checkTimeout(s *client.Spec) error {
	d, err := time.ParseDuration(s.Timeout)
	if err != nil {
		return errDuration
	}
	c := ft.Defaults()
	if least, limit := time.Duration(4*c.ProbeEvery), time.Duration(c.Stall); d < least || d >= limit {
		return fmt.Errorf("choose at least %v and less than %v", least, limit)
	}
	return nil
}

func checkMaxLag(s *client.Spec) error {
	d, err := time.ParseDuration(s.MaxLag)
	if err != nil {
		return errDuration
	}
	if ft.CheckLag(ft.Time(d)) != nil {
		return errors.New("choose 20ms to 5s")
	}
	return nil
}

func checkHangTimeout(s *client.Spec) error {
	d, err := time.ParseDuration(s.HangTimeout)
	if err != nil {
		return errDuration
	}
	if d < 2*time.Second || d > time.Hour {
		return errors.New("choose 2s to 1h")
	}
	return nil
}
