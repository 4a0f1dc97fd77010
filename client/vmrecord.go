// SPDX-License-Identifier: Apache-2.0

package client

import (
	"time"
)

// VM is a virtual machine as operators want it.
type VM struct {
	Name     string `json:"name"`
	Revision int64  `json:"revision"`
	Power    bool   `json:"power"`
	Asked    int64  `json:"asked"` // revision in which Power was asked for
	// AskedByCluster equals Asked if tandem itself has asked. Such a start keeps the start order.
	AskedByCluster int64 `json:"asked_by_cluster,omitempty"`

	Told    int64     `json:"told,omitempty"` // Unix time of the last order to start or protect it
	Deleted bool      `json:"deleted,omitempty"`
	FT      bool      `json:"ft"`
	Made    time.Time `json:"made"`
	Move    *Move     `json:"move,omitempty"` // the newest that was asked for
	Spec    Spec      `json:"spec"`

	// GenerationID is the VM generation ID that its guest gets at each start. It is renewed when the VM's past is continued or
	// copied. If it is empty, the guest gets its UUID.
	GenerationID string `json:"generation_id,omitempty"`

	Detached        []DetachedDisk   `json:"detached,omitempty"`
	DiskChanges     []DiskChange     `json:"disk_changes,omitempty"`     // the oldest first
	HardwareChanges []HardwareChange `json:"hardware_changes,omitempty"` // the latest ones, the oldest first
	Requests        []string         `json:"requests,omitempty"`         // digests of the latest ones that had an idempotency key

	Variables Variables `json:"-"` // that a VM is created with; they are stored beside its record
}

// Move is an operator's wish to have a copy elsewhere, and what came of it.
type Move struct {
	Role  string `json:"role"` // primary or backup
	To    string `json:"to"`
	From  string `json:"from,omitempty"` // the host of the backup that moves; empty: the cluster chooses
	Since int64  `json:"since"`          // Unix time
	Done  bool   `json:"done,omitempty"`
	Over  string `json:"over,omitempty"` // why it was given up
}

// Ended reports that there is nothing left to do.
func (m Move) Ended() bool { return m.Done || m.Over != "" }

// Spec is a VM's hardware and where it may run. Paths are the same on every node. Package vmspec
// has the flags, defaults and limits of its fields.
type Spec struct {
	Image       string   `json:"image,omitempty"`
	Arch        string   `json:"arch,omitempty"` // amd64, or empty for riscv64
	AVX512      bool     `json:"avx512,omitempty"`
	IgnoreMSRs  bool     `json:"ignore_msrs,omitempty"`
	Kernel      string   `json:"kernel,omitempty"`
	Initrd      string   `json:"initrd,omitempty"`
	Append      string   `json:"append,omitempty"`
	Firmware    string   `json:"firmware,omitempty"`
	Pins        *Pins    `json:"pins,omitempty"` // set by the daemon
	CPUs        int      `json:"cpus"`
	Memory      int64    `json:"memory"`                  // bytes
	Target      int64    `json:"memory_target,omitempty"` // of these, which the guest is asked to run in; 0: all
	Disks       []Disk   `json:"disks,omitempty"`
	Sizes       []uint64 `json:"disk_sizes,omitempty"` // bytes, as a protected disk tells them to its owner only
	Network     string   `json:"network,omitempty"`
	Service     uint16   `json:"service_port,omitempty"` // TCP port at which the guest is to answer; daemons look whether it does
	Terminal    string   `json:"terminal,omitempty"`
	Engine      string   `json:"engine,omitempty"`
	Timeout     string   `json:"timeout,omitempty"` // detection timeout
	MaxLag      string   `json:"max_lag,omitempty"` // greatest execution lag
	HangTimeout string   `json:"hang_timeout,omitempty"`
	Host        string   `json:"host,omitempty"` // preferred for its start
	Labels      []string `json:"labels,omitempty"`
	Groups      []string `json:"groups,omitempty"` // anti-affinity
	Spread      string   `json:"spread,omitempty"` // prefer or require

	FailoverTime string `json:"failover_time,omitempty"` // it replaces Timeout and MaxLag
	HostCPUs     string `json:"host_cpus,omitempty"`     // on which its copies run

	MoreNetworks []string `json:"more_networks,omitempty"` // the cards after the first; see Networks

	Backups int `json:"backups,omitempty"` // that it should have with FT; 0 means 1

	// What the operator expects of the guest. Package vmspec reads the checks.
	ServiceAddress string   `json:"service_address,omitempty"` // that clients use; empty: the hosts find it
	Checks         []string `json:"checks,omitempty"`
	CheckCommands  []string `json:"check_commands,omitempty"`
	OnCheckFailure string   `json:"on_check_failure,omitempty"` // empty means report
	OnPowerOff     string   `json:"on_poweroff,omitempty"`      // likewise
	StartTimeout   string   `json:"start_timeout,omitempty"`    // how long its services may take to start before it is reset

	StartOrder int `json:"start_order,omitempty"` // after a shutdown of the cluster, lower numbers start first

	DeletionProtection bool `json:"deletion_protection,omitempty"` // it is not deleted, nor rewound or restored in place

	CDROM        string `json:"cdrom,omitempty"`         // an ISO image, or EmptyDrive; empty: the VM has no CD-ROM drive
	SecondCDROM  string `json:"second_cdrom,omitempty"`  // likewise
	RTC          string `json:"rtc,omitempty"`           // the time zone of the hardware clock; empty means UTC
	SerialNumber string `json:"serial_number,omitempty"` // in SMBIOS
	BootOrder    string `json:"boot_order,omitempty"`
	UUID         string `json:"uuid,omitempty"` // in SMBIOS; empty: derived from the VM's name and when it was made
	MMU          string `json:"mmu,omitempty"`
	CodeCache    int64  `json:"code_cache,omitempty"`   // bytes
	HostMMU      *bool  `json:"host_mmu,omitempty"`     // nil means true
	GuestAgent   *bool  `json:"guest_agent,omitempty"`  // likewise
	GuestFreeze  *bool  `json:"guest_freeze,omitempty"` // likewise
	OnDivergence string `json:"on_divergence,omitempty"`
	DiskError    string `json:"disk_error,omitempty"`
	OnCrash      string `json:"on_crash,omitempty"`   // empty means report
	CloneRate    int64  `json:"clone_rate,omitempty"` // bytes per second

	CPUModel string `json:"cpu_model,omitempty"` // on KVM; empty: what the hosts share
	MaxDelay string `json:"max_delay,omitempty"`

	Archive       string `json:"archive,omitempty"`        // its name; empty or none: the VM has no archive
	ArchiveKeep   string `json:"archive_keep,omitempty"`   // how long every moment is kept
	ArchiveDaily  string `json:"archive_daily,omitempty"`  // how long a base of each day is kept
	ArchiveVerify string `json:"archive_verify,omitempty"` // how often a restore is rehearsed
}

// HasCheck reports whether the operator has said what a working service answers.
func (s Spec) HasCheck() bool { return s.Service != 0 || len(s.Checks)+len(s.CheckCommands) > 0 }

// EmptyDrive stands among Spec.Disks for a drive that a disk can be put into while the VM
// runs.
const EmptyDrive = "empty"
