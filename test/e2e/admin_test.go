// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/tier"
	"tandem/internal/cluster/notify"
)

// office is two servers and a witness with systemd, a protected database, a client of it, and a webhook.
type office struct {
	*machines
	rand    *rand.Rand
	deb     string            // the package, if the machines have one
	manager map[string]string // of each host's network
	address map[string]int    // its last byte
	client  *writer
	inbox   *inbox

	kills, outages int
	slowest        time.Duration // from a chore until the status said that the client is not served
}

// An administrator does routine work on the hosts, with the real tools. After each chore, a status that says protected is put to the
// test by killing the primary, and a client that is not served is reported by the status and by a message.
//
// TANDEM_ROUNDS is the number of random chores, from TANDEM_SEED; without it, only a few are done. TANDEM_FAULT picks chores by a regular
// expression, and does each to every machine.
func TestAdministration(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	seed := rand.Uint64()
	_, _ = fmt.Sscan(os.Getenv("TANDEM_SEED"), &seed)
	t.Logf("TANDEM_SEED=%d", seed)
	o := newOffice(t, rand.New(rand.NewPCG(seed, 0)))
	only, roles := os.Getenv("TANDEM_FAULT"), []string{asPrimary, asBackup, asWitness}
	done := 0
	for _, c := range chores {
		for _, role := range roles {
			if (only == "" && tier.Rounds(0) == 0 && c.quick == role || only != "" && regexp.MustCompile(only).MatchString(c.name+" on the "+role)) && o.try(c, role) {
				done++
			}
		}
	}
	for done < tier.Rounds(0) {
		if o.try(chores[o.rand.IntN(len(chores))], roles[o.rand.IntN(len(roles))]) {
			done++
		}
	}
	writes, err := o.client.end()
	if err != nil || done == 0 {
		o.fatalf("after %d chores: %v", done, err)
	}
	report(t, "%d chores with %d killed primaries broke neither rule, and lost none of %d acknowledged writes.", done, o.kills, writes)
	if o.outages > 0 {
		report(t, "The status reported %d outages, each within %s.", o.outages, spell(o.slowest))
	}
}

// A client's load on healthy machines causes no failover and no message. TANDEM_DURATION says for how long.
func TestNoFalseAlarm(t *testing.T) {
	tier.Trial(t)
	length := tier.Duration(10 * time.Minute)
	o := newOffice(t, rand.New(rand.NewPCG(0, 0)))
	before, checks, doubts := o.well(), 0, 0
	for end := time.Now().Add(length); time.Now().Before(end); time.Sleep(10 * time.Second) {
		for _, v := range o.statuses() {
			if checks++; !v.Protected {
				doubts++
				t.Logf("%s: %s: %s", time.Now().Format(time.TimeOnly), v.Status, v.Detail)
			}
			if messages := o.inbox.all(); v.Epoch != before.Epoch || len(messages) > 0 || o.client.failed() != nil {
				o.report("epoch %d after %d; messages: %v; the client: %v", v.Epoch, before.Epoch, messages, o.client.failed())
			}
		}
	}
	report(t, "%g minutes passed without a failover or a message, and %d of %d statuses said `protected`.", length.Minutes(), checks-doubts, checks)
}

var joinToken = regexp.MustCompile(`tandem1\.\S+`)

func newOffice(t *testing.T, r *rand.Rand) *office {
	t.Helper()
	system := tier.Input(t, "TANDEM_DEBIAN_NETWORK")
	o := &office{machines: newMachines(t, system, "a", "b", "c"), rand: r, inbox: &inbox{}, address: map[string]int{"a": 1, "b": 2, "c": 3},
		manager: map[string]string{"a": ifupdown, "b": []string{networkd, networkManager}[r.IntN(2)], "c": networkd}}
	if debs, _ := filepath.Glob(filepath.Join(cmp.Or(os.Getenv("TANDEM_PACKAGES"), "none"), "tandem_*_"+runtime.GOARCH+".deb")); len(debs) == 1 {
		o.deb = debs[0]
	}
	for _, h := range []string{"a", "b", "c"} {
		o.installTandem(h)
		o.configureNetwork(h, 0)
	}
	token := joinToken.FindString(o.must("a", "tandem cluster init --address 10.0.0.1"))
	o.must("b", "tandem cluster join "+token+" --address 10.0.0.2")
	o.must("c", "tandem cluster join "+token+" --address 10.0.0.3 --witness")
	o.run("cp", "-a", "--sparse=always", guest(t), o.path("a", "root", "srv", "db"))
	o.must("a", "chmod -R a+rX /srv/db; tandem create db --image /srv/db --disk replicated --ft --start --network tap:db0,bridge=br0 --append tandem.ip="+guestAddress+"/24")

	var ln net.Listener
	if err := o.inside(labWorld, func() (err error) { ln, err = net.Listen("tcp", "10.0.0.254:8080"); return err }); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	go func() { _ = http.Serve(ln, o.inbox) }()
	o.must("a", "tandem notify add ops --webhook http://10.0.0.254:8080/")
	database := o.databaseAt(guestAddress + ":6379")
	_ = database.c.SetDeadline(time.Time{})
	database.c = patient{database.c}
	o.client = startRestful(database, func(int) time.Duration { return 50 * time.Millisecond })
	return o
}

