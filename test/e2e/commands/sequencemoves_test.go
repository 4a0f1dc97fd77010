// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package commands

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"tandem/client"
	"tandem/internal/host/volume"
	"tandem/internal/services/filedisk"
	"tandem/test/lab"
)

// The kinds of steps of TestSequences.

// sequenceVMs are few, so that names are used again.
var sequenceVMs = []string{"x", "y", "z"}

// mostSnapshots limits those taken by hand, because each costs a VM in the end.
const mostSnapshots = 3

// move is a kind of step. Faults hide in chains of related commands, which even odds would hardly
// ever make. So each move names those that are likely to follow, for the same VM and host.
type move struct {
	name   string
	weight int
	next   string
	make   func(*sequence) bool // It reports false if it makes no sense now.
}

var moves = []move{
	{"create", 3, "snapshot attach schedule stop", (*sequence).create},
	{"start", 4, "snapshot migrate", (*sequence).startVM},
	{"stop", 2, "template remove delete attach off", ofVM("stop %s --no-wait --yes")},
	{"template", 1, "clone clone remove", (*sequence).template},
	{"migrate", 2, "attach restore", (*sequence).migrate},
	{"attach", 3, "restore restore snapshot detach", (*sequence).attach},
	{"detach", 3, "attach attach attach migrate discard", (*sequence).detach},
	{"move", 3, "restore snapshot move", (*sequence).moveDisk},
	{"discard", 1, "revive attach", (*sequence).discard},
	{"snapshot", 4, "detach detach fill move remove", (*sequence).snapshot},
	{"schedule", 2, "off off fill schedule", (*sequence).schedule},
	{"restore", 3, "start on free", (*sequence).restore},
	{"forget", 2, "on snapshot", (*sequence).forget},
	{"clone", 3, "stop start", (*sequence).clone},
	{"delete", 2, "revive revive revive create", (*sequence).delete},
	{"backup", 1, "detach move", (*sequence).backUp},
	{"revive", 1, "on on start delete", (*sequence).revive},
	{"rebuild", 1, "start", (*sequence).rebuild},
	{"evacuate", 1, "remove admit", (*sequence).evacuate},
	{"admit", 2, "", (*sequence).admit},
	{"remove", 1, "on", (*sequence).remove},
	{"off", 3, "schedule delete restore snapshot detach override", (*sequence).off},
	{"override", 2, "start", (*sequence).override},
	{"on", 8, "delete off attach start", (*sequence).on},
	{"blackout", 1, "", (*sequence).blackout},
	{"fill", 2, "restore restore clone schedule move", (*sequence).fill},
	{"free", 5, "start", (*sequence).free},
}

// interruptible are the moves during which a machine may lose power.
var interruptible = strings.Fields("create start migrate attach detach move snapshot schedule restore clone")

// step makes one move.
func (s *sequence) step(last *move) *move {
	for {
		m := s.choose(last)
		if s.victim = ""; s.down == "" && slices.Contains(interruptible, m.name) && s.rng.IntN(12) == 0 {
			s.victim = pick(s.rng, s.servers)
		}
		if !slices.Contains(strings.Split(*leftOut, ","), m.name) && m.make(s) {
			return m
		}
	}
}

func (s *sequence) choose(last *move) *move {
	var names []string
	if last != nil && s.rng.IntN(3) > 0 {
		names = strings.Fields(last.next)
	}
	if len(names) == 0 {
		if len(s.vms) > 0 {
			s.vm = pick(s.rng, slices.Sorted(maps.Keys(s.vms)))
		}
		s.host = pick(s.rng, s.servers)
		for _, m := range moves {
			names = append(names, slices.Repeat([]string{m.name}, m.weight)...)
		}
	}
	name := pick(s.rng, names)
	switch v := s.vms[s.vm]; {
	case last == nil:
		name = "create"
	case v != nil && !s.mustStart(s.vm) && s.rng.IntN(2) == 0: // It would refuse most commands.
		name = "delete"
	}
	return &moves[slices.IndexFunc(moves, func(m move) bool { return m.name == name })]
}

