// SPDX-License-Identifier: Apache-2.0

package emergency

import (
	"strings"
	"testing"

	"tandem/internal/base/tier"
	"tandem/internal/host/nic"
)

func playAll(t *testing.T, scenarios map[string]string) {
	for name, steps := range scenarios {
		t.Run(name, func(t *testing.T) {
			steps, witness := strings.CutPrefix(steps, "witness; ")
			setup := plain(witness)
			if rest, bridged := strings.CutPrefix(steps, "bridge; "); bridged {
				steps, setup.Card = rest, nic.KindBridge
			}
			simulate(t, setup, func(w *world) { w.play(steps) })
		})
	}
}

// Any server with a whole disk can continue, whatever has become of its vote, its log and its certificate.
func TestOneCommand(t *testing.T) {
	tier.Long(t)
	playAll(t, map[string]string{
		"it has no vote":            "reboot b; 5s; off b; 3s; off a; on b; rescue b; serving b; reunite; set-aside 1 0",
		"it is in maintenance":      "evacuate a b; 30s; off a; rescue b; serving b; reunite",
		"its maintenance is ended":  "evacuate a b; 30s; in-maintenance b true; off a; 15s; dead b a; in-maintenance b false; 30s; serving b; reunite",
		"the VM was shut down":      "witness; evacuate b b; 2s; reboot a; off a; 70s; says b not-running; never-told db is down; 20m; told db is down; rescue b; serving b; reunite",
		"it has missed an order":    "witness; move a b; 10s; paired; off b; 50s; off a; on b; 15s; rescue b; serving b; reunite",
		"it has an open order":      "witness; move a b; 10s; paired; off b; 8s; off a; on b; 15s; rescue b; serving b; reunite",
		"it has no log":             "off a; off b; lose-log b; on b; rescue b; serving b; reunite",
		"it is alone without a log": "off b; 10s; dead a b; 30s; off a; lose-log a; on a; rescue a; reunite",
		"its backup waits":          "off a; rescue b; serving b; reunite; set-aside 0 0",
		"it has missed a CA":        "witness; off b; rotate a; 90s; off a; on b; rescue b; serving b; reunite",
		"a rotation is half way":    "rotate a; off a; rescue b; 60s; rotate b; 60s; reunite",
		"its witness has moved":     "witness; off b; off w; 5s; dead a b w; on w; 30s; off a; on b; rescue b; reunite; set-aside 1 0",
		"the other has its disk":    "witness; off b; 10s; off a; on b; rescue b; serving b; reunite; set-aside 1 0",
	})
}

// Machines recognize each other without a quorum. One that was removed learns only that.
func TestRecognition(t *testing.T) {
	tier.Long(t)
	const rotations = "rotate a; 30s; rotate a; 30s; rotate a; 30s; rotate a; 30s; rotate a; 30s; "
	playAll(t, map[string]string{
		"only the servers return":     "witness; off b; rotate a; 90s; off w; off a; on a; on b; 90s; serving a; reunite",
		"after ten rotations":         "witness; off b; off w; 5s; dead a b w; " + rotations + rotations + "reunite; events a new CA",
		"a rotation is interrupted":   "witness; rotate a; 300ms; off b; 60s; rotate a; 60s; off w; on b; 90s; says b <nil>; reunite",
		"a witness was removed":       "witness; off w; 20s; remove a w; 60s; told; on w; 3m; says w removed; never-told etcd; off a; off b; off w; on w; 3m; says w removed; never-told w:",
		"a server was removed":        "cut a; 10s; dead b a; remove b a; 30s; twice true; connect a; 10s; says a removed; serving b; never-says b split",
		"the removed one has gone on": "off a; rescue b; remove b a; 30s; off b; on a; rescue a; 60s; on b; 90s; says a split-brain; says b split-brain; serving a; twice false",
		"an old key is restored":      "off a; save a; lose-key a; on a; paired; off a; put-back a; on a; 60s; never-says a removed; reunite",
		"both were removed":           "cut a; 20s; dead b a; dead a b; remove b a; remove a b; 5s; off a; connect a; 30s; on a; 60s; says a split-brain; says b split-brain; serving b",
	})
}

