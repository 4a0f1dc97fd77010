// SPDX-License-Identifier: Apache-2.0

package twoservers

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"tandem/internal/base/tier"
)

func playAll(t *testing.T, scenarios map[string]string) {
	for name, steps := range scenarios {
		t.Run(name, func(t *testing.T) { simulate(t, plain, func(w *world) { w.play(steps) }) })
	}
}

// While the witness is away, each primary survives the other server, and each backup needs one command.
func TestWitnessAway(t *testing.T) {
	const away = "witness; vms; says a [protected]; 10s; off w; 15s; "
	playAll(t, map[string]string{
		"a server fails":             away + "says b the loss of b by itself; off b; 20s; serving a -; paused x 2s; dead b w; 5s; serving a a; on b; 30s; on w; paired; boots 0",
		"without the tie-breaker":    "tie-breaker off; " + away + "off b; 20s; serving - -; on w; 10s; serving a a",
		"the witness returns":        away + "on w; 10s; says a [protected]; off a; 5s; serving b b; boots 0",
		"a failover is tested":       away + "refused test-failover x: no arbiter; on w; test-failover x; 5s; serving b b; boots 0",
		"the witness returns late":   away + "off a; 5s; on w; 50s; serving - b; says b waits-for-proof; refused dead-unsure a: holds the tie-breaker; dead a; 5s; serving b b; boots 0",
		"the witness joins one side": away + "cut a; 5s; on w; 50s; serving a b; connect a; paired; boots 0",
		"a stale disk does not boot": away + "off b; 5s; off a; on b; on w; 50s; never-says b y the backup on a; dead a; 40s; serving - b; on a; paired",
	})
}

// Two servers without a witness have backups, moves and maintenance, and can gain and lose a witness.
func TestClusterOfTwo(t *testing.T) {
	playAll(t, map[string]string{
		"a server fails":                  "vms; says a [not protected: no witness]; 40s; told false; off a; 50s; serving - b; paused y 2s; told true; says b run: tandem cluster dead a; dead a; 5s; serving b b; on a; paired; boots 0",
		"the server returns instead":      "vms; off a; 20s; on a; 20s; serving b b; paired; boots 0",
		"the cable is cut":                "vms; cut a; 40s; serving a b; paused x 2s; paused y 2s; connect a; paired; serving a b; boots 0",
		"the processes crash":             "vms; crash a; 5s; serving b b; paused x 2s; paired; boots 0",
		"the daemon restarts":             "vms; kill a; off b; 3s; on a; 10s; serving a -; kill a; crash a; on a; on b; paired",
		"a crash after a cut":             "vms; cut a; 5s; off a; connect a; on a; paired; boots 1",
		"a move passes it on":             "vms; move x b; 10s; paired; serving b b; paused x 1s; off a; 5s; serving b b; boots 0",
		"maintenance":                     "vms; evacuate a; 30s; serving b b; off a; 20s; restore a; on a; paired; reboot b; off b; 10s; tie-breaker on; serving a a; on b; paired; paused x 1s; boots 0",
		"the survivor reboots":            "vms; off a; 10s; off b; on b; 10s; dead a; 10s; serving - -; says b --from-stale b; on a; paired",
		"a blackout":                      "vms; off a; off b; on a; 60s; serving - -; on b; paired; boots 2",
		"a witness comes and goes":        "vms; witness; 15s; says a [protected]; off w; 5s; remove w; 60s; paired; says a no-witness; paused x 200ms; paused y 200ms; off b; 5s; serving a -",
		"a metered witness":               "witness; vms; 10s; leader witness; metered; 50s; leader server; says a [protected]; paused x 200ms; off a; 5s; serving b b",
		"a backup is seen to fall behind": "bridges; vms; cut a; 20s; off a; kill b; on b; 10s; dead a; 40s; serving - b; says b --from-stale; connect a; on a; paired",
		"missing pulses are reported":     "routed; vms; calm; no-pulses b; 40s; warns no-pulses",
		"and stay so after a restart":     "routed; vms; no-pulses b; 40s; kill b; on b; 10s; warns no-pulses",
		"also if pulses are filtered":     "routed; vms; no-pulses b; cut a; 30s; off a; 20s; confirm a; forecast stale; 40s; serving - b",
		// This is the control for the check of lost writes.
		"an operator overrules too late": "vms; cut a; 10s; off a; may-lose; dead a; 5s; lost 1; connect a; on a; paired; says b disk-set-aside",
	})
}

