// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package cluster

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"tandem/internal/base/tier"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/nic"
	"tandem/internal/host/volume"
	"tandem/test/lab"
	"tandem/test/matrix"
)

// The mishaps with real daemons.
const (
	powerLoss = "power"    // of the primary's server
	outlived  = "outlived" // a backup's server is cut off from the cluster, and all other machines fail later
	rewound   = "rewind"
	restored  = "restore" // from its archive, after it was deleted
	cloned    = "clone"
)

var realPlan = matrix.Plan{Mishaps: []string{powerLoss, outlived, rewound, restored, cloned}, Gaps: []matrix.Gap{
	{Disks: []volume.Kind{volume.KindDevice}, Why: "persistent reservations need a SCSI target, which only the trial shared-disk has"},
	{Cards: []nic.Kind{nic.KindNone}, Why: "no client could check its writes"},
	{Cards: []nic.Kind{nic.KindPrivate}, Why: "its clients are other guests, and TestPrivateCard and TestSiteLoss have some"},
	{Mishaps: []string{outlived}, Backups: []int{0}, Why: "it has no backup"},
	{Mishaps: []string{outlived}, Disks: []volume.Kind{volume.KindReplicated}, Shapes: []registry.Shape{registry.Witnessed, registry.Several},
		Why: "a backup that is cut off from a majority can't know whether its primary has continued, so the operator accepts that loss"},
}}

// clusterNetwork is apart from the clients' network, and its ports are named cluster-MACHINE.
const clusterNetwork = 97

// realSetup is a cluster with one VM, whose client counts.
type realSetup struct {
	*fencedPair
	matrix.Setup
	address string // of its Redis
	acked   int
}

// No acknowledged write is lost with real daemons and guests, for each kind of card, disk and cluster.
func TestMatrix(t *testing.T) {
	tier.Trial(t)
	matrix.Run(t, realPlan, func(t *testing.T, c matrix.Case) {
		t.Parallel()
		s := newRealSetup(t, c.Setup)
		s.awaitBackups()
		switch s.count(); c.Mishap {
		case rewound, restored:
			s.goBack(c.Mishap)
		case cloned:
			s.clone()
		default:
			s.loseMachines(c.Mishap)
		}
		s.count()
		s.awaitBackups()
	})
}

func (s *realSetup) loseMachines(mishap string) {
	v := s.VM("a", "db")
	lost := []string{v.Primary.Node}
	if mishap == outlived {
		last := v.Backup.Node
		s.Batch(lab.World, "link set cluster-"+last+" down")
		s.count()
		time.Sleep(30 * time.Second)
		s.count()
		lost = slices.DeleteFunc(slices.Clone(s.Members), func(m string) bool { return m == last })
		s.lose(lost)
		s.Batch(lab.World, "link set cluster-"+last+" up")
	} else {
		s.lose(lost)
	}
	s.confirm(lost)
	if hasDisk := s.Disk != volume.KindReplicated; s.Shape != registry.Single && (hasDisk || mishap == powerLoss && s.Backups > 0) {
		s.count()
	}
	for _, m := range lost {
		s.Batch(lab.World, "link set cluster-"+m+" up")
		s.setPower(m, true)
	}
}

// goBack returns the VM to a moment between two counts.
func (s *realSetup) goBack(mishap string) {
	s.AddArchive(s.Path("vault"))
	s.Ask("a", "set", "db", "--archive", "offsite")
	s.Archived("a", "db", time.Now())
	s.count()
	time.Sleep(200 * time.Millisecond)
	moment, acked := lab.TimeArgument(time.Now()), s.acked
	time.Sleep(200 * time.Millisecond)
	s.count()
	if s.Archived("a", "db", time.Now()); mishap == rewound {
		s.Ask("a", "rewind", "db", "--to", moment, "--yes")
	} else {
		s.Ask("a", "stop", "db", "--yes")
		s.Ask("a", "delete", "db", "--yes")
		s.Ask("a", "archive", "restore", "offsite", "db", "--to", moment, "--start")
	}
	if s.acked = acked; s.Count("a", "db", "redis-cli get n") != acked {
		s.Fatalf("the VM does not have the %d writes of its moment", acked)
	}
}

// clone starts a second VM that has all writes, and leaves the clients to the first.
func (s *realSetup) clone() {
	s.Ask("a", "clone", "db", "twin", "--start", "--ft=false", "--disk", "replicated") // the lab's store can't create disks
	s.Console("a", "twin").Expect(lab.Ready)
	acked := s.acked
	if s.count(); s.Count("a", "twin", "until redis-cli get n 2>/dev/null | grep '^[0-9]'; do sleep 1; done") != acked {
		s.Fatalf("the clone does not have the %d writes that were made before it", acked)
	}
}

