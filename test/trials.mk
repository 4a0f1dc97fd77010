# SPDX-License-Identifier: Apache-2.0
# The long trials and measurements. "make trial" lists them, and "make trial T=name" runs one.
#
# "make evidence" runs a trial once for each line above its target that has this form, and makes a row of it in its table:
#
#	#> LANE [root] [memory=GIB] [disk=GIB] [program=EITHER,OR] [VARIABLE=VALUE ...]: what it breaks
#
# The lane is alone, waiting, computing or emulating. test/evidence/trials.go explains them.
include Makefile
export TANDEM = $(CURDIR)/$(BIN)
# A recipe appends the package, as in $(E2E)/cluster.
E2E = TANDEM_TIER=trial $(GO) test -tags e2e -p 1 -count=1 -timeout 0 -v ./test/e2e
.PHONY: $(TRIALS)
# What goes through FOUND is a finding for the table of results (test/result). It may say only what the recipe itself has counted.
FOUND = tee -a $${TANDEM_RESULT:-/dev/null}

# A process that finds a race writes a report. With cgo the replicas have no sandbox, so tests of that would fail.
TESTS ?= TestSequences|TestNotifications|TestOutagesAreReported
race-e2e: ## end-to-end tests of clusters, with daemons and replicas under the race detector: TESTS=regexp; as root
	CGO_ENABLED=1 $(GO) build -race -tags testhooks -o bin/tandem-race ./cmd/tandem
	reports=$$(mktemp -d) && chmod 1777 $$reports && TANDEM=$(CURDIR)/bin/tandem-race TANDEM_HOOKED= GORACE=log_path=$$reports/race \
		$(E2E:trial=long)/... -run '$(TESTS)'; \
		failed=$$?; cat $$reports/* 2>/dev/null; rmdir $$reports && exit $$failed

N ?= 100
chaos: build ## kill a replica at N random moments of a load
	TANDEM_ROUNDS=$(N) $(E2E)/failover -run 'TestChaos$$'

# Clusters in a simulated world: one seed with its story, SEEDS seeds from one on, or as
# many as make HOURS simulated hours. With LONG=1 they are watched for hours, among few
# faults; otherwise for seconds, among many. The garbage collector may take its time.
SEED ?= 0
SEEDS ?= $(if $(filter command line,$(origin SEED)),1,1000)
#> computing: [simulated clusters](../reference/RELIABILITY.md), with constant faults
#> computing LONG=1 HOURS=300: the same for hours, with occasional faults
#> computing SEVERAL=1 SEEDS=200: the same with several backups, planned moves and double faults
#> computing CHECKPOINTS=1 SEEDS=200: the same with checkpoints, as on KVM
#> computing FENCING=1 SEEDS=500: two servers with fence devices, among cuts of any length
sim: ## whole clusters among faults: SEED=n, SEEDS=n, HOURS=h, LONG=1; SEVERAL=1 with several backups; CHECKPOINTS=1 without replay; BRIDGED=1 with moves under numbered frames; FENCING=1 two servers with fence devices
	GOGC=800 $(GO) test -count=1 -timeout 0 -v -run $(if $(FENCING),'TestFencing$$',$(if $(SEVERAL),TestSeveral,TestSeeds)) ./test/sim/vopr -args -seed $(SEED) $(if $(LONG),-long) $(if $(CHECKPOINTS),-checkpoints) $(if $(BRIDGED),-bridged) \
		$(if $(HOURS),-hours $(HOURS),-seeds $(SEEDS)) $(if $(filter 1,$(SEEDS)),-trace)

sequences: SEEDS = $(if $(filter command line,$(origin SEED)),1,200)
#> waiting root SEEDS=6: hosts and free space, during [random commands](../reference/RELIABILITY.md)
sequences: hooked ## random commands on real clusters while hosts go down and disks fill: SEED=n, SEEDS=n, STEPS=n; as root
	$(E2E:trial=long)/commands -run TestSequences \
		-args -seed $(SEED) -seeds $(SEEDS) -steps $(or $(STEPS),40) -at-once 6

#> waiting root: daemons and servers, at every phase of every kind of [task](../run/maintenance.md#watch-and-cancel-tasks)
tasks: hooked ## kills, power cuts and cancellations at every phase of every kind of task: CASES=regexp; as root
	$(E2E)/commands -run 'TestTasksTrial/$(CASES)'

FUZZTIME ?= 10s
#> computing FUZZTIME=2m: every decoder, device and file format
fuzz: ## each fuzz target of the tree for FUZZTIME; FUZZ=words picks some
	GO=$(GO) test/fuzz.sh $(FUZZTIME) '$(FUZZ)'

#> computing: tandem's own code, with [planted bugs](../reference/RELIABILITY.md)
mutants: ## plant known bugs, one at a time: the tests must find each; MUTANT=words picks some
	$(GO) run ./test/mutants -run '$(MUTANT)'

# Each property of the model holds; without any one of the rules one does not.
model: TOOLS = spin gcc libc6-dev
#> computing: [the protocol's rules](../reference/RELIABILITY.md), in all interleavings
model: tools ## check the models of the protocol, of the relay, of kept memory and of the tie-breaker
	@mkdir -p bin/model && cd bin/model && \
	model=golive; pan() { spin -a $$1 $$(find $(CURDIR)/internal -name $$model.pml) >/dev/null 2>&1; gcc -O1 $$2 -o pan pan.c && ./pan -m300000 $$3 >out; grep -o 'errors: [0-9]*' out; }; \
	rules=0; says() { printf '%-36s %s\n' "$$1" "$$2"; test "$$2" = "errors: $$3" || exit 1; rules=$$((rules + $$3)); }; \
	says 'safety' "$$(pan '' '-DSAFETY -DNOCLAIM')" 0; \
	for p in goes_on takes_over; do says $$p "$$(pan '' -DNFAIR=3 "-a -f -N $$p")" 0; done; \
	for r in ACK LEASE ECHO TIMEOUT CLAIM ACTIVATE HOLD LEAVING HALT; do \
		says "without the rule NO_$$r" "$$(pan -DNO_$$r '-DSAFETY -DNOCLAIM')" 1; done; \
	model=group; says 'several backups' "$$(pan '' '-DSAFETY -DNOCLAIM')" 0; \
	for r in ALL DROP STABLE WAIT INHERIT NAMED AGAIN CUT 'FORMER -DCOPIES=4'; do \
		says "without the rule NO_$$r" "$$(pan "-DNO_$$r" '-DSAFETY -DNOCLAIM')" 1; done; \
	model=flush; says 'deferred flushes' "$$(pan '' '-DSAFETY -DNOCLAIM')" 0; \
	for r in WAIT ALL ORDER STALE INHERIT FALLBACK; do \
		says "without the rule NO_$$r" "$$(pan "-DNO_$$r" '-DSAFETY -DNOCLAIM')" 1; done; \
	test "$$(pan -DREACH '-DSAFETY -DNOCLAIM')" = 'errors: 1' || { echo 'flush.pml never gets to its last answer'; exit 1; }; \
	model=relay; says 'the frames of a handover' "$$(pan '' '-DSAFETY -DNOCLAIM')" 0; \
	for r in RELAY OUTCOME ANNOUNCED QUIET DRAIN TALLY OWN RELEASED; do \
		says "without the rule NO_$$r" "$$(pan "-DNO_$$r" '-DSAFETY -DNOCLAIM')" 1; done; \
	model=reuse; says 'kept memory' "$$(pan '' '-DSAFETY -DNOCLAIM')" 0; \
	for r in TAG ZERO FIRST WAIT TRACK; do \
		says "without the rule NO_$$r" "$$(pan "-DNO_$$r" '-DSAFETY -DNOCLAIM')" 1; done; \
	model=ties; says 'the tie-breaker' "$$(pan '' -DSAFETY)" 0; \
	for r in ANSWER REWRITE WAIT USED KEEP DROP DAEMON STORED TURN PROOF DEADLINE FLUSH; do \
		says "without the rule $$r" "$$(pan -DWITHOUT=$$r -DSAFETY)" 1; done; \
	test "$$(pan -DREACH=proven -DSAFETY)" = 'errors: 1' || { echo 'ties.pml never proves a server to be off'; exit 1; }; \
	model=fencing; says 'fencing, with liveness' "$$(pan '' '' -a)" 0; \
	for r in WAIT EXPIRE LAN AGENT WAIVE REFUSE MEMORY TURN; do \
		says "without the rule $$r" "$$(pan -DWITHOUT=$$r '' -a)" 1; done; \
	test "$$(pan '-DREACH=live[1]' '' -a)" = 'errors: 1' || { echo 'in fencing.pml, the second server never takes over'; exit 1; }; \
	echo "All properties hold, and they fail without any one of $$rules rules." | $(FOUND)

#> waiting root N=12: the hosts of a cluster
chaos-cluster: build ## lose a host of three, N times, under a client's load; as root
	TANDEM_ROUNDS=$(N) $(E2E)/failover -run 'TestChaosCluster$$'

#> waiting root N=6: a random copy, during each planned move in a cluster
chaos-cluster-moves: build ## move a copy in a cluster N times under load, and kill any copy during each move; as root
	TANDEM_ROUNDS=$(N) $(E2E)/failover -run TestChaosClusterMoves

#> waiting root N=9: the power of [two servers and a witness](../reference/RELIABILITY.md)
chaos-power: build ## cut the power of two servers and a witness in turn, N times, under a client's load; as root
	TANDEM_ROUNDS=$(N) $(E2E)/cluster -run TestPowerLoss

#> waiting root N=6: [two servers without a witness](../run/two-servers.md), each with a primary
two-servers: build ## cut the power of two servers without a witness N times, then do their chores; as root
	TANDEM_ROUNDS=$(N) $(E2E)/cluster -run TestTwoServers

fence: TOOLS = fence-agents ipmitool openipmi iproute2
#> waiting root: two servers with quick and with slow simulated BMCs, which go off, hang or lose their cable
fence: tools build ## failovers through the real fence_ipmilan and OpenIPMI's simulator, with quick BMCs and with slow ones; CASES=quick or slow picks one; as root
	$(E2E)/cluster -run 'TestFenceAgents/$(CASES)'

remote-witness: TOOLS = wireguard-go wireguard-tools nftables iproute2
#> waiting root: the tunnel to a witness, and then a server
remote-witness: tools build ## a site behind NAT reaches its witness through WireGuard: its traffic, lost packets and a failover; as root
	$(E2E)/cluster -run TestRemoteWitness

#> waiting root N=3: the power of all machines under PostgreSQL, with the backup 20 ms away
chaos-power-postgres: build ## cut the power of all machines N times under PostgreSQL, with the backup 20 ms away; as root
	TANDEM_ROUNDS=$(N) $(E2E)/failover -run TestPowerCutUnderPostgres

#> alone root memory=20: nothing, but a large guest is rebooted, reset and saved
large-guest: build ## reboot, reset, balloon and save a guest that uses MEMORY=8192 MiB on both copies; as root
	TANDEM_MEMORY=$(MEMORY) $(E2E)/failover -run TestLargeGuestKeepsItsCopies

#> waiting root: the power of a VM with an archive, and then one of its sectors
first-base: build ## what the first base of an archive reads after a shutdown and a power cut, and a sector that rots; as root
	$(E2E)/archive -run TestFirstBaseAfterStart

bench-distance: build ## commits, failovers and new backups with the servers 0, 2 and 20 ms apart; OTHER=PROGRAM beside another release; as root
	TANDEM_OTHER=$(OTHER) $(E2E)/failover -run TestMeasureDistance

bench-replicated: build ## PostgreSQL on a replicated disk and on a store, and the return of a host; as root
	$(E2E)/failover -run TestMeasureReplicated

hardware-trial: build ## NVMe, SATA and e1000e in all combinations: Linux, both firmwares, iPXE and failovers
	$(E2E)/guest -run 'OnAllModels'

bench-models: build ## the throughput of NVMe, SATA and e1000e beside that of virtio, with and without a backup
	$(E2E)/guest -run TestMeasureModels

#> emulating: primaries on a disk with SCSI reservations, on a RISC-V host and in a cluster
shared-disk: build ## a pair on a RISC-V host and a cluster, on a disk with SCSI reservations, each inside a VM
	$(E2E)/failover -parallel 1 -run 'TestReservations|TestSharedCluster'

#> waiting: nothing, but boot loaders are recorded and replayed on the interpreter
firmware-trial: tools build ## all boot loaders replay under OVMF and SeaBIOS, and Linux boots with each kind of OpenSBI
	$(E2E)/guest -run 'TestFirmwareReplay|TestOpenSBI'

freebsd: TOOLS = xorriso iproute2 nftables qemu-system-x86 seabios
freebsd: tools build ## FreeBSD's boots, clock, failovers as a firewall, and Go's tests beside QEMU: FREEBSD=disk, PART=regexp; as root
	@test -f '$(FREEBSD)' || { echo "give FREEBSD=FILE: docs/reference/RELIABILITY.md says what that disk must hold"; exit 1; }
	FREEBSD=$(abspath $(FREEBSD)) $(E2E)/guest -run '$(or $(PART),FreeBSD)'

#> waiting: a primary, after which a snapshot is resumed with a new [generation ID](../data/snapshots.md#random-numbers)
generation: build ## Linux reseeds its random numbers at a resume and not at a failover, on both boards
	$(E2E)/guest -run TestGenerationID

#> waiting root: one of four hosts, for good
spare: build ## a cluster of four hosts loses one for good; as root
	$(E2E)/cluster -run 'TestSpare$$'

#> alone root memory=20: [a large guest](../reference/RELIABILITY.md) that rewrites its memory and disk
busy-guest: build ## a guest of 8 GiB rewrites its memory and disk, gets a backup over 1 Gbit/s, and fails over; as root
	$(E2E)/failover -run TestSizeBusyGuest

#> alone root disk=64: a server with a large disk
large-disk: build ## a server's return, a verification and a snapshot with a disk of 2 TiB; as root
	$(E2E)/failover -run TestSizeLargeDisk

#> alone root memory=20 disk=10: a server with 30 VMs
many-vms: build ## 30 VMs on two servers, one of which loses power; as root
	$(E2E)/failover -run TestSizeManyVMs

idle-daemon: build ## the CPU time of the daemons of an idle cluster; as root
	$(E2E)/failover -run TestSizeIdleDaemon

#> alone root N=10: the primary's process [in a cluster](../reference/RELIABILITY.md)
failovers: build ## kill the primary's process in a cluster N times, and time what follows; as root
	TANDEM_ROUNDS=$(N) $(E2E)/failover -run TestFailovers

install-trial live-install-trial: TOOLS = xorriso mtools iproute2 mmdebstrap
INSTALL_TRIAL = TANDEM_INSTALL_TRIAL=$(CURDIR)/bin $(E2E)
install-trial: tools build ## Debian's installer in a protected VM whose primary is killed; screenshots in bin; as root
	$(INSTALL_TRIAL)/admin -run '^TestInstallTrial$$'

live-install-trial: tools build bin/live ## the same with a live disc that copies itself to the VM's disks; as root
	$(INSTALL_TRIAL)/admin -run '^TestLiveInstallTrial$$'

bin/live: | tools
	rm -rf $@.part && $(MMDEBSTRAP) --variant=essential --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/locale/*' \
		--include=linux-image-amd64,zstd,systemd-sysv,udev,login,passwd,mdadm,cryptsetup-initramfs,fdisk,dosfstools,e2fsprogs \
		--include=grub-efi-amd64,grub-efi-amd64-signed,shim-signed,efibootmgr \
		--essential-hook='mkdir -p $$1/etc/initramfs-tools/conf.d $$1/usr/share/initramfs-tools/modules.d' \
		--essential-hook='echo MODULES=list >$$1/etc/initramfs-tools/conf.d/trial' \
		--essential-hook='printf "%s\n" virtio_pci virtio_blk ahci sr_mod isofs ext4 >$$1/usr/share/initramfs-tools/modules.d/trial' \
		trixie $@.part $(MIRROR) && mv $@.part $@

bring-trial bin/server: TOOLS = mmdebstrap qemu-utils iproute2 fdisk e2fsprogs
bring-trial: tools build bin/server ## a Debian server with LVM comes from libvirt and from VMware, as in docs/guests/import.md; as root
	TANDEM_SERVER=$(CURDIR)/bin/server $(E2E)/admin -run '^TestBringServer$$'

bin/server: | tools
	rm -rf $@.part && $(MMDEBSTRAP) --variant=essential --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/locale/*' \
		--include=linux-image-cloud-amd64,zstd,systemd-sysv,udev,login,lvm2,ifupdown \
		--essential-hook='mkdir -p $$1/etc/initramfs-tools/conf.d && echo MODULES=list >$$1/etc/initramfs-tools/conf.d/trial' \
		trixie $@.part $(MIRROR) && mv $@.part $@

server-life: TOOLS = iproute2 e2fsprogs openssh-client curl smbclient socat ser2net openssl
#> alone root: [a Debian server](../guests/images.md#build-a-debian-server) with Compose: its host during apt, a container's new version, and its kernel
server-life: tools build ## a server with Samba and Compose is upgraded through a failover, enlarged, rewound and cloned; its idle cost; as root
	$(E2E)/admin -run '^TestServerLife$$'

move-stack: TOOLS = iproute2 e2fsprogs openssh-client curl
move-stack: tools build ## PostgreSQL, a web application and a broker move in from another Docker host, and meet a power cut, a reboot and put-back; as root
	$(E2E)/admin -run '^TestMoveStack$$'

STACKS ?= 20
same-stack: TOOLS = iproute2 openssh-client
#> alone root: generated Compose stacks, which are edited and half updated before [their move](../guests/compose.md#move-a-running-stack)
same-stack: tools build ## STACKS generated stacks are moved from a real Docker, and must arrive the same; as root
	TANDEM_ROUNDS=$(STACKS) $(E2E)/admin -run '^TestMovedStackIsTheSame$$'

compose-judge: TOOLS = e2fsprogs
compose-judge: tools build ## the guest's own Compose and Docker accept and refuse projects during their builds
	$(E2E)/admin -run '^TestGuestJudgesProject$$'

appliance-trial bin/appliance: TOOLS = mmdebstrap qemu-utils iproute2 e2fsprogs
appliance-trial: tools build bin/appliance ## a Debian without virtio drivers comes from VMware, and fails over while it writes to SATA and NVMe; as root
	TANDEM_APPLIANCE=$(CURDIR)/bin/appliance $(E2E)/admin -run '^TestBringAppliance$$'

# It has an initrd for each kind of disk, named after the driver.
bin/appliance: | tools
	rm -rf $@.part && $(MMDEBSTRAP) --variant=essential --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/locale/*' \
		$(foreach part,*virtio* sound/* drivers/gpu/* drivers/media/* drivers/net/wireless/*,--dpkgopt='path-exclude=/usr/lib/modules/*/kernel/$(part)') \
		--include=linux-image-amd64,zstd,systemd-sysv,udev,login,redis-server \
		--essential-hook='mkdir -p $$1/etc/initramfs-tools/conf.d && echo MODULES=list >$$1/etc/initramfs-tools/conf.d/trial' \
		--customize-hook='for m in ahci nvme; do printf "%s\n" $$m sd_mod ext4 >$$1/etc/initramfs-tools/modules && chroot $$1 mkinitramfs -o /boot/initrd.$$m $$(ls $$1/lib/modules) || exit; done' \
		trixie $@.part $(MIRROR) && mv $@.part $@