// A server continues by itself only with a timely proof that the other is off, and one of the two always stays on.
func TestFencing(t *testing.T) {
	const armed = "devices; vms; "
	playAll(t, map[string]string{
		"a server switches off":          armed + "says a if its fence device still has power; off a; 15s; serving b b; on a; paired; boots 0",
		"the cable is cut":               armed + "cut a; 40s; serving a a; fenced 0 1; on b; 60s; fenced 0 1; serving a a; connect a; paired; boots 0; set-aside 0",
		"only the second can fence":      armed + "bmc-down b; cut a; 40s; serving b b; fenced 1 0; boots 0",
		"a server has no power":          armed + "unplug b; 40s; serving a -; paused x 26s; dead b; 5s; serving a a; boots 0",
		"the proof comes too late":       armed + "bmc-down a; bmc-down b; cut a; 30s; serving a b; off a; 40s; serving - b",
		"both stay on the LAN":           "bridges; " + armed + "cut a; 30s; serving a b; fenced 0 0",
		"a daemon is stopped":            armed + "kill b; 40s; on b; 10s; crash b; 5s; serving a a; paused x 2s; paused y 2s; fenced 0 0",
		"a daemon forgets no promise":    armed + "bmc-down b; cut a; kill a; on a; 40s; serving b b",
		"the witness is away":            "witness; " + armed + "off w; 15s; cut b; 30s; serving a a; fenced 0 1; on w; connect b; on b; paired; boots 0",
		"pulses are filtered":            "routed; " + armed + "no-pulses a; no-pulses b; 40s; fails-over no: there is no witness; port a; port b; cut a; 40s; serving a b",
		"a device fails":                 armed + "bmc-down b; 90s; warns fence-failing; cut b; 40s; serving b b",
		"the wrong machine":              "witness; device b w; refused device a w: the device of b; refused test b: still needed; evacuate b; refused test b: controls another machine; 15s; warns never switched",
		"the device controls the tester": "device b a; evacuate b; begin-test b; 10s; on a; 40s; fenced 1 0; warns never switched",
		"the test is interrupted":        "device b b; evacuate b; begin-test b; 4s; kill a; on a; 80s; test b",
	})
}