// One rule joins all forks, or both sides say that it can't.
func TestForks(t *testing.T) {
	tier.Long(t)
	const lostInMaintenance = "backup b; evacuate a b; 30s; off b; off a; "
	const twoOnlyVoters = "evacuate b a; 30s; off b; save b; on b; 60s; restore b a; paired; evacuate a b; 60s; off a; off b; put-back b; on b; rescue b; "
	playAll(t, map[string]string{
		"a recovery":                    lostInMaintenance + "on b; 3s; recover b; 10s; serving b; on a; 60s; twice false; reunite; set-aside 1 0; events a before-rejoin.json",
		"a recovery is left half done":  lostInMaintenance + "on b; 3s; recover b only; 30s; rescue b; serving b; reunite",
		"a recovery on a busy server":   lostInMaintenance + "on b; 3s; busy b; recover b; 10s; serving b; reunite",
		"a recovery with a witness":     "witness; " + lostInMaintenance + "off w; on b; 3s; recover b; 10s; reunite; twice false; set-aside 1 0",
		"a backup is recovered twice":   "backup b; off a; off b; on b; 3s; recover b; 10s; reunite; off a; off b; on b; 3s; recover b; 10s; reunite; serving b; twice false",
		"the recovered one is still up": "backup b; off a; off b; on b; 3s; recover b; 10s; reunite; evacuate a b; 30s; refused recover b: still has the old cluster; serving a",
		"a recovery forgets a fork":     "backup a; evacuate a a; 15s; off b; rescue a; off a; on a; 3s; recover a; 10s; reunite; set-aside 1 0",
		"the old cluster is chosen":     "backup b; off b; off a; on b; 3s; recover b; 10s; off b; on a; rescue a; reunite; serving a; set-aside 1 0",
		"the old cluster is still up":   "backup b; evacuate a b; 30s; refused recover b: still has the old cluster; serving a",
		"a recovery on a new system":    lostInMaintenance + "reinstall b; on b; 3s; recover b; 10s; on a; 60s; twice false; says a split-brain; says b split-brain; told second cluster",
		"a recovery beside the old one": "backup b; evacuate a b; 30s; off b; reinstall b; on b; 3s; try recover b; 30s; twice false; says b split-brain",
		"a rival has a namesake":        "cut a; 20s; dead a b; create a own; 20s; dead b a; 10s; create b own; 20s; connect a; 20s; says a split-brain; stop a own; reunite; events b Only they have own",
		"the last backup is restored":   "off b; save b; on b; paired; off a; 10s; dead b a; 30s; off b; put-back b; forget; reunite",
		"the stale start is restored":   "off b; save b; on b; paired; off b; 10s; off a; on b; rescue b; 30s; off b; put-back b; forget; reunite; set-aside 1 0",
		"restored beside a witness":     "witness; off b; save b; on b; paired; off w; 20s; off a; 10s; dead b a w; 30s; off b; put-back b; forget; reunite",
		"restored too late":             "witness; off b; save b; on b; paired; off w; 20s; off a; 10s; dead b a w; 30s; off b; put-back b; on a; on w; rescue a; reunite; set-aside 1 0",
		"the only voter forgets a fork": "evacuate b a; 30s; off b; save b; on b; 60s; restore b a; paired; off b; 10s; off a; on b; rescue b; 30s; off b; put-back b; reunite",
		"rivals after a rotation":       "witness; off w; off b; 5s; dead a b w; rotate a; 60s; off a; on b; rescue b; reunite; twice false; set-aside 1 0",
		"rivals meet twice":             "cut a; 20s; dead a b; dead b a; reunite; cut a; 20s; dead a b; dead b a; reunite; saved a 2",
		"a rival has a VM of its own":   "cut a; 20s; dead a b; create a own; 10s; dead b a; connect a; 20s; says a split-brain; says b split-brain; serving b; stop a own; reunite; events b Only they have own",
		"a rival has a lower epoch":     "witness; off b; off w; 5s; dead a b w; 5s; off a; misled; on b; on w; 60s; dead b a; 5s; off w; off b; on b; rescue b; off b; on b; 30s; reunite",
		"a backup was left behind":      "cut a; 20s; off b; 10s; dead a b; reunite; set-aside 0 0",
		"a backup waits in vain":        "bridge; cut a; 20s; off a; 10s; confirm b a; 30s; serving -; reunite; set-aside 0 0",
		"a backup has fallen behind":    "bridge; cut a; 20s; off a; rescue b; serving b; reunite; set-aside 1 0",
		"the founder loses its log":     "off a; lose-log a; on a; 90s; says a <nil>; reunite; set-aside 0 0",
		"the only voter loses its log":  "evacuate a b; 30s; off a; lose-log a; on a; 90s; serving a; reunite; set-aside 0 0",
		"it is promoted too late":       "evacuate a b; 30s; restore a b; off b; lose-log b; 20s; on b; 60s; says a <nil>; reunite",
		"a recovery loses its log":      "backup b; off a; off b; on b; 3s; recover b; off b; lose-log b; reunite",
		"a survivor loses its log":      "off a; 10s; dead b a; off b; lose-log b; reunite",
		"two only voters meet":          twoOnlyVoters + "reunite; serving b; twice false; set-aside 1 0",
		"and one has a new CA":          twoOnlyVoters + "rotate b; 60s; reunite; serving b; twice false; set-aside 1 0",
		"a survivor is restored":        "off a; 10s; dead b a; 30s; off b; save b; on b; on a; paired; evacuate a b; 60s; off a; off b; put-back b; on b; rescue b; reunite; serving b; twice false",
		"it was saved while it ran":     "evacuate b a; 30s; save b; restore b a; paired; evacuate a b; 2m; off a; off b; put-back b; accept; on b; 40s; serving b; reunite; twice false; set-aside 1 0",
		"both lose their logs":          "off a; off b; lose-log a; lose-log b; reunite; set-aside 0 0",
		"the only voter is restored":    "evacuate a b; 30s; off a; save a; on a; 60s; stop a; 10s; start a; 10m; off a; put-back a; on a; 90s; serving a; reunite; set-aside 0 0",
		"restored to an earlier member": "off a; save a; on a; paired; reboot a; off a; on a; reunite; off a; put-back a; on a; 90s; says b <nil>; reunite; set-aside 0 0",
		"restored to before a fork":     "off a; save a; on a; paired; off b; 10s; dead a b; on b; paired; off a; put-back a; reunite",
		"the tie-breaker is restored":   "off a; save a; on a; paired; move a a; 10s; paired; cut a; 20s; serving a; off a; put-back a; connect a; on a; 60s; reunite; set-aside 0 0",
	})
}