# SEED=n repeats the moments of the kills, TANDEM_KEEP=DIR keeps all files of a failure.
SEEDED = TANDEM_ROUNDS=$(N) $(if $(filter command line,$(origin SEED)),TANDEM_SEED=$(SEED)) $(E2E)
#> waiting N=12: primaries [under PostgreSQL](../reference/RELIABILITY.md)
chaos-postgres: build ## kill the primary N times under PostgreSQL: no acknowledged commit is lost
	$(SEEDED)/failover -run TestChaosPostgres

#> waiting N=6: two of three copies under PostgreSQL, up to a second apart
chaos-double: build ## kill two of three copies N times under PostgreSQL; TANDEM_DISK=replicated for such disks
	$(SEEDED)/failover -run TestChaosDouble

#> waiting N=6: a random copy, during each planned move under PostgreSQL
chaos-moves: build ## move a copy N times under PostgreSQL, and kill any copy during each move
	$(SEEDED)/failover -run TestChaosMoves

#> waiting N=4: primaries under fio
chaos-fio: build ## kill the primary N times under fio with verify=crc32c: no mismatch
	$(SEEDED)/failover -run TestChaosFio

# The plot and the table are SOAK.svg and SOAK.md, anew after each failure.
SOAK ?= bin/soak
soak: HOURS ?= 2
#> waiting root HOURS=2: [the tutorial's guest with an archive](../reference/RELIABILITY.md), once a minute
soak: build ## the tutorial's guest with an archive and a mixed load, with a failure a minute, for HOURS; as root
	TANDEM_DURATION=$(HOURS)h TANDEM_SOAK=$(abspath $(SOAK)) $(E2E)/failover -run TestSoak

