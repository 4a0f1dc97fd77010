// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package commands

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/internal/cluster/node/tasks"
	"tandem/test/lab"
)

// breakpoint is a task that waits before or after one of its phases.
type breakpoint struct{ host, id, name, file string }

// Each kind of task is done or undone, and leaves nothing behind, if its daemon is killed before, in and after each phase,
// if its host loses power there, and if it is cancelled there. The tasks themselves say which phases they have.
func TestTasksTrial(t *testing.T) {
	tier.Trial(t)
	b := newTaskLab(t)
	var kills, cuts, cancels int
	kill := func(at breakpoint) { kills++; b.killDaemon(at.host) }
	each := func(fault string, run func(taskCase)) {
		defer func() { b.T = t }()
		for _, c := range taskCases {
			if !t.Run(fmt.Sprintf("%s-%s-%s", fault, c.kind, c.name), func(t *testing.T) { b.T = t; run(c) }) {
				t.FailNow()
			}
		}
	}
	each("kill", func(c taskCase) { b.interruptEverywhere(c, kill) })
	each("cancel", func(c taskCase) { cancels += b.cancelEverywhere(c, kill) })
	each("midway", func(c taskCase) {
		b.interruptEverywhere(c, func(at breakpoint) {
			if strings.HasPrefix(at.name, "in-") {
				at.release()
				time.Sleep(rand.N(300 * time.Millisecond))
				kill(at)
			}
		})
	})
	each("power", func(c taskCase) { b.interfere(c, func(at breakpoint) { cuts += b.cutPowerAfter(c.kind, at) }) })
	lab.Report(t, "All tasks were done or undone after %d kills of a daemon, %d power cuts and %d cancellations, and left nothing behind.", kills, cuts, cancels)
}

// interruptEverywhere calls fault once at each breakpoint. Most kinds of task are given up if one phase is interrupted
// more than tasks.MaxRestarts times, so further breakpoints of that phase are left to another task.
func (b *taskLab) interruptEverywhere(c taskCase, fault func(breakpoint)) {
	met := map[string]bool{}
	for left := true; left; {
		left = false
		restarts := 0
		b.interfere(c, func(at breakpoint) {
			switch {
			case met[at.name]:
			case restarts == tasks.MaxRestarts:
				left = true
			default:
				met[at.name] = true
				restarts++
				fault(at)
			}
			if strings.HasPrefix(at.name, "after-") {
				restarts = 0
			}
		})
	}
}

// cutPowerAfter cuts the power of a host that has done a phase, and has not recorded that. What it has recorded must be on its drive.
func (b *taskLab) cutPowerAfter(kind client.TaskKind, at breakpoint) (cuts int) {
	if !strings.HasPrefix(at.name, "after-") {
		return 0
	}
	b.powerCut = true
	b.PowerOff(at.host)
	b.Must(os.MkdirAll(b.breakpoints(at.host, kind), 0o711))
	b.PowerOn(at.host)
	b.awaitDaemon(at.host)
	return 1
}

// cancelEverywhere cancels a task at its first breakpoint, the next task at its second, and so on until one is done. Undoing is interrupted too.
func (b *taskLab) cancelEverywhere(c taskCase, interrupt func(breakpoint)) (cancels int) {
	for done := false; !done; {
		passed, asked := 0, false
		done = b.interfere(c, func(at breakpoint) {
			if strings.HasSuffix(at.name, "-undo") {
				interrupt(at)
			} else if passed++; passed > cancels && !asked {
				_, why, code := b.Try("w", "task", "cancel", at.id, "--no-wait")
				if asked = true; code != 0 && !strings.Contains(why, "can no longer be undone") {
					b.Fatalf("cancel at %s: %s", at.name, why)
				}
				if code == 0 && strings.HasPrefix(at.name, "in-") {
					b.awaitReaction(at)
				}
			}
		})
		if !asked {
			break
		}
		cancels++
	}
	return cancels
}