// The status offers no command that would end the only current copy, and the API makes the checks of the command.
func TestAdvice(t *testing.T) {
	playAll(t, map[string]string{
		"the cable is cut":                 "bridge; cut a; 30s; never-says b cluster dead; says b Leave all machines on; refused dead b a: latest writes; serving a",
		"an old word is void":              "witness; off b; 20s; dead a b; on b; paired; move a b; 10s; paired; off w; 30s; cut b; 20s; serving b; try dead a w; 30s; twice false",
		"the primary is alone":             "off b; 30s; says a This host serves db",
		"the stale disk is left":           "off b; 10s; off a; on b; 30s; confirm b a; 30s; says b start db --from-stale b; never-says b cluster dead; events b are off: a; rescue b; reunite",
		"the cable stays cut after a boot": "bridge; off a; off b; cut a; on a; on b; 40s; never-says a cluster dead; refused dead a b: answers on the LAN; refused dead b a: answers on the LAN; reunite",
		"a host is changed":                "witness; off w; 20s; off a; on w; 30s; refused mark-dead b a: holds the tie-breaker; rescue b; reunite",
		"stop and start work":              "off b; 20s; stop a; 2s; says a host-down; 8s; serving -; start a; 10s; serving a; reunite; set-aside 0 0",
		"not on the backup":                "off a; 20s; refused stop b: does not answer; reunite",
		"not after a reboot":               "stop a; 10s; off b; off a; on a; 30s; refused start a: not reached; reunite",
		"on both sides":                    "cut a; 20s; stop a; 10s; start a; refused start b: does not answer; 10s; serving a; reunite; set-aside 0 0",
	})
}

// Each server has continued alone in turn. When all are back, the status offers both copies, because their clocks may differ.
func TestBothAlone(t *testing.T) {
	const before = "witness; move a b; 10s; paired; off a; 20s; rescue b; 20s; off w; off b; 1s; "
	const after = "on a; 30s; confirm a b; confirm a w; 30s; off a; on b; 30s; confirm b a; confirm b w; 30s; on a; on w; 2m; " +
		"never-says b bring all; says b last write was on a at; says b and on b at; "
	playAll(t, map[string]string{
		"the clocks agree": before + after + "says b --from-stale b; reunite",
		"a clock is ahead": before + "clock-was-ahead a; " + after + "reunite",
	})
}

// A restored only voter has booted the VM, and its log has grown past the other server's. Its primary still ends when they meet.
func TestRestoredVoterOutruns(t *testing.T) {
	const restored = "evacuate b a; 30s; save b; restore b a; paired; evacuate a b; 10s; off a; off b; put-back b; accept; on b; 40s; "
	const again = "stop b; 10s; start b; 20s; "
	playAll(t, map[string]string{"started twice more": restored + again + again + "on a; 60s; twice false; reunite"})
}

// A server is put back to a time when the votes were different. The other has the newer records, and continues.
func TestRestoredVotes(t *testing.T) {
	tier.Long(t)
	const alone = "off b; 10s; dead a b; 30s; off a; save a; on a; 15s; reunite; "
	const spare = "evacuate b a; 30s; off a; save a; on a; 30s; restore b a; paired; "
	const back = "reboot b; off b; off a; put-back a; 15s; on b; on a; 15s; rescue b; reunite"
	playAll(t, map[string]string{
		"it voted alone":      alone + back,
		"and missed a new CA": alone + "rotate b; 80s; " + back,
		"it had no vote":      spare + back,
		"nor the new CA":      spare + "rotate b; 80s; " + back,
	})
}