MINUTES ?= 10
#> waiting root MINUTES=1: [either copy, for moments](../reference/RELIABILITY.md)
suspicion: build ## stop replicas for up to 200 ms again and again on busy cores, for MINUTES; as root
	TANDEM_DURATION=$(MINUTES)m $(E2E)/failover -run TestBusyPair/suspicion

#> waiting root: [a backup's supply of CPU time](../reference/RELIABILITY.md)
slow-backup: build ## slow a backup by a control group: the lag, the CPU share and a client's waits; as root
	$(E2E)/failover -run TestBusyPair/slow

#> computing SAMPLE=50 SEEDS=100: the machines and the LAN of [a simulated cluster](../reference/RELIABILITY.md), and an operator's commands
truth: ## real daemons on simulated machines: SAMPLE scenarios of the LAN and SEEDS random ones; SCENARIO='text' traces one
	GOGC=800 $(GO) test -count=1 -timeout 0 -v -run 'TestRules$(if $(SCENARIO),,|TestSeeds)' ./test/truth -args -sample $(or $(SAMPLE),20) -seeds $(or $(SEEDS),40) -scenario '$(SCENARIO)'

#> computing SEEDS=20: the machines and the LAN of a simulated cluster with a [routed card](../run/routed.md)
truth-routed: ## SEEDS scenarios of that simulation with a routed card
	GOGC=800 TANDEM_TIER=long $(GO) test -count=1 -timeout 0 -v -run TestRoutedSeeds ./test/truth -args -seeds $(or $(SEEDS),20)

