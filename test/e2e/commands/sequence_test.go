// SPDX-License-Identifier: Apache-2.0

//go:build e2e

// Package commands interrupts commands and tasks, and tests that they lose no data.
package commands

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster"
	"tandem/internal/cluster/node/local"
	"tandem/internal/host/volume"
	"tandem/internal/machine/machinetest"
	"tandem/test/lab"
)

var (
	firstSeed   = flag.Uint64("seed", 0, "first seed of TestSequences")
	seedCount   = flag.Uint64("seeds", 4, "number of seeds")
	seedSteps   = flag.Int("steps", 12, "number of random steps for each seed")
	seedsAtOnce = flag.Int("at-once", 4, "number of seeds that run at the same time, at most 8")
	leftOut     = flag.String("without", "", "comma-separated moves that are not made, to look past a known fault")
)

// Random sequences of commands destroy nothing that they were not asked to, while hosts go down and
// disks fill up. After every step the files must hold the data that the model requires, and a guest
// that answers must read it. In the end all hosts and all room are back: every VM must start, and
// guests must read every disk and snapshot.
//
// A seed fixes the choices, but the cluster's timing can still lead a second run another way.
func TestSequences(t *testing.T) {
	t.Parallel()
	program := machinetest.Program(t, "stamp.c", fmt.Sprint("-DDRIVES=", drives), fmt.Sprint("-DPLACES=", places))
	var running sync.WaitGroup
	slots := make(chan struct{}, *seedsAtOnce) // Seeds mostly wait, so -parallel is too small for them.
	for i := range *seedCount {
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			t.Run(fmt.Sprint(*firstSeed+i), func(t *testing.T) { newSequence(t, *firstSeed+i, program).run(*seedSteps) })
		})
	}
	running.Wait()
}

// Machines that lost power before they had saved a new server's address find that server, which has continued alone.
func TestReturnToNewServer(t *testing.T) {
	t.Parallel()
	s := newSequence(t, 0, nil)
	s.found()
	s.powerOff(s.machines...)
	for _, m := range s.machines[1:] {
		set, err := local.LoadSettings(s.Path(m, "state"))
		s.Must(err)
		set.Learn(slices.DeleteFunc(set.EtcdURLs(), func(url string) bool { return strings.Contains(url, s.Address("a")) }))
		s.Must(set.Save(s.Path(m, "state")))
	}
	s.PowerOn("a")
	s.insist("a", "cluster dead %s --yes", strings.Join(s.machines[1:], " "))
	for _, m := range s.machines[1:] {
		s.PowerOn(m)
	}
	s.awaitServers()
}

// sequence is the operator of one seed's cluster.
type sequence struct {
	*sequenceLab
	*model
	seed    uint64
	rng     *rand.Rand
	clients map[string]*client.Client
	infos   map[string]client.VMInfo // of the last look

	down   string // the machine that is off; with two off there would be no quorum
	victim string // the machine that loses power during the next command
	vm     string // that the current step is about
	host   string // likewise
	full   bool   // Some server has too little room.
	serial stamp  // of the last request to a guest

	changedSinceOff bool // A command has been typed since that machine went off.

	limit    time.Duration // after which a command is interrupted
	began    time.Time
	history  []string
	outcomes [unknown + 1]int
}

const (
	// A command is interrupted after this long. Some wait for as long as a host is down or full.
	commandTime = 10 * time.Second
	// The next step begins after this long, even if the cluster is still busy with the last one.
	settleTime = 3 * time.Second
	// Lost data never comes back, but a copy that moves can be missed. So files are read again for this long.
	searchTime = 2 * time.Second
)

func newSequence(t *testing.T, seed uint64, program []byte) *sequence {
	s := &sequence{sequenceLab: newSequenceLab(t, layouts[seed%uint64(len(layouts))]), model: newModel(), seed: seed, rng: rand.New(rand.NewPCG(seed, 0)), clients: map[string]*client.Client{}, limit: commandTime, began: time.Now()}
	s.Must(os.WriteFile(s.Path("guest"), program, 0o644))
	for _, m := range s.machines {
		s.clients[m] = client.NewClient(s.Path(m, "run"))
	}
	t.Cleanup(func() {
		if t.Failed() || *seedCount == 1 {
			t.Logf("seed %d, %d steps:\n%s", seed, *seedSteps, strings.Join(s.history, "\n"))
		}
		t.Logf("seed %d: %d commands done, %d refused, %d with an unknown outcome", seed, s.outcomes[done], s.outcomes[refused], s.outcomes[unknown])
	})
	return s
}

