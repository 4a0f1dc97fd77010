// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package cluster

import (
	"encoding/json"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/test/lab"
)

// idleFirmware is a RISC-V program that waits for interrupts forever: wfi; j .-4.
var idleFirmware = []byte{0x73, 0x00, 0x50, 0x10, 0x6f, 0xf0, 0xdf, 0xff}

const (
	healthStore  = "10.99.0.13:10809"
	healthSwitch = "10.99.0.13:7077"
)

// awaitOutput runs a command on a until it ends with an exit status and prints all the patterns.
func awaitOutput(l *lab.Lab, code int, command string, patterns ...string) {
	l.T.Helper()
	var out string
	defer func() { l.T.Logf("tandem %s:\n%s", command, out) }()
	l.Until("tandem "+command+" prints "+strings.Join(patterns, " and "), time.Minute, func() bool {
		stdout, stderr, got := l.Try("a", strings.Fields(command)...)
		out = stdout + stderr
		return got == code && !slices.ContainsFunc(patterns, func(p string) bool { return !regexp.MustCompile(p).MatchString(out) })
	})
}

// awaitOutages waits until the cluster's outage events are exactly the wanted ones, in any order. Those of links depend on the timing.
func awaitOutages(l *lab.Lab, want ...string) {
	l.T.Helper()
	slices.Sort(want)
	var got []string
	defer func() { l.T.Logf("outage events: %q", got) }()
	l.Until("the events "+strings.Join(want, ", "), time.Minute, func() bool {
		var events []client.Event
		out, _, _ := l.Try("a", "cluster", "events", "--format", "json")
		_ = json.Unmarshal([]byte(out), &events) // without an answer there are none yet
		got = nil
		for _, e := range events {
			if (e.Kind == client.EventOutage || e.Kind == client.EventRecovered) && client.KindOf(e.Subject) != client.KindLink {
				got = append(got, e.Kind+" "+e.Subject)
			}
		}
		slices.Sort(got)
		return slices.Equal(got, want)
	})
}

// A VM on a store and a switch names their machine. When that machine loses power the VM is not
// protected, for that reason, and each outage is one pair of events. An outage during which etcd
// had no quorum is recorded afterwards.
func TestOutagesAreReported(t *testing.T) {
	t.Parallel()
	l := lab.New(t, lab.ThreeMachines...)
	if err := os.Mkdir(l.Path("w", "disks"), 0o700); err != nil {
		t.Fatal(err)
	}
	for path, content := range map[string][]byte{l.Path("firmware"): idleFirmware, l.Path("w", "disks", "db.raw"): make([]byte, 1<<20)} {
		if err := os.WriteFile(path, content, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	l.PowerOn("a")
	l.PowerOn("b")
	l.Flags["w"] = []string{"--token", l.Found(lab.Network, "a", "b"), "--name", "w", "--address", l.Address("w")}
	powerOnWitness := func() {
		l.PowerOn("w")
		l.Start("w", "store", "--listen", healthStore, "--dir", l.Path("w", "disks"), "--state", l.Path("w"))
		l.Start("w", "switch", "--listen", healthSwitch, "--state", l.Path("w"))
	}
	powerOnWitness()
	awaitOutput(l, 0, "nodes", `w +witness, up .* voter`)

	create := "create db --firmware " + l.Path("firmware") + " --memory 64M --ft --start --host a --timeout 2s --disk nbd://" + healthStore + "/db --network switch:" + healthSwitch
	single := "one machine: w, which has the store " + healthStore + " and the switch " + healthSwitch
	awaitOutput(l, 0, create+" --dry-run", single)
	awaitOutput(l, 0, create, single)
	awaitOutput(l, 0, "ft status db", `status +protected`, "disk 0: up", single)
	awaitOutput(l, 0, "list", `db +protected .* depends on w`)

	l.PowerOff("w")
	awaitOutput(l, 3, "ft status db", "not protected: store down", "store "+healthStore+" on w: down", "switch "+healthSwitch+" on w: down", "witness w: down")
	awaitOutput(l, 0, "nodes", `w +witness, down`, `store +`+healthStore+` +w +down`)
	var want []string
	for _, subject := range []string{"witness w", "store " + healthStore, "switch " + healthSwitch} {
		want = append(want, "outage "+subject)
	}
	awaitOutages(l, want...)

	l.PowerOff("b")
	awaitOutput(l, 3, "ft status db", "not protected: store down", "etcd does not answer", "host b: down")
	awaitOutput(l, 1, "nodes", `host +b +- +down`, `etcd .* down`)
	l.PowerOn("b")
	powerOnWitness()
	want = append(want, "outage host b", "outage etcd")
	for _, start := range want {
		want = append(want, strings.Replace(start, "outage", "recovered", 1))
	}
	awaitOutages(l, want...)
	awaitOutput(l, 0, "ft status db", `status +protected`)
	awaitOutput(l, 0, "cluster events", "etcd is down", "witness w is up again")
}