// ofVM is a move with one command about the current VM.
func ofVM(format string) func(*sequence) bool {
	return func(s *sequence) bool {
		if s.vms[s.vm] == nil {
			return false
		}
		s.change(s.vm, format, s.vm)
		return true
	}
}

// freeName returns a name that no VM has, or nothing.
func (s *sequence) freeName() string {
	for _, name := range sequenceVMs {
		if _, taken := s.infos[name]; !taken {
			return name
		}
	}
	return ""
}

// newExport returns an address in the store that was never used.
func (s *sequence) newExport() string { return fmt.Sprint(bedStore, "disk", len(s.history)) }

func (s *sequence) create() bool {
	vm := s.freeName()
	if vm == "" {
		return false
	}
	second := pick(s.rng, []string{"--drives 2", "--drives 1 --disk replicated", "--drives 1 --disk replicated", "--drives 1 --disk " + s.newExport()})
	if s.change(vm, "create %s --firmware guest --memory 4M --timeout 2s --network none --host %s --disk-size %dM --disk replicated %s --start --ft=%v",
		vm, s.host, places, second, s.rng.IntN(3) > 0) == done {
		s.vm = vm
		s.created(vm, [drives]contents{blank, blank, blank})
	}
	return true
}

// startVM chooses the right copy of the disks if a cluster restore has left that to the operator.
func (s *sequence) startVM() bool {
	if s.vms[s.vm] == nil || runs(s.infos[s.vm]) {
		return false
	}
	if s.change(s.vm, "start %s --no-wait", s.vm) == refused && s.mustStart(s.vm) && s.vms[s.vm].undecided && s.down == "" {
		if host := s.bestCopy(s.vm); host != "" && s.change(s.vm, "start %s --from-stale %s --yes --no-wait", s.vm, host) == done {
			s.vms[s.vm].undecided = false
		}
	}
	return true
}

func (s *sequence) template() bool {
	v := s.vms[s.vm]
	if v != nil && v.template {
		return ofVM("template %s --undo")(s)
	}
	return ofVM("template %s")(s)
}

func (s *sequence) migrate() bool {
	v := s.infos[s.vm]
	if !runs(v) {
		return false
	}
	s.tandem("migrate %s --to %s --no-wait", s.vm, lab.Elsewhere(v.Primary.Node, s.servers))
	return true
}

func (s *sequence) attach() bool {
	v := s.vms[s.vm]
	if v == nil || !slices.Contains(v.disks[:], "") {
		return false
	}
	if detached := s.infos[s.vm].Detached; len(detached) > 0 && s.rng.IntN(2) == 0 {
		s.change(s.vm, "disk attach %s %s", s.vm, pick(s.rng, detached).Disk)
		return true
	}
	drive := slices.Index(v.disks[:], "")
	if s.change(s.vm, "disk attach %s replicated,size=%dM --drive %d", s.vm, places, drive) == done {
		s.added(v.disks[drive], blank)
	}
	return true
}

func (s *sequence) detach() bool {
	drive := 1 + s.rng.IntN(drives-1)
	if v := s.vms[s.vm]; v == nil || v.disks[drive] == "" {
		return false
	}
	s.change(s.vm, "disk detach %s %d --yes", s.vm, drive)
	return true
}

func (s *sequence) moveDisk() bool {
	drive, to := s.rng.IntN(drives), "replicated"
	if !runs(s.infos[s.vm]) || s.vms[s.vm].disks[drive] == "" {
		return false
	}
	if volume.Parse(s.vms[s.vm].disks[drive]).IsReplicated() {
		to = s.newExport()
		victim := s.victim
		s.victim = ""
		s.tandem("store create %s %dM", to, places)
		s.victim = victim
	}
	s.change(s.vm, "disk move %s %d %s --yes", s.vm, drive, to)
	return true
}