func (s *sequence) run(steps int) {
	s.found()
	s.vm, s.host = sequenceVMs[0], s.servers[0]
	var last *move
	for n := range steps {
		s.rng = rand.New(rand.NewPCG(s.seed, uint64(n+1))) // What one step draws does not shift the choices of the next.
		last = s.step(last)
		s.settle()
		if s.lost(s.holdings()) != nil {
			s.check()
		}
		s.visit(s.vm)
	}
	s.recover()
}

func (s *sequence) note(format string, args ...any) {
	s.history = append(s.history, fmt.Sprintf("%6.1f ", time.Since(s.began).Seconds())+fmt.Sprintf(format, args...))
}

// fail ends the test with the cluster's view of things.
func (s *sequence) fail(err error) {
	s.T.Helper()
	for _, command := range [][]string{{"nodes"}, {"list"}, {"disk", "list"}} {
		out, diag, _ := s.Try(s.up()[0], command...)
		s.T.Logf("%s%s", out, diag)
	}
	for vm := range s.vms {
		out, _, _ := s.Try(s.up()[0], "events", vm)
		s.T.Logf("the events of %s:\n%s", vm, out[max(0, len(out)-5000):])
	}
	s.Fatalf("seed %d: %v", s.seed, err)
}

// await tries something until it works, and fails the test with its last error after a limit.
func (s *sequence) await(limit time.Duration, try func() error) {
	s.T.Helper()
	if err := retry(limit, try); err != nil {
		s.fail(err)
	}
}

func retry(limit time.Duration, try func() error) error {
	began := time.Now()
	for n := 1; ; n++ {
		if err := try(); err == nil || n > 2 && time.Since(began) > limit {
			return err
		}
		time.Sleep(min(100*time.Millisecond+time.Since(began)/4, 5*time.Second))
	}
}

// up lists the servers that are on.
func (s *sequence) up() []string {
	return slices.DeleteFunc(slices.Clone(s.servers), func(m string) bool { return m == s.down })
}

func (s *sequence) client() *client.Client { return s.clients[s.up()[0]] }

// tandem types a command on any server that is on.
func (s *sequence) tandem(format string, args ...any) (string, outcome) {
	return s.tandemOn(pick(s.rng, s.up()), s.limit, fmt.Sprintf(format, args...))
}

// tandemOn types a command on a machine, and cuts the power of the victim while it runs.
func (s *sequence) tandemOn(machine string, limit time.Duration, command string) (string, outcome) {
	ctx, cancel := context.WithTimeout(s.T.Context(), limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, lab.Binary(s.T), strings.Fields(command)...)
	var out, diag bytes.Buffer
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = s.Dir, slices.Concat(os.Environ(), frugal, []string{"TANDEM_RUN=" + s.Dir}), &out, &diag
	began, cut := time.Now(), s.victim != ""
	relay := s.relay(machine)
	defer relay.Close()
	s.Must(s.Inside(machine, cmd.Start))
	if cut {
		time.Sleep(time.Duration(s.rng.ExpFloat64() * float64(100*time.Millisecond)))
		s.switchOff(s.victim)
		s.victim = ""
	}
	o := done
	if cmd.Wait() != nil && !strings.Contains(diag.String(), "stopped waiting for ") { // The model follows the orders, not the copies.
		if o = refused; cut || ctx.Err() != nil || relay.troubled.Load() {
			o = unknown
		}
	}
	s.outcomes[o]++
	s.changedSinceOff = true
	said := strings.TrimSpace(diag.String())
	s.note("%s# tandem %.160s: %v after %.1f s  %s", machine, command, o, time.Since(began).Seconds(), said[strings.LastIndex(said, "\n")+1:])
	return out.String(), o
}