#> computing SEEDS=60: a simulated cluster, with [emergencies](../run/failures.md#the-service-is-down-and-a-server-does-not-answer) after power cuts, rotations, restores and recoveries
emergency: ## SEEDS random mishaps on simulated machines, and an operator who types only what the status prints
	GOGC=800 TANDEM_ROUNDS=$(or $(SEEDS),40) $(GO) test -count=1 -timeout 0 ./test/emergency

#> computing SAMPLES=4: simulated clusters, in which each kind of card, disk, cluster and mishap meets every other
matrix: ## SAMPLES samples of the simulations, each with every pair of card, disk, shape, number of backups and mishap
	GOGC=800 TANDEM_ROUNDS=$(or $(SAMPLES),4) $(GO) test -count=1 -timeout 0 -run '^TestMatrix$$' ./test/twoservers ./test/emergency ./test/truth ./test/sim/vopr

matrix-real: TOOLS = fence-agents ipmitool openipmi iproute2
#> waiting root: real daemons and guests, with each pair of card, disk, shape, number of backups and mishap
matrix-real: tools build ## one such sample with real daemons and guests; CASES=power/card=routed picks all cases that match; as root
	$(E2E)/cluster -run '^TestMatrix$$$(if $(CASES),/$(CASES))'

#> waiting root: the LAN of real daemons, in a sample of the simulator's scenarios
truth-real: tools build ## a sample of those scenarios on real daemons, or the one in SCENARIO; as root
	TANDEM_SCENARIO='$(SCENARIO)' $(E2E)/failover -parallel 3 -run TestTruth