// discard deletes a replicated disk. One that is attached must be refused.
func (s *sequence) discard() bool {
	var disks []string
	for address, d := range s.disks {
		if volume.Parse(address).IsReplicated() && !d.doomed {
			disks = append(disks, address)
		}
	}
	if len(disks) == 0 {
		return false
	}
	slices.SortFunc(disks, func(a, b string) int { return s.disks[a].number - s.disks[b].number })
	disk := pick(s.rng, disks)
	if _, o := s.tandem("disk delete %s --yes", disk); o != refused && s.userOf(disk) == "" {
		s.doom(disk)
	}
	return true
}

func (s *sequence) snapshot() bool {
	if s.vms[s.vm] == nil || len(s.keptSnapshots()) == mostSnapshots {
		return false
	}
	if out, o := s.tandem("snapshot create %s --format json", s.vm); o == done {
		var taken client.SnapshotInfo
		s.Must(json.Unmarshal([]byte(out), &taken))
		s.snapshotTaken(s.vm, taken.Name)
	}
	return true
}

// schedule makes a snapshot due at once, also if the VM has a schedule already.
func (s *sequence) schedule() bool {
	if !runs(s.infos[s.vm]) {
		return false
	}
	began := time.Now()
	if s.infos[s.vm].Schedule != nil { // The command would keep the old time.
		_ = s.client().Schedule(s.T.Context(), s.vm, client.ScheduleRequest{Every: 3600, Keep: 1, First: &began}) // The sequence goes on in any case.
	}
	s.tandem("snapshot schedule %s --every 1h --keep 1", s.vm)
	_ = retry(settleTime, func() error { // The sequence goes on in any case.
		list, _ := s.client().Snapshots(s.T.Context(), s.vm)
		if !slices.ContainsFunc(list, func(i client.SnapshotInfo) bool {
			return i.Taken.After(began) && (len(i.Hosts) > 1 || i.CopyError != "")
		}) {
			return errors.New("the snapshot is not copied yet")
		}
		return nil
	})
	return true
}

// someSnapshot returns a snapshot of the current VM that was taken by hand, or nil.
func (s *sequence) someSnapshot() *modelSnapshot {
	list := slices.DeleteFunc(s.keptSnapshots(), func(m *modelSnapshot) bool { return m.vm != s.vm })
	if len(list) == 0 {
		return nil
	}
	return pick(s.rng, list)
}

func (s *sequence) restore() bool {
	from := s.someSnapshot()
	if from == nil || s.vms[s.vm] == nil {
		return false
	}
	if o := s.change(s.vm, "snapshot restore %s %s --yes %s", s.vm, from.name, pick(s.rng, []string{"", "", "", "--resume", "--other-disks keep"})); o != refused {
		s.restored(from, o)
	}
	return true
}

func (s *sequence) forget() bool {
	snapshot := s.someSnapshot()
	if snapshot == nil {
		return false
	}
	_, o := s.tandem("snapshot delete %s %s --yes", s.vm, snapshot.name)
	snapshot.doomed = o != refused
	return true
}

func (s *sequence) clone() bool {
	vm, flags := s.freeName(), s.maybe(2, "--start")
	if vm == "" || s.vms[s.vm] == nil {
		return false
	}
	_, may := s.drivesOf(s.vm)
	if from := s.someSnapshot(); from != nil && s.rng.IntN(2) == 0 {
		may, flags = from.may, flags+" --snapshot "+from.name
	}
	if s.change(vm, "clone %s %s %s", s.vm, vm, flags) == done {
		s.vm = vm
		s.created(vm, may)
	}
	return true
}

func (s *sequence) delete() bool {
	v := s.vms[s.vm]
	if v == nil {
		return false
	}
	if !v.excused && s.rng.IntN(4) > 0 {
		s.backUp()
	}
	disks := slices.DeleteFunc(slices.Clone(v.disks[:]), func(d string) bool { return !volume.Parse(d).IsReplicated() })
	for _, d := range s.infos[s.vm].Detached {
		disks = append(disks, d.Disk)
	}
	flag := s.maybe(2, "--delete-disks")
	if s.change(s.vm, "delete %s --yes --no-wait %s", s.vm, flag) != refused && flag != "" {
		s.doom(disks...)
	}
	return true
}

