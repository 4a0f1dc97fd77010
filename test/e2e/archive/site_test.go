// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package archive

import (
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/internal/cluster/condition"
	"tandem/test/lab"
)

// changeSite cuts the power of the three machines, puts their drives away under one name, and starts them with those of another.
// A site that has no drives yet gets empty ones, and a new cluster.
func changeSite(l *lab.Lab, from, to string) {
	l.T.Helper()
	l.PowerOff(lab.ThreeMachines...)
	isNew := false
	for _, m := range lab.ThreeMachines {
		drive := l.Drive(m)
		l.Must(os.Rename(drive, drive+from))
		if isNew = os.Rename(drive+to, drive) != nil; isNew {
			l.Format(m)
		}
		l.PowerOn(m)
	}
	if isNew {
		l.Found(lab.Network, lab.ThreeMachines...)
	}
}

// application is a Redis in the private VM db, which that in the public VM web copies over one connection.
type application struct {
	*lab.Lab
	address string // of web
}

func (a application) web() *lab.Redis { return a.DatabaseAt(a.address + ":6379") }

func (a application) db() (r *lab.Redis) {
	a.Until("db answers", 3*time.Minute, func() bool { r = lab.Greet(a.DialFrom("a", a.VM("a", "db").Address+":6379")); return r != nil })
	return r
}

func number(r *lab.Redis) int {
	return lab.Must(strconv.Atoi(lab.Must(r.Ask("EVAL \"return tonumber(redis.call('get','n'))\" 0"))[1:]))
}

// agrees checks that web has nothing that db lacks, and that their first connection still carries the writes. It returns what db had.
func (a application) agrees(when string) int {
	a.T.Helper()
	web, db := a.web(), a.db()
	copied, has := number(web), number(db)
	if copied > has {
		a.Fatalf("%s, web has %d writes and db has %d", when, copied, has)
	}
	lab.Must(db.Ask("INCR n"))
	a.Until(when+", web follows", 3*time.Minute, func() bool { return number(web) == has+1 })
	syncs := lab.Must(db.Ask(`EVAL "return {ok=redis.call('info','stats'):match('sync_full.-sync_partial_ok:%d+'):gsub('%s',' ')..''}" 0`))
	if strings.Join(strings.Fields(syncs), " ") != "+sync_full:1 sync_partial_ok:0" {
		a.Fatalf("%s, web has connected again: %q", when, syncs)
	}
	return has
}

func (a application) archived() {
	for _, vm := range []string{"db", "web"} {
		a.Protected(vm)
		a.Archived("w", vm, time.Now())
	}
}

func (a application) count() *counter {
	db := a.db()
	return startCounter(func() error { _, err := db.Ask("INCR n"); return err })
}

// Two VMs that talk to each other go back together, survive the loss of their site with their connection, and return to the old site,
// which keeps its outdated VMs off until then.
func TestSiteLoss(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	a := application{lab.NewFilteredLAN(t), "10.99.0.60"}
	vault, inbox := a.Path("vault"), a.NewInbox()
	key := a.AddArchive(vault)
	a.CreateRouted("db", "private", "--host", "a", "--archive", "offsite", "--start-order", "1", "--allow", "tcp:6379,from=web,from=169.254.0.0/17") // the test writes from a server
	a.CreateRouted("web", a.address, "--host", "b", "--archive", "offsite", "--start-order", "2")
	a.CreateRouted("gone", "private", "--archive", "offsite")
	a.Archived("w", "gone", time.Now())
	a.Discard("a", "gone")
	lab.Must(a.db().Ask("SET n 0"))
	lab.Must(a.web().Ask("REPLICAOF db.internal 6379"))
	a.Until("web has the first copy", 3*time.Minute, func() bool { return lab.Must(a.web().Ask("EXISTS n")) == ":1" })
	a.archived()

	a.StepClock("b", 2*time.Second)
	k := a.count()
	awaitCommits(a.Lab, k)
	awaitCommits(a.Lab, k)
	moment := awaitCommits(a.Lab, k)
	awaitCommits(a.Lab, k)
	a.Must(k.end())
	a.archived()
	a.Refused("a", "rewind db --to "+lab.TimeArgument(moment), "tandem rewind db web")
	t.Log(a.Ask("a", "rewind", "web", "db", "--to", lab.TimeArgument(moment), "--yes"))
	if _, most := k.at(moment); a.agrees("after the rewind") > most {
		t.Errorf("db has more than the %d writes that had begun", most)
	}

	a.archived()
	a.StepClock("b", 2*time.Second)
	k = a.count()
	saved := awaitCommits(a.Lab, k)
	a.archived()
	changeSite(a.Lab, "old", "new")
	restore := []string{"archive", "restore", vault, "--all", "--start", "--key-file", key}
	plan := a.Ask("a", append(restore, "--dry-run")...)
	if t.Log(plan); !strings.Contains(plan, "gone: it was deleted") || !strings.Contains(plan, "chat comes back") || strings.Contains(a.Ask("a", "list"), "web") || strings.Contains(a.Ask("a", "archive", "list"), vault) {
		t.Errorf("the plan is wrong, or has been carried out:\n%s", plan)
	}
	a.Refused("a", "archive restore "+vault+" web --key-file "+key, "has talked to db")
	a.Refused("a", strings.Join(restore, " ")+" --network db=route:"+a.address, "would both have")
	t.Log(a.Ask("a", restore...))
	if least, _ := k.at(saved); a.agrees("after the fire") < least {
		t.Errorf("db lacks some of the %d writes that were archived", least)
	}
	if again := a.Ask("b", restore...); strings.Count(again, "the cluster has it already") != 2 || !strings.Contains(a.Ask("a", "notify", "list"), "chat") {
		t.Errorf("the target has not come back, or the second run says:\n%s", again)
	}

	a.archived()
	lab.Must(a.db().Ask("SET n 1000000"))
	lab.Must(a.db().Ask("SAVE"))
	a.Refused("a", "archive leave db", "tandem archive leave db web")
	t.Log(a.Ask("a", "archive", "leave", "--all"))
	told := len(inbox.All())
	changeSite(a.Lab, "new", "old")
	for _, vm := range []string{"db", "web"} {
		a.Until(vm+" is known to be outdated", 3*time.Minute, func() bool { v := a.VM("a", vm); return v.Off() && v.Conditions.Has(condition.Replaced) })
	}
	a.Refused("a", "start db", "archive leave", "--yes")
	a.Until("a notification", 3*time.Minute, func() bool { return len(inbox.All()) > told })
	t.Logf("%+v", inbox.All()[told:])
	out, said, code := a.Try("a", restore...)
	if t.Log(out, said); code != 0 || strings.Contains(said, "may still be running") || strings.Count(out, string(client.PlanTakeBack)) != 2 || number(a.db()) != 1000000 {
		a.Fatalf("the work has not come back: %s%s", out, said)
	}
	a.archived()
	a.Until("all is well", 3*time.Minute, func() bool {
		return !slices.ContainsFunc([]string{"db", "web"}, func(vm string) bool { return a.VM("w", vm).Conditions.Has(condition.Replaced) })
	})
}