half-dead: N = 10
#> waiting root N=2: [one part of a machine](../reference/RELIABILITY.md) at a time, and then random pairs
half-dead: build ## each fault of a half-dead server on each machine, then N random pairs of them; as root
	TANDEM_ROUNDS=$(N) $(E2E)/failover -parallel 1 -run 'TestHalfDead|TestRecoveries|TestTwoNetworks'

#> waiting root MINUTES=2: nothing, but disks, network and CPUs are busy
healthy-load: build ## heavy disk, network and CPU load for MINUTES: no failover, and no backup is dropped; as root
	TANDEM_DURATION=$(MINUTES)m $(E2E)/failover -run TestHealthyLoad

calls false-alarms: TOOLS = sip-tester qemu-system-x86 iproute2
#> alone root: moves, kills and power cuts during a call, Modbus polls and a stream of datagrams
calls: tools build ## calls, Modbus polls and datagrams through moves, kills and power cuts, beside QEMU's live migration; as root
	$(E2E)/failover -run '^TestCall(OnQEMU)?$$'

#> alone root MINUTES=60: nothing: a guest with `--failover-time 50ms` serves those clients, and computes in bursts
false-alarms: tools build ## count the false alarms of --failover-time 50ms with a busy guest, for MINUTES; as root
	TANDEM_DURATION=$(MINUTES)m $(E2E)/failover -run TestFalseAlarms