// insist types a command until it succeeds.
func (s *sequence) insist(machine, format string, args ...any) (out string) {
	s.T.Helper()
	s.await(recoveryTime, func() error {
		var o outcome
		if out, o = s.tandemOn(machine, recoveryTime, fmt.Sprintf(format, args...)); o != done {
			return fmt.Errorf("tandem %s keeps failing", fmt.Sprintf(format, args...))
		}
		return nil
	})
	return out
}

// change types a command that changes the definition of a VM.
func (s *sequence) change(vm, format string, args ...any) outcome {
	_, o := s.tandem(format, args...)
	s.commanded(vm, o)
	s.look()
	return o
}

// look has the model follow the cluster's definitions.
func (s *sequence) look() {
	var list []client.VMInfo
	s.await(recoveryTime, func() (err error) { list, err = s.client().VMs(s.T.Context()); return err })
	s.infos = map[string]client.VMInfo{}
	now := map[string]definition{}
	for _, v := range list {
		if s.infos[v.Name] = v; v.Deleted {
			continue
		}
		d := definition{on: v.Power, template: v.Template, incomplete: v.Filling != nil && v.Filling.Over != "" && !v.Filling.Intact}
		for i, disk := range v.Spec.Disks {
			if disk != client.EmptyDrive {
				d.disks[i] = volume.Parse(disk).Address()
			}
		}
		now[v.Name] = d
	}
	if err := s.follow(now); err != nil {
		s.fail(err)
	}
}

func runs(v client.VMInfo) bool {
	return v.Power && (v.Filling == nil || v.Filling.Over != "") && v.Primary != nil && v.Primary.State == cluster.Running.String()
}

// settle gives the VM of the current step a moment to start, to stop or to get its backup.
func (s *sequence) settle() {
	began := time.Now()
	_ = retry(settleTime, func() error { // The sequence goes on in any case.
		s.look()
		v := s.infos[s.vm]
		switch stopped := v.Primary == nil || v.Primary.State != cluster.Running.String(); {
		case (s.down != "" || s.full) && time.Since(began) > settleTime/4: // It may be waiting for a host or for room.
		case v.Deleted, v.Power == stopped, v.Move != nil && !v.Move.Ended(), v.Power && v.FT && s.down == "" && !v.Protected:
			return fmt.Errorf("%s is busy", s.vm)
		}
		return nil
	})
}

// check fails the test if data is in no file.
func (s *sequence) check() {
	s.await(searchTime, func() error {
		s.look()
		return s.lost(s.holdings())
	})
}

// visit has a running guest read all its disks, and write to most.
func (s *sequence) visit(vm string) {
	if !runs(s.infos[vm]) {
		return
	}
	disks, _ := s.drivesOf(vm)
	if s.request(vm, 'r', 0) == nil {
		return
	}
	for i, d := range disks {
		if d != nil && s.rng.IntN(3) > 0 && s.request(vm, 'w', stamp(i*places+s.rng.IntN(places))) == nil {
			return
		}
	}
}

// request asks a guest to read, or to write to a place of its drives, and checks what it has read.
// The result is nil if the guest does not answer.
func (s *sequence) request(vm string, kind byte, place stamp) *guestAnswer {
	s.serial += drives * places
	n := s.serial + place
	a, typed := askGuest(s.T.Context(), s.client(), vm, kind, n)
	disks, _ := s.drivesOf(vm)
	if kind == 'w' && typed {
		disks[place/places].wrote(n, a != nil && a.flushed)
	}
	if a == nil {
		s.note("%s does not answer %c%d", vm, kind, n)
		return nil
	}
	s.note("%s answers %c%d: %v", vm, kind, n, *a)
	for i, d := range disks {
		if d != nil && !d.doomed && !slices.Contains(a.drives[i][:], unreadable) && !d.may.allows(a.drives[i]) {
			s.fail(fmt.Errorf("%s reads %v from disk %d, %s, which should hold %v", vm, a.drives[i], i, d.address, d.may))
		}
	}
	return a
}

func pick[T any](rng *rand.Rand, list []T) T { return list[rng.IntN(len(list))] }

// maybe returns a flag in one of n cases.
func (s *sequence) maybe(n int, flag string) string {
	if s.rng.IntN(n) == 0 {
		return flag
	}
	return ""
}