// awaitReaction keeps a cancelled phase from overtaking its cancellation.
func (b *taskLab) awaitReaction(at breakpoint) {
	b.Until("the task leaves "+at.name, time.Minute, func() bool {
		t, _ := b.daemon().Task(b.T.Context(), at.id)
		return t.State != client.TaskRunning
	})
}

func (b *taskLab) breakpoints(host string, kind client.TaskKind) string {
	return b.Path(host, "run", tasks.BreakpointsDir, string(kind))
}

func (at breakpoint) release() { _ = os.WriteFile(at.file, []byte("go"), 0o600) } // otherwise the task does not end

// waiting lists the tasks of a kind that are at a breakpoint.
func (b *taskLab) waiting(kind client.TaskKind) (list []breakpoint) {
	for _, host := range lab.ThreeMachines[:2] {
		for _, file := range lab.Must(filepath.Glob(filepath.Join(b.breakpoints(host, kind), "*"))) {
			if id, name, _ := strings.Cut(filepath.Base(file), "."); lab.Must(os.Stat(file)).Size() == 0 {
				list = append(list, breakpoint{host, id, name, file})
			}
		}
	}
	return list
}

// interfere runs a case, calls fault once at each breakpoint, and checks the outcome.
func (b *taskLab) interfere(c taskCase, fault func(breakpoint)) (done bool) {
	b.awaitClean()
	command := strings.Fields(c.begin(b))
	t, out, said, code := b.runTask(c.kind, command, fault)
	if t.Parent != "" { // a part shares the fate of the whole
		b.Until("the end of the whole task", 5*time.Minute, func() bool { whole, _ := b.daemon().Task(b.T.Context(), t.Parent); return whole.Over() })
		t = lab.Must(b.daemon().Task(b.T.Context(), t.Parent))
	}
	done = t.State == client.TaskDone
	if c.kind == client.TaskArchiveFetch && code == 0 { // the file arrives before the phase ends, so a later fault costs only the task's record
		if done = true; !strings.HasPrefix(out, fmt.Sprint(past%10)) {
			b.Fatalf("tandem %s has printed %q", strings.Join(command, " "), out)
		}
	}
	b.T.Logf("%s in the phase %s. %s", t.State, t.Phase, t.Error)
	if waits := t.By != ""; waits && done != (code == 0) || !done && t.CancelledBy == "" && !b.powerCut {
		b.Fatalf("tandem %s: exit %d, and its task is %s (%s): %s", strings.Join(command, " "), code, t.State, t.Error, said)
	}
	c.check(b, done)
	b.awaitClean()
	if b.holds("db", present); b.powerCut {
		b.hold(2)
		b.powerCut = false
	}
	return done
}

// runTask runs a command until it and its task have ended.
func (b *taskLab) runTask(kind client.TaskKind, command []string, fault func(breakpoint)) (t client.Task, out, said string, code int) {
	for _, host := range lab.ThreeMachines[:2] {
		b.Must(os.MkdirAll(b.breakpoints(host, kind), 0o711))
		defer os.RemoveAll(b.breakpoints(host, kind))
	}
	var ended atomic.Bool
	go func() { out, said, code = b.TryOnce("a", command...); ended.Store(true) }()
	id, seen := "", map[string]bool{}
	b.Until("the end of tandem "+strings.Join(command, " "), 5*time.Minute, func() bool {
		for _, at := range b.waiting(kind) {
			if at.name != "in-undo" && at.name != "after-undo" {
				id = at.id // a command may ask again while its first task is undone
			}
			if !seen[at.name] {
				seen[at.name] = true
				fault(at)
			}
			at.release()
		}
		t, _ = b.daemon().Task(b.T.Context(), id)
		info, _ := b.daemon().Info(b.T.Context())
		return ended.Load() && (t.Over() || id == "" && code != 0) && !slices.ContainsFunc(info.Tasks, func(t client.Task) bool { return t.Kind == kind })
	})
	return t, out, said, code
}