#> waiting root N=2: a service, servers and the whole site, beside [an outside client's log](../reference/RELIABILITY.md)
report: build ## N rounds of faults in a random order: the record of outages must agree with an outside client; as root
	TANDEM_ROUNDS=$(N) $(E2E)/cluster -run TestReportAgainstClient

alarms: build ## a guest's reboot gives no message, but a loop of them and a store that fills up do; as root
	$(E2E)/cluster -run TestAlarmOf

# Without hardware virtualization these run in a test bed, and BED chooses which: see docs/internals/extending.md.
KVM_TEST = TANDEM_ROUNDS=$(or $(1),1) TANDEM_TEST_BED=$(2) $(E2E)/kvm -run
BED ?= $(TANDEM_TEST_BED)
bench-kvm-pause: BED = icount
bench-kvm-pause: build ## the pause of a checkpoint on KVM; in the test bed, a nanosecond is an instruction
	$(call KVM_TEST,,$(BED)) TestMeasureKVMPause

bench-kvm-memory: tools build ## what a backup costs a guest on KVM that stores all over its memory, or has much of it
	$(call KVM_TEST,,$(BED)) 'TestMeasureKVM(Stores|ClonePause)'

kvm-chaos: N = 30
#> emulating N=3: the primary of a guest with two vCPUs on KVM
kvm-chaos: build ## kill the primary of a guest on KVM N times under Redis; memory and disks stay equal
	$(call KVM_TEST,$(N),$(BED)) TestKVMChaos

KVM_guests = Boots|Processor|Screen|Models|Bench
KVM_protection = Moves|BackupsChange|NarrowLink|Cluster|Archive|Search
KVM_all = $(KVM_guests)|$(KVM_protection)
kvm-trial: PART = all
#> emulating root PART=guests: guests on KVM, with each kind of boot, CPU models, the screen, device models and `tandem bench`
#> emulating root PART=protection: guests on KVM, with moves, snapshots, a narrow link, a cluster and an archive
kvm-trial: tools build ## guests on KVM: each kind of boot, the screen, moves, snapshots, a cluster and the benchmark; as root: PART=guests or protection
	$(call KVM_TEST,,$(BED)) 'TestKVM($(or $(KVM_$(PART)),$(error PART=$(PART): choose guests, protection or all)))'

# Each is a bed and a test. Each vendor, each kernel and each guest meets BIOS, UEFI and a failover, which boots directly.
BEDS ?= intel,stable,debian12:Boots/uefi intel,backports,debian13:Boots/bios intel,backports,debian13:Failover \
	amd,backports,debian13:Boots/uefi amd,stable,debian12:Boots/bios amd,stable,debian12:Failover
#> emulating: Debian 12 and 13 on [KVM](../guests/kvm.md), with BIOS, UEFI and a failover, on emulated Intel and AMD
kvm-beds: tools build ## Debian 12 and 13 boot with BIOS and UEFI and lose their primaries, on both vendors and kernels: BEDS=list
	failed=; for run in $(BEDS); do bed=once,$${run%:*}; $(call KVM_TEST,,$$bed) "TestKVM$${run#*:}" || failed="$$failed $$run"; done; \
		test -z "$$failed" || { echo "These runs failed:$$failed." | $(FOUND); exit 1; }

divergence: TOOLS = busybox-static stress-ng openssl seabios grub-common grub-pc-bin xorriso
#> computing: [the JITs' slices and caches](../reference/RELIABILITY.md), under Linux and Xen
divergence: tools build ## Linux, Xen and KVM's unit tests in random slices, against the interpreter: SEED=n, SEEDS=n, GUEST=regexp, RECORDING=file, KVM_UNIT_TESTS=dir
	TANDEM_KEEP=$(CURDIR)/bin/divergence TANDEM_ROUNDS=$(if $(filter command line,$(origin SEEDS)),$(SEEDS),1) \
		$(if $(filter command line,$(origin SEED)),TANDEM_SEED=$(SEED)) TANDEM_RECORDING=$(abspath $(RECORDING)) KVM_UNIT_TESTS=$(abspath $(KVM_UNIT_TESTS)) \
		$(E2E)/guest -run 'TestDivergence/($(GUEST))'

# The packages are only unpacked, in the trial's namespaces, so no service starts on this machine.
CLIENTS = isc-dhcp-client dhcpcd-base network-manager libnm0 libndp0 libteamdctl0 libmm-glib0 libbluetooth3
#> waiting root: Debian's dhclient, dhcpcd, systemd-networkd and NetworkManager behind a [routed card](../run/routed.md), at odd and even addresses
dhcp-clients: TOOLS = iproute2 systemd dbus-daemon libjansson4 libcurl3-gnutls libpsl5
dhcp-clients: tools ## Debian's DHCP clients configure a routed card, for IPv4 and IPv6; as root
	packages=$$(mktemp -d) && (cd $$packages && apt-get download -qq $(CLIENTS)) && \
		TANDEM_TIER=trial TANDEM_CLIENTS=$$packages $(GO) test -count=1 -timeout 0 -v -run TestRealClients ./internal/host/route; \
		failed=$$?; rm -r $$packages; exit $$failed