func newRealSetup(t *testing.T, setup matrix.Setup) *realSetup {
	machines := []string{"a", "b", "c"}[:setup.Shape.Servers()]
	if setup.Shape == registry.Witnessed {
		machines = lab.ThreeMachines
	}
	s := &realSetup{Setup: setup, fencedPair: &fencedPair{twoVMs: &twoVMs{Lab: lab.New(t, machines...)}, due: map[string]time.Time{}}}
	s.AddNetwork("cluster", "eth2", clusterNetwork)
	s.Equip(lab.LANNetwork)
	s.Found(clusterNetwork, machines...)
	if setup.Shape == registry.FencedPair {
		s.addBMCs()
		for at, server := range bothServers {
			s.addFenceDevice(server, 623+at)
		}
	}
	img := s.Path("image") // the name of the test's own directory has commas, at which a store splits its exports
	s.Run("cp", "-r", "--sparse=always", lab.Must(lab.SmallRedis()), img)
	create := append([]string{"create", "db", "--image", img, "--memory", "256M", "--start"}, s.connect()...)
	switch setup.Disk {
	case volume.KindReplicated:
		create = append(create, "--disk", "replicated")
	case volume.KindStore:
		s.Serve(img)
		create = append(create, "--disk", "nbd://"+lab.WorldAddress+"/web")
	default:
		t.Fatalf("the lab has no disk of the kind %s", setup.Disk)
	}
	if setup.Backups > 0 {
		create = append(create, "--ft", "--timeout", "1s", "--backups", strconv.Itoa(setup.Backups))
	}
	s.AskUntilAccepted("a", create...)
	return s
}

// connect prepares the VM's network, and returns the flags for it.
func (s *realSetup) connect() []string {
	s.address = lab.LANGuest + ":6379"
	fixed := []string{"--append", "tandem.ip=" + lab.LANGuest + "/24", "--network"}
	switch s.Card {
	case nic.KindBridge:
		return append(fixed, lab.LANNetwork)
	case nic.KindTap:
		for _, m := range s.Members {
			s.Batch(m, "tuntap add db0 mode tap", "link set db0 master br0 up")
		}
		return append(fixed, "tap:db0")
	case nic.KindRouted:
		return []string{"--network", "route:" + lab.LANGuest}
	case nic.KindSwitch:
		s.address = "127.0.0.1:6379"
		s.Start(lab.World, "switch", "--listen", lab.WorldAddress+":7077", "--lease", "db=10.77.0.2", "--forward", s.address+":10.77.0.2:6379")
		return []string{"--network", "switch:" + lab.WorldAddress + ":7077"}
	}
	s.T.Fatalf("the lab has no card of the kind %s", s.Card)
	return nil
}

func (s *realSetup) awaitBackups() {
	s.Until("db has its backups", 5*time.Minute, func() bool {
		v := s.VM("a", "db")
		holdsTieBreaker := strings.Contains(v.Survives, "after tandem cluster dead") && !strings.HasPrefix(v.Survives, "the loss of a server")
		isPair := s.Backups > 0 && (s.Shape == registry.Pair || s.Shape == registry.FencedPair)
		return v.Primary != nil && v.BackupsReady == s.Backups && (!isPair || holdsTieBreaker)
	})
}

// count waits for the VM, requires that it has all acknowledged writes, and makes some more.
func (s *realSetup) count() {
	s.T.Helper()
	s.obey("the client is served", func() bool {
		db := lab.Greet(s.Dial(s.address))
		if db == nil {
			return false
		}
		defer db.C.Close()
		_, err := db.Ask("CONFIG SET appendfsync always")
		for i := 0; i < 20 && err == nil; i++ {
			var answer string
			if answer, err = db.Ask("INCR n"); err == nil {
				n, _ := strconv.Atoi(strings.TrimPrefix(answer, ":"))
				if n <= s.acked {
					s.Fatalf("the VM answers %q after %d acknowledged writes", answer, s.acked)
				}
				s.acked = n
			}
		}
		return err == nil
	})
}

func (s *realSetup) setPower(machine string, on bool) {
	switch {
	case s.Shape == registry.FencedPair:
		s.switchPower(machine, on)
	case on:
		s.PowerOn(machine)
	default:
		s.PowerOff(machine)
	}
}

func (s *realSetup) lose(machines []string) {
	for _, m := range machines {
		s.Batch(lab.World, "link set cluster-"+m+" down")
	}
	for _, m := range machines {
		s.setPower(m, false)
	}
	time.Sleep(20 * time.Second)
}

// confirm tells a server that is left that the lost machines are off, and accepts no stale disk.
func (s *realSetup) confirm(lost []string) {
	if at := slices.IndexFunc(s.Members, func(m string) bool { return m != lab.Witness && !slices.Contains(lost, m) }); at >= 0 {
		s.Until("the machines are confirmed to be off", time.Minute, func() bool {
			out, diag, code := s.Try(s.Members[at], slices.Concat([]string{"cluster", "dead", "--yes"}, lost)...)
			s.T.Log(out, diag)
			return code == 0
		})
	}
}
