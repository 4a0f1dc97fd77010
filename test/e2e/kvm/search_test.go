// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package kvm

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/test/lab"
)

// The history of Linux on KVM is searched for the versions of a file, and for the loss of a key in Redis. The copies' clocks hardly move.
func TestKVMSearch(t *testing.T) {
	tier.Trial(t)
	bed := lab.NewKVMHost(t)
	img := bed.Guest()
	if !bed.ForCluster() {
		return
	}
	img = lab.CopyImage(t, img) // the replicas' user can read that
	l, _ := lab.NewCluster(t, img, "a")
	l.AddArchive(l.Path("vault"))
	l.Ask("a", "create", "web", "--image", img, "--memory", "128M", "--engine", "kvm", "--append", "quiet", "--start",
		"--disk", "nbd://10.99.0.1:10809/web", "--network", "switch:10.99.0.1:7077")
	db := l.Database()
	lab.Must(db.Ask("SET orders 1"))
	t.Log("the database answers")
	l.Ask("a", "set", "web", "--archive", "offsite")
	archived := func(moment time.Time) {
		l.UntilEvery("the archive", lab.BootTime, 2*time.Second, func() bool { // a command is expensive in the test bed
			a := l.VM("a", "web").Archive
			return a != nil && a.Saved.After(moment)
		})
		t.Log("the archive has", moment)
	}
	archived(time.Now())
	written := lab.InOwnSecond(func() { l.Count("a", "web", "echo one >/note; sync; echo 1") })
	lab.Must(db.Ask("PING"))
	dropped := lab.InOwnSecond(func() { lab.Must(db.Ask("DEL orders")) })
	archived(dropped.Until.Add(2 * time.Second))
	l.Ask("a", "stop", "web", "--yes")

	var list []client.FileVersion
	l.Must(json.Unmarshal([]byte(l.Ask("a", "archive", "versions", "web", "/note", "--format", "json")), &list))
	if t.Logf("the versions are %+v", list); len(list) != 2 || list[1].State != client.FileCreated || list[1].Size != 4 || !written.EndsAt(list[1].Time) {
		t.Errorf("the file was written at %v", written)
	}
	check := `bash -c 'exec 3<>/dev/tcp/$HOST/$PORT; sleep 8; printf "EXISTS orders\nTIME\n" >&3; head -n 4 <&3 | tee -a ` + l.Path("answers") + ` | grep :1'`
	r := l.Bisects(dropped, "web", "--good", lab.TimeArgument(dropped.From.Add(-time.Second)), "--bad", lab.TimeArgument(dropped.Until.Add(time.Second)), "--port", "6379", "--check", check)
	answers := strings.Fields(string(lab.Must(os.ReadFile(l.Path("answers")))))
	for i, step := range r.Steps {
		date := time.Unix(lab.Must(strconv.ParseInt(answers[4*i+3], 10, 64)), 0)
		if t.Logf("the copy of %v had the date %v", step.Time, date); date.Sub(step.Time).Abs() > 6*time.Second {
			t.Error("its clock has gone on while the check slept")
		}
	}
}

// A guest on KVM that checks its own memory and registers is archived without a backup, then through a failover, and is
// rewound to both times.
func TestKVMArchive(t *testing.T) {
	tier.Trial(t)
	bed := lab.NewKVMHost(t)
	guest := scribbler{pages: 256, stride: 4096, rest: 100, round: 8192}.build(bed)
	if !bed.ForCluster() {
		return
	}
	l := lab.New(t, lab.ThreeMachines...)
	l.FormCluster(lab.ThreeMachines...)
	l.AddArchive(l.Path("vault"))
	l.Must(os.WriteFile(l.Path("guest"), lab.Must(os.ReadFile(guest)), 0o644)) // the replicas' user can read that
	l.Ask("a", "create", "tiny", "--kernel", l.Path("guest"), "--engine", "kvm", "--memory", "16M", "--network", "none", "--timeout", "9s", "--max-lag", "5s",
		"--hang-timeout", "10m", "--archive", "offsite", "--start")
	var moments []time.Time
	mark := func() {
		l.Archived("w", "tiny", time.Now().Add(time.Second))
		moments = append(moments, l.VM("w", "tiny").Archive.Saved)
		t.Logf("the archive has %v", moments)
	}
	goesOn := func(vm string) {
		printed := func() (all string) {
			for _, file := range lab.Must(filepath.Glob(l.Path("*/state/console", vm+"*"))) {
				all += string(lab.Must(os.ReadFile(file)))
			}
			return all
		}
		before := len(printed())
		l.UntilEvery(vm+" goes on", lab.BootTime, time.Second, func() bool { return len(printed()) >= before+3 })
		if faults := strings.Trim(printed(), "."); faults != "" {
			l.Fatalf("%s has printed %.40q: see testdata/scribbler.s", vm, faults)
		}
	}
	goesOn("tiny")
	l.Console("a", "tiny").TypeLine("") // it uses all its pages from now on
	mark()
	l.Ask("a", "ft", "enable", "tiny")
	primary := l.Protected("tiny").Primary.Node
	protected := time.Now()
	l.Until("the log from before the backup's start is uploaded", 5*time.Minute, func() bool { // a new base may overtake it
		list := l.Timeline("a", "tiny").Stretches
		return len(list) == 1 && list[0].Until.After(protected)
	})
	l.Crash(primary)
	mark()
	host := lab.OtherServer(primary)
	l.Ask(host, "stop", "tiny", "--yes")
	if list := l.Timeline(host, "tiny").Stretches; len(list) != 1 {
		t.Errorf("the history has a gap: %+v", list)
	}
	for i, moment := range moments {
		name := fmt.Sprint("past", i)
		t.Log(l.Ask(host, "rewind", "tiny", "--to", lab.TimeArgument(moment), "--as", name))
		goesOn(name)
		l.Ask(host, "stop", name, "--yes")
	}
}