#> waiting root: nginx in a public guest and PostgreSQL in a [private one](../run/routed.md#a-public-web-server-and-its-private-database), through power cuts behind BIRD and at a provider
web-and-database: TOOLS = iproute2 nftables tcpdump
web-and-database: tools build ## nginx and PostgreSQL in two guests keep their connections through power cuts, and the router sees no SQL; as root
	$(E2E)/routed -run TestWebAndDatabase

bench-growth: build ## the CPU time of the commands and routes at the usual size and at ten times that
	TANDEM=$(CURDIR)/$(BIN) $(GO) test -tags e2e -timeout 0 -bench . -benchtime 10x ./test/bench/growth

bench-routed: TOOLS = iproute2 nftables wireguard-go wireguard-tools
bench-routed: tools build ## the request rates and the pause of a routed card beside those of a bridge, with a firewall, between guests, and through the tunnel; as root
	$(E2E)/routed -run TestMeasure

bench-cluster: TOOLS = iproute2 e2fsprogs openssh-client
bench-cluster: tools build ## the tutorial's guest in a cluster: boots, short programs, Redis and nginx; OTHER=program measures a second tandem; as root
	$(call TABULATE,TANDEM_OTHER=$(abspath $(OTHER)) $(E2E:./test/e2e=./test/bench/everyday) -run 'TestMeasure(Cluster|Protection)')

bench-classes: ## each class of x86 instructions in both translators, against the host
	$(GO) test -run '^$$' -bench Classes -benchtime 50ms ./internal/machine/x86/cpu

# Machines with a systemd of their own, whatever this one has. As root, on Linux with cgroup v2.
#> waiting root: the primary of a guest with keepalived, a container and a VLAN trunk
lan: build ## after a failover, a switch finds keepalived, a container and a VLAN in the guest; as root
	$(E2E)/guest -run TestLANFindsGuest

admin: N = 200
admin: TOOLS = mmdebstrap systemd-container iproute2
admin: ARCHES = $(shell $(GO) env GOARCH)
#> waiting root N=12: hosts with systemd, by [routine work](../reference/RELIABILITY.md)
admin: tools packages bin/debian-network.tar ## N random chores of an administrator on machines with systemd: SEED=n; as root
	TANDEM_PACKAGES=$(CURDIR)/$(DIST) TANDEM_DEBIAN_NETWORK=$(CURDIR)/bin/debian-network.tar $(SEEDED)/admin -run 'TestAdministration$$'

admin-calm: TOOLS = mmdebstrap systemd-container iproute2
admin-calm: tools build bin/debian-network.tar ## the same machines under a client's load for MINUTES: no failover, and no message; as root
	TANDEM_DURATION=$(MINUTES)m TANDEM_DEBIAN_NETWORK=$(CURDIR)/bin/debian-network.tar $(E2E)/admin -run TestNoFalseAlarm

packages-test: TOOLS = mmdebstrap systemd-container iproute2 dnsmasq-base libarchive-tools
packages-test: ARCHES = $(shell $(GO) env GOARCH)
packages-test: tools packages bin/debian.tar bin/debian-network.tar ## the tutorial, word for word, on three empty Debian machines; then restarts, upgrades, lost hosts
	TANDEM_PACKAGES=$(CURDIR)/$(DIST) TANDEM_DEBIAN=$(CURDIR)/bin/debian.tar \
		TANDEM_DEBIAN_NETWORK=$(CURDIR)/bin/debian-network.tar \
		$(E2E)/admin -run 'TestPackages|TestBridgeRecipes|TestInstalled'

TOFU ?= $(or $(shell command -v tofu),$(HOME)/.cache/tandem/tools/opentofu/bin/tofu)
.PHONY: tofu
tofu:
	@command -v $(TOFU) >/dev/null || { command -v micromamba >/dev/null && micromamba create -y -q -p $(HOME)/.cache/tandem/tools/opentofu -c conda-forge opentofu; } || \
		{ echo "OpenTofu is needed: put tofu into the PATH, or install micromamba, which gets it from conda-forge"; exit 1; }

RESTIC ?= $(HOME)/.cache/tandem/tools/restic/bin/restic
restic-test: build ## the manual's backup script, word for word, among failures; as root
	@test -x $(RESTIC) || { command -v micromamba >/dev/null && micromamba create -y -q -p $(HOME)/.cache/tandem/tools/restic -c conda-forge restic; } || \
		{ echo "restic 0.17 or newer is needed: set RESTIC to its path, or install micromamba, which gets it from conda-forge"; exit 1; }
	TANDEM_RESTIC=$(RESTIC) $(E2E)/admin -run TestResticRecipe

WEED ?= $(or $(shell command -v weed),$(HOME)/.cache/tandem/tools/seaweedfs/bin/weed)
.PHONY: weed
weed:
	@command -v $(WEED) >/dev/null || { command -v micromamba >/dev/null && micromamba create -y -q -p $(HOME)/.cache/tandem/tools/seaweedfs -c conda-forge seaweedfs; } || \
		{ echo "SeaweedFS is needed: put weed into the PATH, or install micromamba, which gets it from conda-forge"; exit 1; }

