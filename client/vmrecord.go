// SPDX-License-Identifier: Apache-2.0

package client

import (
	"time"
)

// VM is a virtual machine as operators want it.
type VM struct {
	VMRecord
	Spec Spec `json:"spec"`
}

// VMRecord is a VM without its Spec.
type VMRecord struct {
	Name     string `json:"name"`
	Revision int64  `json:"revision"`
	Power    bool   `json:"power"` // the VM should run
	Asked    int64  `json:"asked"` // revision in which Power was asked for
	// AskedByCluster equals Asked if tandem itself has asked. Such a start keeps the start order.
	AskedByCluster int64 `json:"asked_by_cluster,omitempty"`

	Told    int64     `json:"told,omitempty"`    // Unix time of the last request to start or protect the VM
	Deleted bool      `json:"deleted,omitempty"` // the VM is being deleted
	FT      bool      `json:"ft"`                // the VM should have a backup
	Made    time.Time `json:"made"`
	Move    *Move     `json:"move,omitempty"` // the newest that was asked for

	// GenerationID is the VM generation ID that its guest gets at each start. It is renewed when the VM's past is continued or
	// copied. If it is empty, the guest gets its UUID.
	GenerationID string `json:"generation_id,omitempty"`

	Detached    []DetachedDisk `json:"detached,omitempty"`
	DiskChanges []DiskChange   `json:"disk_changes,omitempty"` // the latest changes, the oldest first
	// The latest changes of disks, discs, links and the memory target; the last one is pending unless it is done or has an error.
	HardwareChanges []HardwareChange `json:"hardware_changes,omitempty"`
	Requests        []string         `json:"requests,omitempty"` // digests of the latest requests that had an Idempotency-Key

	FormerSnapshots []string `json:"former_snapshots,omitempty"` // that earlier VMs of this name had left when it was created

	Succession Succession `json:"succession,omitzero"`

	// Trial says that it was made from another VM's archive, and was not connected to a network of other VMs. It raises no alarm, unless
	// it gets a backup, an archive or a check.
	Trial bool `json:"trial,omitempty"`

	Variables Variables `json:"-"` // that a VM is created with; they are stored beside its record
}

// Move is an operator's wish to have a copy elsewhere, and what came of it.
type Move struct {
	Role  string `json:"role" jsonschema:"enum=primary,enum=backup"`
	To    string `json:"to"`
	From  string `json:"from,omitempty"` // the host of the backup that moves; empty: the cluster chooses
	Since int64  `json:"since"`          // Unix time
	Done  bool   `json:"done,omitempty"`
	Over  string `json:"over,omitempty"` // why the move was abandoned
}

// Ended reports that there is nothing left to do.
func (m Move) Ended() bool { return m.Done || m.Over != "" }

// Spec is a VM's hardware and where it may run. Paths are the same on every node. Package vmspec
// has the flags, defaults and limits of its fields.
type Spec struct {
	PlainSettings

	// Replicated (which becomes replicated:ID), nbd:// or nbds:// addresses, block:DEVICE, or `empty` for an empty drive.
	Disks []Disk   `json:"disks,omitempty"`
	Sizes []uint64 `json:"disk_sizes,omitempty"` // bytes, as a protected disk tells them to its owner only
	// The first network card: route:ADDRESS[,ADDRESS], route:private[,ADDRESS], switch:ADDRESS, tap:NAME[,bridge=BRIDGE][,mtu=BYTES] or none, with an
	// optional ,mac=ADDRESS and ,vlan=ID.
	Network      string   `json:"network,omitempty"`
	MoreNetworks []string `json:"more_networks,omitempty"` // The further network cards, written like network.
	// The rules of the VM's firewall, as for --allow. Without any, every packet reaches the guest.
	Allow  []string `json:"allow,omitempty"`
	Labels []string `json:"labels,omitempty"`

	Timeout      string `json:"timeout,omitempty"`       // detection timeout
	MaxLag       string `json:"max_lag,omitempty"`       // greatest execution lag, 20ms to 5s
	HangTimeout  string `json:"hang_timeout,omitempty"`  // how long the primary's disk may hang before the VM fails over, 2s to 1h
	FailoverTime string `json:"failover_time,omitempty"` // how long a failover may take; it chooses timeout and max_lag
	MaxDelay     string `json:"max_delay,omitempty"`     // On KVM, how long an output may wait for others to share its checkpoint, 0s to 1s.
	HostCPUs     string `json:"host_cpus,omitempty"`     // the CPUs of each host on which the copies run, such as 2-3

	ServiceAddress string   `json:"service_address,omitempty"` // that clients use; empty: the hosts find it
	Checks         []string `json:"checks,omitempty"`          // as for --check
	CheckCommands  []string `json:"check_commands,omitempty"`  // as for --check-command
	StartTimeout   string   `json:"start_timeout,omitempty"`   // how long the guest's services may take to start before a failing check resets it; the default is 30m

	Archive       string `json:"archive,omitempty"`        // the name of the archive that keeps the VM's history, or none
	ArchiveKeep   string `json:"archive_keep,omitempty"`   // how long it keeps every second; the default is 168h
	ArchiveDaily  string `json:"archive_daily,omitempty"`  // how long it keeps one moment of each day; the default is 720h, and 0s keeps none
	ArchiveVerify string `json:"archive_verify,omitempty"` // how often a restore is rehearsed; the default is 168h, and 0s is never
}