// patient is a connection that outlasts an outage.
type patient struct{ net.Conn }

func (patient) SetDeadline(time.Time) error { return nil }

func (o *office) installTandem(host string) {
	o.t.Helper()
	if o.deb != "" {
		o.give(host, o.deb)
		o.must(host, "apt-get install ./"+filepath.Base(o.deb))
		return
	}
	o.run("env", "DESTDIR="+o.path(host, "root"), "PREFIX=/usr", "../../packaging/install.sh", binary(o.t))
	o.must(host, "systemd-sysusers; systemctl daemon-reload")
}

// configureNetwork gives a host its bridge by the recipe in docs/guide/network.md. earlier is the address that the bridge has had, or 0.
func (o *office) configureNetwork(host string, earlier int) {
	o.t.Helper()
	manager := o.manager[host]
	before := "systemctl disable --now NetworkManager; ip address flush dev eth0"
	switch {
	case manager == networkManager && earlier == 0:
		before = "ip address flush dev eth0; systemctl restart NetworkManager"
	case manager == networkManager:
		before = "nmcli connection delete br0 br0-eth0"
	case manager == ifupdown && earlier != 0:
		before = "ifdown br0"
	case earlier != 0:
		before = "ip address flush dev br0"
	}
	o.must(host, before+"\n"+strings.ReplaceAll(bridgeRecipes(o.t)[manager], "10.0.0.1/24", fmt.Sprintf("10.0.0.%d/24", o.address[host])))
	o.until("the address of "+host, time.Minute, func() bool {
		out, _ := o.on(host, "ip -o address show br0")
		return strings.Contains(out, fmt.Sprintf("10.0.0.%d/24", o.address[host]))
	})
}

// powerOn boots a host that is off. Its namespace has outlived it, and must forget what a real machine would.
func (o *office) powerOn(host string) {
	o.t.Helper()
	o.crash(host)
	_ = exec.Command("ip", "-n", o.ns(host), "link", "delete", "br0").Run() // a shutdown may have done that
	o.boot(host)
}

// script runs a chore's script on a host.
func (o *office) script(host, script string) {
	o.t.Helper()
	o.must(host, strings.ReplaceAll(script, "SERVICE", serviceOf(host)))
}

func serviceOf(host string) string {
	if host == "c" {
		return "tandem-witness"
	}
	return "tandem-node"
}

// statuses returns what the servers say of the VM, as far as they answer.
func (o *office) statuses() (list []client.VMInfo) {
	for _, host := range []string{"a", "b"} {
		var v client.VMInfo
		if out, _ := o.on(host, "timeout 10 tandem ft status db --format json 2>/dev/null"); json.Unmarshal([]byte(out), &v) == nil && v.Status != "" {
			list = append(list, v)
		}
	}
	return list
}

// protectedBy returns a status that says protected, if there is one.
func protectedBy(list []client.VMInfo) (client.VMInfo, bool) {
	if at := slices.IndexFunc(list, func(v client.VMInfo) bool { return v.Protected }); at >= 0 {
		return list[at], true
	}
	return client.VMInfo{}, false
}

// isServed reports whether the client has just had an answer.
func (o *office) isServed() bool {
	o.t.Helper()
	if err := o.client.failed(); err != nil {
		o.report("the client has failed: %v", err)
	}
	return o.client.waiting() < time.Second
}

// report ends the test with the status and the events.
func (o *office) report(format string, args ...any) {
	o.t.Helper()
	for _, host := range []string{"a", "b"} {
		out, _ := o.on(host, "timeout 10 tandem ft status db || true; timeout 10 tandem events db | tail -n 15; journalctl --no-pager -n 25 -u tandem-node")
		o.t.Logf("%s:\n%s", host, out)
	}
	o.t.Fatalf(format, args...)
}

