// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"encoding/json"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
)

// The history of Linux on KVM is searched for the versions of a file, and for the loss of a key in Redis. The copies' clocks hardly move.
func TestKVMSearch(t *testing.T) {
	tier.Trial(t)
	bed := newTestBed(t)
	img := bed.guest()
	if !bed.forCluster() {
		return
	}
	img = copyImage(t, img) // the replicas' user can read that
	l, _ := newCluster(t, img, "a")
	l.addArchive(l.path("vault"))
	l.ask("a", "create", "web", "--image", img, "--memory", "128M", "--engine", "kvm", "--append", "quiet", "--start",
		"--disk", "nbd://10.99.0.1:10809/web", "--network", "switch:10.99.0.1:7077")
	db := l.database()
	must(db.ask("SET orders 1"))
	t.Log("the database answers")
	l.ask("a", "set", "web", "--archive", "offsite")
	archived := func(moment time.Time) {
		l.until("the archive", bootTime, func() bool {
			time.Sleep(2 * time.Second) // a command is expensive in the test bed
			a := l.vm("a", "web").Archive
			return a != nil && a.Saved.After(moment)
		})
		t.Log("the archive has", moment)
	}
	archived(time.Now())
	written := inOwnSecond(func() { l.count("a", "web", "echo one >/note; sync; echo 1") })
	must(db.ask("PING"))
	dropped := inOwnSecond(func() { must(db.ask("DEL orders")) })
	archived(dropped.until.Add(2 * time.Second))
	l.ask("a", "stop", "web")

	var list []client.FileVersion
	l.must(json.Unmarshal([]byte(l.ask("a", "archive", "versions", "web", "/note", "--format", "json")), &list))
	if t.Logf("the versions are %+v", list); len(list) != 2 || list[1].State != client.FileCreated || list[1].Size != 4 || !written.endsAt(list[1].Time) {
		t.Errorf("the file was written at %v", written)
	}
	check := `bash -c 'exec 3<>/dev/tcp/$HOST/$PORT; sleep 8; printf "EXISTS orders\nTIME\n" >&3; head -n 4 <&3 | tee -a ` + l.path("answers") + ` | grep :1'`
	r := l.bisects(dropped, "web", "--good", typed(dropped.from.Add(-time.Second)), "--bad", typed(dropped.until.Add(time.Second)), "--port", "6379", "--check", check)
	answers := strings.Fields(string(must(os.ReadFile(l.path("answers")))))
	for i, step := range r.Steps {
		date := time.Unix(must(strconv.ParseInt(answers[4*i+3], 10, 64)), 0)
		if t.Logf("the copy of %v had the date %v", step.Time, date); date.Sub(step.Time).Abs() > 6*time.Second {
			t.Error("its clock has gone on while the check slept")
		}
	}
}