func (s *sequence) backUp() bool {
	s.tandem("cluster backup cluster.json")
	return true
}

// revive restores the VMs of the last cluster backup that were deleted since.
func (s *sequence) revive() bool {
	var b client.Backup
	text, _ := os.ReadFile(s.Path("cluster.json"))
	if json.Unmarshal(text, &b) != nil || !slices.ContainsFunc(b.VMs, func(v client.VM) bool { return s.vms[v.Name] == nil && s.anyFile(v) }) {
		return false
	}
	s.restoreCluster()
	return true
}

// anyFile reports whether a VM's first disk is left anywhere.
func (s *sequence) anyFile(v client.VM) bool {
	return len(s.holdings().disks[volume.Parse(v.Spec.Disks[0]).Address()]) > 0
}

func (s *sequence) restoreCluster() {
	out, o := s.tandem("cluster recover --from cluster.json --start --force --format json")
	var results []struct {
		Name, Error string
		Kept        bool
	}
	_ = json.Unmarshal([]byte(out), &results) // There are none if the command was interrupted.
	for _, vm := range sequenceVMs {
		if s.vms[vm] == nil { // A VM whose newest disks are unknown is restored, although the command fails.
			s.asked[vm], s.unsure[vm] = true, o == unknown
		}
	}
	s.look()
	h := s.holdings()
	for _, r := range results {
		if !r.Kept && s.vms[r.Name] != nil {
			s.note("%s is restored %s", r.Name, r.Error)
			s.revived(r.Name, r.Error == "", func(d *modelDisk) bool { return slices.Contains(h.holders(d), s.down) })
		}
	}
}

// rebuild loses the cluster's records, and restores them in a new cluster of the same machines.
func (s *sequence) rebuild() bool {
	if s.down != "" || len(s.vms) == 0 {
		return false
	}
	s.insist(s.up()[0], "cluster backup cluster.json")
	s.note("all machines lose power, and all their files but disks and snapshots")
	s.powerOff(s.machines...)
	for _, m := range s.machines {
		s.erase(m)
		s.PowerOn(m)
	}
	s.found()
	for vm := range s.vms {
		s.asked[vm] = true
	}
	s.look()
	s.restoreCluster()
	return true
}

// found makes a cluster of all machines.
func (s *sequence) found() {
	s.insist("a", "cluster init --name a --address %s %s", s.Address("a"), s.newEtcd())
	for _, m := range s.machines[1:] {
		s.join(m)
	}
	s.awaitServers()
}

func (s *sequence) join(machine string) {
	s.await(recoveryTime, func() error { // A token is void if the cluster has got a new CA meanwhile.
		token, err := s.client().Token(s.T.Context())
		if err == nil {
			err = s.clients[machine].Join(s.T.Context(), client.JoinRequest{Token: token, Name: machine, Address: s.Address(machine), Port: client.DefaultPort})
		}
		s.note("%s joins: %v", machine, err)
		return err
	})
}

// awaitServers waits until the cluster knows which servers are on, and can lose any one machine.
func (s *sequence) awaitServers() {
	s.await(recoveryTime, func() error {
		nodes, err := s.client().Nodes(s.T.Context())
		for _, n := range nodes {
			if !n.Witness && (n.State == "up" && n.DiskSize > 0) == (n.Name == s.down) || s.embedded && s.down == "" && n.Etcd != "voter" {
				return fmt.Errorf("%s is %s, and its etcd member is %q", n.Name, n.State, n.Etcd)
			}
		}
		return err
	})
}

func (s *sequence) evacuate() bool {
	s.tandem("cluster evacuate %s --no-wait %s", s.host, s.maybe(2, "--force"))
	return true
}