// await is until with a report.
func (o *office) await(what string, limit time.Duration, ok func() bool) {
	o.t.Helper()
	for end := time.Now().Add(limit); !ok(); time.Sleep(time.Second) {
		if time.Now().After(end) {
			o.report("%s: not within %v", what, limit)
		}
	}
}

// well waits until both servers say protected and the client is served.
func (o *office) well() (v client.VMInfo) {
	o.t.Helper()
	_, _ = o.on("a", "timeout 10 tandem ft enable db") // as an operator ends the wait for the next backup
	o.await("the VM is protected and serves", 8*time.Minute, func() bool {
		list := o.statuses()
		if len(list) < 2 || !list[0].Protected || !list[1].Protected || !o.isServed() {
			return false
		}
		v = list[0]
		return v.GuestAnswers.Verdict != client.NotKnown && v.FailoverWorks.Verdict != client.NotKnown
	})
	return v
}

// try does a chore to the machine that has a role, checks both rules, and repairs the damage. It reports whether the chore applies.
func (o *office) try(c chore, role string) bool {
	o.t.Helper()
	if role == asWitness && !c.witness {
		return false
	}
	v := o.well()
	host := map[string]string{asPrimary: v.Primary.Node, asBackup: v.Backup.Node, asWitness: "c"}[role]
	if c.manager != "" && c.manager != o.manager[host] {
		other := elsewhere(host, []string{"a", "b"})
		if c.manager != o.manager[other] {
			return false
		}
		o.must("a", "tandem migrate db --to "+v.Backup.Node)
		host = other
		o.well()
	}
	what := fmt.Sprintf("%s on the %s (%s)", c.name, role, host)
	o.t.Logf("=== %s", what)
	o.client.gap()
	var undo func()
	if c.run != nil {
		undo = c.run(o, host)
	} else {
		o.script(host, c.do)
	}
	v, protected := o.watch(what, time.Now())
	if protected {
		o.killPrimary(what, v)
	}
	if undo != nil {
		undo()
	} else if c.undo != "" {
		o.script(host, c.undo)
	}
	o.well()
	o.t.Logf("--- %s: %s; the client waited %v", what, strings.TrimSuffix(v.Status+": "+v.Detail, ": "), o.client.gap().Round(100*time.Millisecond))
	return true
}

const (
	// noticeTime is how long the status may take to notice a fault.
	noticeTime = 30 * time.Second
	// evidenceSkew allows for a busy daemon, which dates evidence by when it has read it.
	evidenceSkew = 2 * time.Second
)

// watch follows the client and the status after a chore. It returns a status that says protected, if one does by evidence
// that is newer than the chore, or still does after noticeTime.
func (o *office) watch(what string, began time.Time) (v client.VMInfo, protected bool) {
	o.t.Helper()
	var noticed time.Duration
	o.await(what+": the client is served, or the status and a message say that it is not", 3*time.Minute, func() bool {
		list, late := o.statuses(), time.Since(began) > noticeTime
		if v, protected = protectedBy(list); !protected && len(list) > 0 {
			v, noticed = list[0], cmp.Or(noticed, time.Since(began))
		}
		if o.isServed() {
			return late || protected && min(v.FailoverWorks.Checked.Sub(began), v.GuestAnswers.Checked.Sub(began)) > evidenceSkew
		}
		if protected || !late || !o.isAlerted() {
			return false
		}
		o.outages, o.slowest = o.outages+1, max(o.slowest, noticed)
		return true
	})
	return v, protected
}

// isAlerted reports whether the last message was an alert.
func (o *office) isAlerted() bool {
	all := o.inbox.all()
	return len(all) > 0 && all[len(all)-1].Status != notify.AllClear && len(all[len(all)-1].Open) > 0
}

// killPrimary kills the primary's process, or all processes of its host. The client must carry on before anything is repaired.
func (o *office) killPrimary(what string, v client.VMInfo) {
	o.t.Helper()
	host, whole := v.Primary.Node, o.rand.IntN(3) == 0
	if pid := o.copy(host); whole {
		o.crash(host)
		defer o.powerOn(host)
	} else if pid == 0 || syscall.Kill(pid, syscall.SIGKILL) != nil {
		o.report("%s: the status says protected, but %s has no primary", what, host)
	}
	o.t.Logf("the primary on %s is killed (its whole host: %v); failover: %s, %s", host, whole, v.FailoverWorks.Verdict, v.FailoverWorks.Detail)
	o.kills++
	before := o.client.answers()
	o.await(what+": the status said protected, so the client carries on without the primary", 2*time.Minute, func() bool {
		return o.isServed() && o.client.answers() > before+20
	})
}
