// SPDX-License-Identifier: Apache-2.0

package main

// lane says what may run beside a trial. The trials of a lane run one after the other.
type lane int

const (
	alone     lane = iota // it needs the whole machine
	waiting               // it waits for clocks and other processes, and leaves CPU time
	computing             // it uses that time, at a low priority
	emulating             // it uses one CPU at the usual priority, because the timers of a starved emulator leave its guest no time
)

// trial is a target of test/trials.mk with its variables.
type trial struct {
	command string
	breaks  string
	lane    lane
	needs   needs
}

var root = needs{root: true}

// trials are the rows of the table, which has the time of each.
var trials = []trial{
	{"kvm-beds", "Debian 12 and 13 on [KVM](../guide/kvm.md), with BIOS, UEFI and a failover, on emulated Intel and AMD", emulating, needs{}},
	{"kvm-chaos N=3", "the primary of a guest with two vCPUs on KVM", emulating, needs{}},
	{"kvm-trial PART=guests", "guests on KVM, with each kind of boot, CPU models, the screen, device models and `tandem bench`", emulating, root},
	{"kvm-trial PART=protection", "guests on KVM, with moves, snapshots, a narrow link, a cluster and an archive", emulating, root},
	{"shared-disk", "primaries on a disk with SCSI reservations, on a RISC-V host and in a cluster", emulating, needs{}},

	{"mutants", "tandem's own code, with [planted bugs](#planted-bugs)", computing, needs{}},
	{"sim", "[simulated clusters](#simulation), with constant faults", computing, needs{}},
	{"sim LONG=1 HOURS=300", "the same for hours, with occasional faults", computing, needs{}},
	{"sim SEVERAL=1 SEEDS=200", "the same with several backups, planned moves and double faults", computing, needs{}},
	{"sim CHECKPOINTS=1 SEEDS=200", "the same with checkpoints, as on KVM", computing, needs{}},
	{"truth SAMPLE=8000", "[the LAN of a simulated site](#the-status-against-the-truth), with single faults and pairs", computing, needs{}},
	{"model", "[the protocol's rules](#model-checking), in all interleavings", computing, needs{}},
	{"fuzz FUZZTIME=3s", "every decoder, device and file format", computing, needs{}},
	{"divergence", "[the JITs' slices and caches](#the-engines), under Linux and Xen", computing, needs{}},

	{"failovers N=10", "the primary's process [in a cluster](#hosts-of-a-cluster)", alone, root},
	{"chaos-cluster N=12", "the hosts of that cluster", waiting, root},
	{"spare", "one of four hosts, for good", waiting, root},
	{"chaos-cluster-moves N=6", "a random copy, during each planned move in a cluster", waiting, root},
	{"chaos-power N=9", "the power of [two servers and a witness](#two-servers-and-a-witness)", waiting, root},
	{"chaos-power-postgres N=3", "the power of all machines under PostgreSQL, with the backup 20 ms away", waiting, root},
	{"calls", "moves, kills and power cuts during a call, Modbus polls and a stream of datagrams", alone, root},
	{"false-alarms MINUTES=60", "nothing: a guest with `--failover-time 50ms` serves those clients, and computes in bursts", alone, root},
	{"server-life", "[a Debian server](../guide/server.md) with Compose: its host during apt, a container's new version, and its kernel", alone, root},
	{"first-base", "the power of a VM with an archive, and then one of its sectors", waiting, root},
	{"chaos-postgres N=12", "primaries [under PostgreSQL](#databases-and-files-under-kills)", waiting, needs{}},
	{"chaos-fio N=4", "primaries under fio", waiting, needs{}},
	{"chaos-double N=6", "two of three copies under PostgreSQL, up to a second apart", waiting, needs{}},
	{"chaos-moves N=6", "a random copy, during each planned move under PostgreSQL", waiting, needs{}},
	{"truth-real", "the LAN of real daemons, in a sample of the simulator's scenarios", waiting, root},
	{"half-dead N=2", "[one part of a machine](#servers-that-are-half-dead) at a time, and then random pairs", waiting, root},
	{"admin N=12", "hosts with systemd, by [routine work](#routine-work-on-hosts)", waiting, root},
	{"sequences SEEDS=6", "hosts and free space, during [random commands](#commands-that-handle-data)", waiting, root},
	{"tasks", "daemons and servers, at every phase of every kind of [task](../guide/tasks.md)", waiting, root},
	{"lan", "the primary of a guest with keepalived, a container and a VLAN trunk", waiting, root},
	{"archive N=6", "servers, primaries and the line to an [archive](../guide/archive.md) under PostgreSQL, and then all three machines", waiting,
		needs{root: true, oneOf: []string{"weed", "micromamba"}}},
	{"search", "tables and files, whose [second of damage](../guide/archive.md#find-the-second-of-the-damage) must be found", waiting, root},
	{"ansible-test", "nothing, but the playbooks install and upgrade a cluster", waiting, root},
	{"firmware-trial", "nothing, but boot loaders are recorded and replayed on the interpreter", waiting, needs{}},
	{"generation", "a primary, after which a snapshot is resumed with a new [generation ID](../guide/snapshots.md#random-numbers)", waiting, needs{}},
	{"slow-backup", "[a backup's supply of CPU time](#a-slow-backup)", waiting, root},
	{"suspicion MINUTES=1", "[either copy, for moments](#no-needless-failovers)", waiting, root},
	{"healthy-load MINUTES=2", "nothing, but disks, network and CPUs are busy", waiting, root},
	{"soak HOURS=0.2", "[a guest with a mixed load](#soak-test), once a minute", waiting, root},

	{"busy-guest", "[a large guest](#real-sizes) that rewrites its memory and disk", alone, needs{root: true, memory: 20}},
	{"large-guest", "nothing, but a large guest is rebooted, reset and saved", alone, needs{root: true, memory: 20}},
	{"large-disk", "a server with a large disk", alone, needs{root: true, disk: 64}},
	{"many-vms", "a server with 30 VMs", alone, needs{root: true, memory: 20, disk: 10}},
	{"idle-daemon", "nothing", alone, root},
}
