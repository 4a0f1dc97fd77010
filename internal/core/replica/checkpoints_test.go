// SPDX-License-Identifier: Apache-2.0

package replica_test

import (
	"reflect"
	"runtime"
	"strings"
	"testing"

	"tandem/internal/base/tier"
	"tandem/internal/core/ft"
	"tandem/internal/machine/machinetest"
	"tandem/test/sim"
)

// The scenarios that are not about replay hold with checkpoints too.
func TestWithCheckpoints(t *testing.T) {
	withCheckpoints(t, TestKillPrimary, TestKillBackup, TestGenerations, TestStoppedPrimary, TestFrozenPrimary, TestPowerOff, TestBadWorld,
		TestSwitch, TestDetach, TestResetButton, TestShutdown, TestReplicatedGenerations, TestFlushBoth, TestHungDiskFailsOver,
		TestWinnerWaitsWithDisk, TestInheritedFlush, TestFailoverReleasesKeys)
}

// So do the slow scenarios, which the short tier runs only with replay.
func TestWithCheckpointsAtLength(t *testing.T) {
	tier.Long(t)
	withCheckpoints(t, TestCutChannel, TestSwitchFaults, TestResetAndFailover, TestCPUShare, TestTyping, TestCrashes, TestTrackedResync,
		TestMedium, TestMoveDisk, TestResizeReplicated, TestVerifyBusyDisks, TestVerifyRepairsBusyDisks, TestVariablesFollowOutputRule)
}

func withCheckpoints(t *testing.T, tests ...func(*testing.T)) {
	defer func(was bool, n uint64) { *checkpoints, *seeds = was, n }(*checkpoints, *seeds)
	*checkpoints, *seeds = true, (*seeds+2)/3
	for _, test := range tests {
		_, name, _ := strings.Cut(runtime.FuncForPC(reflect.ValueOf(test).Pointer()).Name(), ".Test")
		t.Run(name, test)
	}
}

// The wait that the owner has allowed is not held against the backup.
func TestMaxDelayKeepsBackup(t *testing.T) {
	cfg := machinetest.Config(t, 1)
	cfg.Checkpoints = true
	p := newPair(t, *first, cfg, func(p *pair) { p.maxDelay, p.hang = ft.Second, 2*ft.Second })
	p.protected()
	before := p.a.Stats().Checkpoints.Count
	p.w.Run(6 * sim.Second)
	if n := p.a.Stats().Checkpoints.Count - before; p.a.state() != ft.Protected || n < 5 || n > 7 {
		t.Errorf("%d checkpoints in 6 s\n%s", n, p.describe())
	}
}

// A checkpoint may hold an unfinished line of the console, which the new primary emits as soon as it tells the machine
// the time. That output must be in the log, or the other backup and the archive could not follow.
func TestFailoverInMiddleOfLine(t *testing.T) {
	cfg := machinetest.Config(t, 1, "-DONLY_PRINTS", "-DWORK=1")
	cfg.Checkpoints = true
	eachSeed(t, cfg, func(p *pair) {
		c := p.third()
		p.a.p.Kill()
		p.await("protection", sim.Second, func() bool { return p.b.protectedBy() == 1 })
		p.progress(3)
		p.b.p.PullPlug()
		p.goesOn(c)
	}, func(p *pair) { p.maxDelay = 3 * ms })
}
