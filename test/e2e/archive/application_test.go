// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package archive

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/test/lab"
)

// smokeTest runs beside the copies. web follows db over the connection that it had, and then over a new one that it opens by name.
const smokeTest = `#!/bin/bash
ask() { exec 3<>/dev/tcp/$HOST/$1; printf '%s\r\nQUIT\r\n' "$2" >&3; cat <&3; }
follows() { ask $PORT_DB_6379 "SET orders $1" >/dev/null; until ask $PORT 'GET orders' | grep -q $1; do sleep 0.2; done; }
follows trial
ask $PORT_DB_6379 'CLIENT LIST TYPE replica'
ask $PORT 'REPLICAOF NO ONE'; ask $PORT 'REPLICAOF db.internal 6379'
follows again
exit 7
`

// Three VMs on three kinds of network are tried together. They keep their connections, names and rules, production notices nothing,
// and a verification runs their checks.
func TestWholeApplication(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := lab.NewTwoServers(t, lab.LANNetwork)
	direct := []string{"--archive", c.Path("vault"), "--key-file", c.AddArchive(c.Path("vault"))}
	create := func(vm, img string, flags ...string) {
		c.Ask("a", append([]string{"create", vm, "--image", img, "--memory", "256M", "--disk", "replicated", "--ft=false", "--host", "a", "--start"}, flags...)...)
	}
	create("db", lab.CopyImage(t, lab.Must(lab.SmallRedis())), "--network", "route:10.99.0.60", "--service-port", "6379", "--on-check-failure", "reboot",
		"--allow", "tcp:6379,from=web,from=10.99.0.1", "--allow", "tcp:7")
	create("web", lab.CopyImage(t, lab.Must(lab.SmallRedis())), "--network", "route:private")
	create("shell", lab.AgentGuest(t), "--network", lab.LANNetwork, "--append", "tandem.ip="+lab.LANGuest+"/24")
	db, web := c.DatabaseAt("10.99.0.60:6379"), c.Console("a", "web")
	web.Expect(lab.Ready)
	web.Succeeds("until redis-cli REPLICAOF db.internal 6379 | grep OK; do sleep 1; done; until redis-cli INFO | grep -q link_status:up; do sleep 1; done")
	lab.Must(db.Ask("SET orders real"))
	text := func(question string) string {
		lab.Must(db.Ask(question))
		return strings.TrimSpace(lab.Must(db.In.ReadString('\n')))
	}
	connection, _, _ := strings.Cut(text("CLIENT LIST TYPE replica"), " fd=")
	lab.Must(db.In.ReadString('\n'))
	c.Until("the agent", lab.Patience, func() bool { return c.VM("a", "shell").Agent != nil })

	c.Must(client.NewClient(c.Path("a", "run")).SetSecret(t.Context(), "web", client.SecretRequest{Name: "word", Value: "replication"}))
	c.Ask("a", "set", "web", "--check", `tcp:6379,name=follows,send=INFO $SECRET\r\n,expect=link_status:up,secret=word`)
	const refuses = `bash -c 'echo >/dev/tcp/10.99.0.60/7' 2>&1 | grep -q refused` // the rules admit that port, so db answers
	c.Ask("a", "set", "shell", "--check-command", refuses+",name=db,timeout=20s")
	vms := []string{"web", "db", "shell"}
	for _, vm := range vms {
		c.Ask("a", "set", vm, "--archive", "offsite")
	}
	for _, vm := range vms {
		c.Until(vm+" passes its checks", lab.Patience, func() bool { return c.VM("a", vm).GuestAnswers.Verdict == client.Yes })
		c.Archived("w", vm, time.Now())
	}
	c.Until("the partners are named", lab.Patience, func() bool {
		_, diag, _ := c.Try("a", "archive", "open", "db", "--port", "0:6379", "--command", "true")
		return strings.Contains(diag, "tandem archive open db shell web")
	})
	inbox, at := c.NewInbox(), lab.TimeArgument(time.Now())

	for _, how := range [][]string{nil, direct} {
		out, diag, code := c.Try("a", append([]string{"archive", "open", "web", "db", "shell", "--at", at, "--port", "web:6379", "--port", "db:6379",
			"--command", "timeout 200 " + lab.Executable(t, smokeTest)}, how...)...)
		if code != 7 || !strings.Contains(out, connection) || strings.Contains(diag, "warning") {
			c.Fatalf("exit %d, and db had the connection %s: %s%s", code, connection, out, diag)
		}
	}
	const silent = `timeout 2 bash -c 'echo >/dev/tcp/%s'; test $? = 124`
	c.Ask("a", "archive", "open", "shell", "db", "--at", at, "--command", refuses+" && "+fmt.Sprintf(silent, "10.99.0.60/6379")+" && "+fmt.Sprintf(silent, "10.99.0.1/8080"))

	c.Refused("a", "rewind db --to latest --as before --network route:10.99.0.61", "real services")
	if _, diag, code := c.Try("a", "rewind", "db", "--to", at, "--as", "before"); code != 0 || strings.Contains(diag, "--network") {
		c.Fatalf("exit %d: %s", code, diag)
	}
	c.Console("a", "before").TypeLine("poweroff -f")
	c.Until("the second VM is off", lab.Patience, func() bool { v := c.VM("a", "before"); return v.Off() })
	c.Refused("a", "set before --network route:10.99.0.61", "real services")

	for vm, check := range map[string]string{"web": "follows", "db": "service-port", "shell": "db"} {
		if out := c.Ask("a", "archive", "verify", vm); !strings.Contains(out, "with 2 of the VMs") || !strings.Contains(out, "the check "+check+" passes") {
			c.Fatalf("the verification of %s: %s", vm, out)
		}
	}
	if orders := text("GET orders"); orders != "real" {
		t.Errorf("production has the orders %q", orders)
	}
	if list := c.VM("a", "before").Conditions.Unmuted(); len(list) > 0 || len(inbox.All()) > 0 || strings.Contains(c.Ask("a", "report"), "before") {
		c.Fatalf("the trials have raised the conditions %+v, and the messages %+v", list, inbox.All())
	}

	verifyWith := func(check string) (string, int) {
		c.Ask("a", "set", "shell", "--check-command", check+",name=new,timeout=20s")
		c.Until("the VM passes the check", lab.Patience, func() bool {
			return c.VM("a", "shell").GuestAnswers.Verdict == client.Yes
		})
		nextBase(c, "shell")
		c.Archived("w", "shell", time.Now())
		out, _, code := c.Try("a", "archive", "verify", "shell")
		return out, code
	}
	if out, code := verifyWith(`timeout 2 bash -c 'echo >/dev/tcp/10.99.0.1/8080'`); code != 0 || !strings.Contains(out, "outside the trial") || len(c.VM("a", "shell").Archive.Risks) > 0 {
		c.Fatalf("a check that needs the outside: exit %d: %s", code, out)
	}
	out, code := verifyWith(`! dmesg | grep -q 'virtual machine fork'`) // only a copy has a new generation ID
	if a := c.VM("a", "shell").Archive; code != 1 || a.VerifyError != "" || len(a.Risks) != 1 || a.Risks[0].Kind != client.RiskFailedChecks {
		c.Fatalf("a check that only the copy fails: exit %d: %s%+v", code, out, a)
	}
}