MINIO ?= $(or $(dir $(shell command -v minio)),$(HOME)/.cache/tandem/tools/minio/bin)
.PHONY: minio
minio:
	@test -x $(MINIO)/mc || { command -v micromamba >/dev/null && micromamba create -y -q -p $(HOME)/.cache/tandem/tools/minio -c conda-forge minio-server minio-client && test -x $(MINIO)/mc; } || \
		{ echo "MinIO is needed: set MINIO to a directory with minio and mc, or install micromamba, which gets them from conda-forge"; exit 1; }

#> waiting root program=weed,micromamba N=6: servers, primaries and the line to an [archive](../data/archive.md) under PostgreSQL, and then all three machines
archive: weed minio build ## PostgreSQL is archived to S3 among faults, and rewound N times; then a VM's disks and hosts change; thieves and forgers; as root
	$(GO) test ./internal/services/archive -run TestRandomPruning -seeds 100
	TANDEM_WEED=$(WEED) TANDEM_MINIO=$(MINIO) TANDEM_ROUNDS=$(N) $(E2E)/archive -run 'TestArchive(Trial|FollowsChanges|Theft)'

#> waiting root program=weed N=6: all three machines under [nginx and PostgreSQL](../data/site-loss.md), whose servers' clocks differ
site-loss: weed build ## a site with nginx and PostgreSQL is destroyed and restored N times; as root
	TANDEM_WEED=$(WEED) TANDEM_ROUNDS=$(N) $(E2E)/archive -run TestSiteTrial

bench-site-loss: weed build ## the time from a restore to the first answer and to the protection; as root
	TANDEM_WEED=$(WEED) $(E2E)/archive -run TestMeasureSiteLoss

bench-archive: weed build ## what an archive loses, costs and uploads, a rewind, and a disk of 2 TB; as root
	TANDEM_WEED=$(WEED) $(E2E)/archive -run TestMeasureArchive

search bench-search: TOOLS = postgresql-client iproute2 e2fsprogs
search: N = 10
#> waiting root: tables and files, whose [second of damage](../data/archive.md#find-the-second-of-the-damage) must be found
search: tools build ## N tables are dropped among failovers, and bisect must name each second; versions on ext4 and XFS; as root
	TANDEM_ROUNDS=$(N) $(E2E)/archive -run 'Test(Bisect|Versions)Trial'

bench-search: tools weed build ## versions and bisect over a busy hour, which is recorded once and kept in bin/history; as root
	TANDEM_WEED=$(WEED) TANDEM_HISTORY=$(CURDIR)/bin/history $(E2E)/archive -run TestMeasureSearch

bench-rewind: weed build ## a rewind in place with 20 GiB of data; as root, with 50 GiB free
	TANDEM_WEED=$(WEED) $(E2E)/archive -run TestMeasureRewind

provider-test: TOOLS = iproute2 e2fsprogs
provider-test: PLUGINS = $(CURDIR)/bin/terraform.d
provider-test: tools tofu build provider-install ## the example of docs/run/automation.md and each kind of change, with OpenTofu (or TOFU=program); as root
	TANDEM_TOFU=$(TOFU) TANDEM_PLUGINS=$(PLUGINS) $(E2E)/admin -run TestProvider

release-test: TOOLS = ansible-core libarchive-tools
release-test: export ARCHES = $(shell $(GO) env GOARCH)
release-test: tools tofu release ## Ansible and OpenTofu find the role and the provider in a release's packages and archives; as root
	TANDEM_TOFU=$(TOFU) TANDEM_RELEASE=$(CURDIR)/$(DIST)/release $(E2E)/admin -run 'TestRelease$$'

LAST_RELEASE = 9c60e013
ansible-test: TOOLS = ansible-core openssh-client curl mmdebstrap systemd-container iproute2 dnsmasq-base
ansible-test: ARCHES = $(shell $(GO) env GOARCH)
#> waiting root: nothing, but the playbooks install and upgrade a cluster
ansible-test: tools packages bin/debian-ssh.tar bin/packages-$(LAST_RELEASE) ## the playbooks on empty Debian machines, and the upgrade from the last release; as root
	TANDEM_PACKAGES=$(CURDIR)/$(DIST) TANDEM_RELEASE_PACKAGES=$(CURDIR)/bin/packages-$(LAST_RELEASE) \
		TANDEM_DEBIAN_SSH=$(CURDIR)/bin/debian-ssh.tar $(E2E)/admin -run TestAnsible

bin/packages-$(LAST_RELEASE):
	source=$$(mktemp -d) && trap 'rm -rf $$source' EXIT && git clone -q --no-checkout . $$source && git -C $$source checkout -q $(LAST_RELEASE) && \
		MAKEFLAGS= $(MAKE) -C $$source packages ARCHES=$(shell $(GO) env GOARCH) && mkdir -p bin && mv $$source/dist $@

bin/debian-ssh.tar: | tools
	$(MMDEBSTRAP) --variant=minbase --include=systemd-sysv,dbus,openssh-server trixie $@.part.tar $(MIRROR) && mv $@.part.tar $@

bin/debian.tar: | tools
	$(MMDEBSTRAP) --variant=minbase --include=systemd-sysv,dbus,ca-certificates trixie $@.part.tar $(MIRROR) && mv $@.part.tar $@
