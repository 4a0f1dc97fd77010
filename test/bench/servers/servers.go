// SPDX-License-Identifier: Apache-2.0

// Package servers is the benchmark of servers whose clients are outside the guest.
//
//	                     ┌─ loopback ───────► native: the server in the chroot, on one core
//	load generator,      │          ┌─ tap ─► tandem run
//	in a chroot of the ──┴─ bridge ─┼─ tap ─► primary ══ log ══► backup; their disk is on a store
//	guest's files                   └─ tap ─► QEMU
//
// All guests boot once and stay up. One server at a time is started on every engine and
// warmed up, and then the engines take turns under each of its loads, so that a slow
// minute of the host affects them all.
// A request that fails is an error, not a result.
// The guests stay up because booting and warming up a server takes far longer than measuring it.
//
// Everything runs in namespaces of its own, without a route out, so the caller must be root.
package servers

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"tandem/test/bench/results"
)

// Set is the value of --set that chooses this benchmark.
const Set = "servers"

// maxConnections is within the default limits of all the servers.
const maxConnections = 500

type options struct {
	rounds, seconds, warmUp int
	connections             int
	only, engines           []string
	tandem, against, qemu   string
}

// Run runs the benchmark and prints each result at once.
// It starts this program again with the same arguments, inside the namespaces.
func Run(ctx context.Context, args []string, out io.Writer) error {
	o, err := parse(args)
	if err != nil {
		return err
	}
	if err := o.checkHost(); err != nil {
		return err
	}
	guest, err := makeGuest(ctx, o.tandem)
	if err != nil {
		return err
	}
	if !isolated() {
		return runIsolated(ctx, args, out)
	}
	l, err := newLab(ctx, o, guest)
	if err != nil {
		return err
	}
	defer l.close()
	w := results.New(out, Set)
	if slices.Contains(o.engines, qemu) {
		said, _ := exec.CommandContext(ctx, o.qemu, "--version").Output() // the results count without it
		version, _, _ := strings.Cut(string(said), "\n")
		w.Config("qemu", version)
	}
	l.measure(ctx, w)
	return errors.Join(context.Cause(ctx), l.failures())
}

func parse(args []string) (*options, error) {
	o := &options{}
	f := pflag.NewFlagSet("bench --set "+Set, pflag.ContinueOnError)
	f.SortFlags = false
	f.String("set", Set, "what to run")
	f.StringSliceVar(&o.only, "only", nil, "rows or servers to measure, of "+strings.Join(rowChoices(), ",")+"; default all")
	f.StringSliceVar(&o.engines, "engines", defaultEngines, "engines to measure; "+checkpoints+" is a pair that is protected as on KVM")
	f.IntVar(&o.rounds, "rounds", 3, "how often each engine runs each load")
	f.IntVar(&o.seconds, "seconds", 3, "length of one measurement")
	f.IntVar(&o.warmUp, "warm-up", 10, "seconds of each load before its first round; Java repeats this until it has served enough requests")
	f.IntVar(&o.connections, "connections", defaultConnections, "connections of the rows redis-set, nginx, mqtt and java, and outstanding requests of bind and etcd-put")
	f.StringVar(&o.tandem, "tandem", "bin/tandem", "the tandem to measure")
	f.StringVar(&o.against, "against", "", "another tandem, which gets its own columns beside tandem and pair")
	f.StringVar(&o.qemu, "qemu", "qemu-system-x86_64", "the QEMU to measure")
	if err := f.Parse(args); err != nil {
		return nil, err
	}
	switch {
	case f.NArg() > 0:
		return nil, fmt.Errorf("%q is not a flag: choose rows with --only", f.Arg(0))
	case min(o.rounds, o.seconds, o.warmUp) < 1:
		return nil, errors.New("--rounds, --seconds and --warm-up must be at least 1")
	case o.connections < 1 || o.connections > maxConnections:
		return nil, fmt.Errorf("--connections %d: choose 1 to %d", o.connections, maxConnections)
	case len(o.engines) == 0:
		return nil, errors.New("--engines: give at least one")
	case o.against != "" && !slices.ContainsFunc(o.engines, func(e string) bool { return e != native && e != qemu }):
		return nil, errors.New("--against needs tandem or pair in --engines")
	}
	if err := checkChoices("--only", o.only, rowChoices()); err != nil {
		return nil, err
	}
	return o, checkChoices("--engines", o.engines, engineChoices)
}

func checkChoices(flag string, given, choices []string) error {
	for _, name := range given {
		if !slices.Contains(choices, name) {
			return fmt.Errorf("%s %s: choose from %s", flag, name, strings.Join(choices, ","))
		}
	}
	return nil
}

// checkHost refuses a run that would fail after the guest has been built.
func (o *options) checkHost() error {
	if runtime.GOARCH != "amd64" {
		return errors.New("the load generators are x86-64 programs: run this set on an x86-64 host")
	}
	if os.Geteuid() != 0 {
		return errors.New("this set makes namespaces and mounts a disk: run it as root")
	}
	if _, err := exec.LookPath(o.tandem); err != nil {
		return fmt.Errorf("%w: build it with make build, or name it with --tandem", err)
	}
	if _, err := exec.LookPath(o.against); err != nil && o.against != "" {
		return fmt.Errorf("--against: %w", err)
	}
	if _, err := exec.LookPath(o.qemu); err != nil && slices.Contains(o.engines, qemu) {
		return fmt.Errorf("%w: apt-get install qemu-system-x86, or name it with --qemu, or leave it out of --engines", err)
	}
	return nil
}

// loadsOf returns the chosen loads of a server.
func (o *options) loadsOf(s server) []load {
	return slices.DeleteFunc(slices.Clone(s.loads), func(l load) bool {
		return len(o.only) > 0 && !slices.Contains(o.only, s.name) && !slices.Contains(o.only, l.name)
	})
}

func seconds(n int) time.Duration { return time.Duration(n) * time.Second }