func (s *sequence) admit() bool {
	nodes, _ := s.client().Nodes(s.T.Context())
	i := slices.IndexFunc(nodes, func(n client.NodeInfo) bool { return n.Evacuation != "" })
	if i >= 0 {
		s.tandem("cluster restore %s", nodes[i].Name)
	}
	return i >= 0
}

// remove retires a server as the manual says. If the cluster lets it go, an empty one replaces it.
func (s *sequence) remove() bool {
	if s.down == "" {
		s.evacuate()
		s.settle()
		s.switchOff(s.host)
	}
	s.awaitServers()
	s.tandem("cluster dead %s", s.down)
	for { // The command waits until etcd can spare the member, and must be repeated if it is cut off.
		_, o := s.tandemOn(s.up()[0], recoveryTime, "cluster remove "+s.down)
		var nodes []client.NodeInfo
		s.await(recoveryTime, func() (err error) { nodes, err = s.client().Nodes(s.T.Context()); return err })
		if slices.ContainsFunc(nodes, func(n client.NodeInfo) bool { return n.Name == s.down }) {
			return true
		}
		if o != unknown {
			break
		}
	}
	s.note("%s is replaced by an empty machine", s.down)
	s.erase(s.down, bedVolumes...)
	clear(s.paired)
	s.check()
	s.PowerOn(s.down)
	s.join(s.down)
	s.down = ""
	s.awaitServers()
	return true
}

func (s *sequence) switchOff(machine string) {
	s.powerOff(machine)
	s.down, s.changedSinceOff = machine, s.victim != ""
	s.note("%s loses power", machine)
}

func (s *sequence) off() bool {
	if s.down != "" {
		return false
	}
	s.switchOff(s.host)
	if s.rng.IntN(2) == 0 {
		s.awaitServers()
	}
	return true
}

func (s *sequence) on() bool {
	if s.down == "" {
		return false
	}
	s.note("%s is switched on", s.down)
	s.PowerOn(s.down)
	s.down = ""
	s.awaitServers()
	return true
}

func (s *sequence) blackout() bool {
	s.note("all machines lose power, and are switched on")
	s.powerOff(s.machines...)
	for _, m := range s.machines {
		s.PowerOn(m)
	}
	s.down = ""
	s.awaitServers()
	return true
}

// override lets a server that was off continue alone, after the others have lost power too. They return afterwards. The
// server's records are as old as its disks, so the model must not have seen a change of a definition since it went off.
func (s *sequence) override() bool {
	last := s.down
	if !s.embedded || last == "" || s.changedSinceOff {
		return false
	}
	others := slices.DeleteFunc(slices.Clone(s.machines), func(m string) bool { return m == last })
	s.note("%v lose power, and %s is switched on", others, last)
	s.powerOff(others...)
	s.PowerOn(last)
	s.insist(last, "cluster dead %s --yes", strings.Join(others, " "))
	time.Sleep(settleTime) // A VM that is going to start from an old disk does so now.
	for _, m := range others {
		s.PowerOn(m)
	}
	s.down = ""
	s.awaitServers()
	for _, v := range s.vms {
		v.undecided = true
	}
	return true
}

// fill leaves a server, or all of them, room for nothing, for a few blocks, or for anything but a new backup.
func (s *sequence) fill() bool {
	if s.full {
		return false
	}
	free := pick(s.rng, []uint64{0, 0, 16 << 10, filedisk.KeepFree + 16<<10, filedisk.KeepFree + 64<<20})
	for _, m := range pick(s.rng, [][]string{{s.host}, s.servers}) {
		s.note("%s has %d KiB free", m, free>>10)
		s.leaveFree(m, free)
	}
	s.full = true
	return true
}

func (s *sequence) free() bool {
	if !s.full {
		return false
	}
	s.note("all servers have room")
	for _, m := range s.servers {
		s.leaveFree(m, bedRoom)
	}
	s.full = false
	return true
}