// A fence device makes nothing worse, takes the time that it was measured to need, and is never used in silence.
func TestFenceDevices(t *testing.T) {
	tier.Long(t)
	const armed, onLAN = "devices; vms; ", "bridges; devices; vms; 10s; "
	playAll(t, map[string]string{
		"the first server is isolated":   onLAN + "isolate a; 25s; serving b b; fenced 1 0; paused x 17s",
		"the second server is isolated":  onLAN + "isolate b; 25s; serving a a; fenced 0 1; paused y 9s",
		"the LAN returns first":          onLAN + "isolate a; 6s; repair a; 30s; serving a b; fenced 0 0",
		"the cable is back too late":     armed + "cut a; 4s; connect a; 20s; serving a a; fenced 0 1; boots 0",
		"and no backup is made":          "delay b 20s; " + armed + "cut a; 4s; connect a; 15s; says a needs backup; 15s; serving a a; boots 0",
		"and the daemon restarts":        "delay b 5s; " + armed + "cut a; 4s; kill a; connect a; on a; 30s; serving a a; fenced 0 1; boots 0",
		"and the device is deleted":      "delay b 20s; " + armed + "cut a; 4s; connect a; 4s; forget-device b; 30s; serving a a; fenced 0 1; boots 0",
		"the agent gets through late":    armed + "shared b; bmc-down a; cut a; 10s; connect a; 30s; served true true; boots 0",
		"a slow device":                  "delay a 25s; " + armed + "says b may wait for up to about 82 s; hang a; 45s; serving b b; fenced 1 0; boots 0",
		"a device is too slow":           "delay b 70s; device b b; evacuate b; refused test b: too slow",
		"a device closes a port":         "port b; device b b; evacuate b; refused test b: has not rebooted; warns never switched",
		"off counts only in silence":     onLAN + "port a; port b; cut a; 30s; serving a b; calm",
		"only the kernel answers":        armed + "kill b; crash b; 40s; fenced 0 0; serving a -; on b; paired",
		"only the backup has a device":   armed + "forget-device a; move y a; 30s; paired; hang b; 10s; fenced 0 1; serving a a; tie-breaker on",
		"the first has no copies":        armed + "cut a; crash a; 40s; fenced 1 0; serving b b", // the cut is first, or b might waive a promise in between
		"a VM has no fault tolerance":    armed + "plain b; 10s; cut a; 12s; connect a; 20s; fenced 0 0; paired; hang b; 30s; serving a a",
		"the operator learns of it":      armed + "hang b; 30s; warns tandem on a has switched b off; sent has switched b off; connect b; on b; 70s; calm",
		"also after a reboot":            armed + "hang b; 30s; off a; on a; 30s; warns tandem on a has switched b off; connect b; on b; 70s; calm; off a; on a; 30s; calm",
		"and without a quorum":           armed + "unplug b; 40s; off a; on a; 30s; warns no-quorum; warns has tried to switch b off; on b; paired; 70s; calm",
		"a device makes failover work":   "vms; fails-over no: there is no witness; devices; paired; 10s; fails-over yes: once the fence device; bmc-down a; bmc-down b; 90s; fails-over no: there is no witness",
		"also while the witness is away": "witness; " + armed + "off w; 30s; fails-over yes: once the fence device",
		"and of an attempt":              armed + "unplug b; 40s; warns has tried to switch b off; sent has tried to switch b off; lists not known without a quorum; kill a; on a; 30s; lists Host:b; warns has tried to switch b off",
	})
}

// Both VMs survive a cut of any length at any instant, as they do without devices.
func TestShortCuts(t *testing.T) {
	tier.Long(t)
	for _, setUp := range []string{"devices", "bridges; devices", "delay a 10s; delay b 10s; shared a; shared b; devices"} {
		for cut := 2500 * time.Millisecond; cut < 30*time.Second; cut += cut / 4 {
			steps := fmt.Sprintf("%s; vms; 10s; %v; isolate %s; %v; repair %[3]s; 90s; served true true; boots 0", setUp, cut%time.Second, "ab"[cut/time.Second%2:][:1], cut)
			playAll(t, map[string]string{steps: steps})
		}
	}
}

// No order of faults gives two primaries, loses a write or lets both servers be fenced. After the repair, both VMs have backups again.
func TestRandomFaults(t *testing.T) {
	for seed := range uint64(tier.Rounds(4)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			simulate(t, plain, func(w *world) { w.storm(seed) })
		})
	}
}

func (w *world) storm(seed uint64) {
	random, late := rand.New(rand.NewPCG(seed, 0)), rand.New(rand.NewPCG(seed, 1))
	pick := func(words string) string { list := strings.Fields(words); return list[random.IntN(len(list))] }
	w.play([]string{"vms", "witness; vms; off w", "devices; vms", "witness; devices; vms; off w"}[seed%4])
	w.Etcd.SetLate(func() time.Duration { return time.Duration(late.IntN(2)*late.IntN(8000)) * time.Millisecond })
	a, b := w.Machine("a"), w.Machine("b")
	for range 3 {
		for range 6 {
			m, fenced := w.Machines[random.IntN(len(w.Machines))], [2]int{a.Fenced, b.Fenced}
			step := pick("off unplug on on cut cut connect kill crash drops move") + " " + m.Name
			if strings.HasPrefix(step, "move") {
				step = "try move " + pick("x y") + " " + pick("a b")
			}
			w.play(step + "; " + pick("0s 100ms 700ms 2s 7s 8s 15s 30s"))
			if a.Fenced > fenced[0] && b.Fenced > fenced[1] {
				w.Failf("the servers have fenced each other")
			}
		}
		for range 2 { // an order to a fence device may be under way
			for _, m := range w.Machines {
				w.play("connect " + m.Name + "; on " + m.Name + "; 3s")
			}
		}
		w.awaitPairs()
	}
}