// PlainSettings are the settings of a Spec that need no parsing.
type PlainSettings struct {
	Image string `json:"image,omitempty"` // name of an image, or the path of its directory, on any one host
	// The guest's architecture; empty for riscv64. Hosts that cannot translate it are not chosen.
	Arch       string `json:"arch,omitempty" jsonschema:"enum=,enum=amd64"`
	AVX512     bool   `json:"avx512,omitempty"`      // gives an x86-64 guest AVX-512; hosts without AVX-512 are not chosen
	IgnoreMSRs bool   `json:"ignore_msrs,omitempty"` // an x86-64 guest reads zeros from MSRs that its vCPUs lack and its writes to them are ignored
	Kernel     string `json:"kernel,omitempty"`
	Initrd     string `json:"initrd,omitempty"`
	Append     string `json:"append,omitempty"`
	Firmware   string `json:"firmware,omitempty"` // `uefi` or `bios` for an x86-64 guest, or the path of a firmware file
	Pins       *Pins  `json:"pins,omitempty"`     // SHA-256 of the files that the VM boots, in hex. Without pins each host boots its own files of these names.
	CPUs       int    `json:"cpus"`
	Memory     int64  `json:"memory"`                  // bytes
	Target     int64  `json:"memory_target,omitempty"` // bytes of memory that the guest is asked to use (ballooning); 0 for all
	Service    uint16 `json:"service_port,omitempty"`  // TCP port of the guest to monitor; samples report whether it accepts connections
	Terminal   string `json:"terminal,omitempty" jsonschema:"enum=uart,enum=virtio"`
	// A change from or to kvm needs the VM to be off.
	Engine string   `json:"engine,omitempty" jsonschema:"enum=interpreter,enum=jit,enum=kvm"`
	Host   string   `json:"host,omitempty"`   // the host on which the VM should preferably start
	Groups []string `json:"groups,omitempty"` // anti-affinity
	Spread string   `json:"spread,omitempty" jsonschema:"enum=prefer,enum=require"`

	Backups int `json:"backups,omitempty" jsonschema:"minimum=1,maximum=2"` // Number of backups of a VM with FT. The default is 1.

	OnCheckFailure string `json:"on_check_failure,omitempty" jsonschema:"enum=report,enum=reboot"` // empty means report
	OnPowerOff     string `json:"on_poweroff,omitempty" jsonschema:"enum=report,enum=start"`       // likewise

	// After a shutdown of the cluster, VMs with lower numbers start first.
	StartOrder int `json:"start_order,omitempty" jsonschema:"minimum=-1000,maximum=1000"`

	// The VM and its detached disks are not deleted, and it is not rewound or restored in place. Changing this needs the role
	// admin.
	DeletionProtection bool `json:"deletion_protection,omitempty"`

	// Absolute path of the ISO image in the CD-ROM drive, or the word empty for a drive without a disc. Without this field the VM
	// has no drive.
	CDROM       string `json:"cdrom,omitempty"`
	SecondCDROM string `json:"second_cdrom,omitempty"` // like cdrom, for a second drive
	// Time zone of an x86-64 guest's hardware clock: utc, which is the default, local for that of the host on which it starts, or a
	// name such as Europe/Berlin.
	RTC          string `json:"rtc,omitempty"`
	SerialNumber string `json:"serial_number,omitempty" jsonschema:"maxLength=64"` // serial number in an x86-64 guest's SMBIOS tables
	// Disk, cdrom and network, separated by commas, in the order that the firmware tries them. The default is disk,cdrom.
	BootOrder    string `json:"boot_order,omitempty"`
	UUID         string `json:"uuid,omitempty"`                                                  // The UUID in the SMBIOS tables of an x86-64 guest. By default it is derived from the VM's name and creation time.
	MMU          string `json:"mmu,omitempty" jsonschema:"enum=sv39,enum=sv48,enum=sv57"`        // Largest address translation mode of a RISC-V guest.
	CodeCache    int64  `json:"code_cache,omitempty"`                                            // Bytes of memory for translated code.
	HostMMU      *bool  `json:"host_mmu,omitempty"`                                              // Whether an x86-64 guest may use the host's MMU. The default is true.
	GuestAgent   *bool  `json:"guest_agent,omitempty"`                                           // Whether the VM has a port for QEMU's guest agent. The default is true.
	GuestFreeze  *bool  `json:"guest_freeze,omitempty"`                                          // Whether the guest agent freezes the file systems for a snapshot. The default is true.
	OnDivergence string `json:"on_divergence,omitempty" jsonschema:"enum=restart,enum=continue"` // What a diverged backup does if the primary is lost.
	DiskError    string `json:"disk_error,omitempty" jsonschema:"enum=report,enum=stop"`         // What happens if a disk fails. A VM always waits for a full host.
	// What happens if the guest's kernel panics or its watchdog expires. A new VM gets reset; in an existing one, none means
	// report.
	OnCrash   string `json:"on_crash,omitempty" jsonschema:"enum=report,enum=reset"`
	CloneRate int64  `json:"clone_rate,omitempty"` // Limit in bytes per second for copying the VM to a new backup.

	CPUModel string `json:"cpu_model,omitempty"` // On KVM, the processor that the guest sees. The default is what the hosts share when the VM boots.
}

// EmptyDrive stands among Spec.Disks for a drive that a disk can be put into while the VM
// runs.
const EmptyDrive = "empty"
