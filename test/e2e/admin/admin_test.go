// SPDX-License-Identifier: Apache-2.0

//go:build e2e

// Package admin follows the manual: installation, imports, automation and routine work on hosts.
package admin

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
	"tandem/test/lab"
)

// systemdLab is two servers and a witness with systemd, a protected database, a client of it, and a webhook.
type systemdLab struct {
	*machines
	rand    *rand.Rand
	deb     string            // the package, if the machines have one
	manager map[string]string // of each host's network
	address map[string]int    // its last byte
	client  *lab.Writer
	inbox   *lab.Inbox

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
	o := newSystemdLab(t, rand.New(rand.NewPCG(seed, 0)))
	only, roles := os.Getenv("TANDEM_FAULT"), []string{lab.AsPrimary, lab.AsBackup, lab.AsWitness}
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
	writes, err := o.client.End()
	if err != nil || done == 0 {
		o.Fatalf("after %d chores: %v", done, err)
	}
	lab.Report(t, "%d chores with %d killed primaries broke neither rule, and lost none of %d acknowledged writes.", done, o.kills, writes)
	if o.outages > 0 {
		lab.Report(t, "The status reported %d outages, each within %s.", o.outages, lab.Spell(o.slowest))
	}
}

// A client's load on healthy machines causes no failover and no message. TANDEM_DURATION says for how long.
func TestNoFalseAlarm(t *testing.T) {
	tier.Trial(t)
	length := tier.Duration(10 * time.Minute)
	o := newSystemdLab(t, rand.New(rand.NewPCG(0, 0)))
	before, checks, doubts := o.well(), 0, 0
	for end := time.Now().Add(length); time.Now().Before(end); time.Sleep(10 * time.Second) {
		for _, v := range o.statuses() {
			if checks++; !v.Protected {
				doubts++
				t.Logf("%s: %s: %s", time.Now().Format(time.TimeOnly), v.Status, v.Detail)
			}
			if messages := o.inbox.All(); v.Epoch != before.Epoch || len(messages) > 0 || o.client.Failed() != nil {
				o.report("epoch %d after %d; messages: %v; the client: %v", v.Epoch, before.Epoch, messages, o.client.Failed())
			}
		}
	}
	lab.Report(t, "%g minutes passed without a failover or a message, and %d of %d statuses said `protected`.", length.Minutes(), checks-doubts, checks)
}

var joinToken = regexp.MustCompile(`tandem1\.\S+`)

// withToken answers the question of a line that joins a cluster.
func withToken(line, token string) string {
	return strings.Replace(line, "tandem cluster join", "echo "+token+" | tandem cluster join", 1)
}

func newSystemdLab(t *testing.T, r *rand.Rand) *systemdLab {
	t.Helper()
	system := tier.Input(t, "TANDEM_DEBIAN_NETWORK")
	o := &systemdLab{machines: newMachines(t, system, "a", "b", "c"), rand: r, inbox: &lab.Inbox{}, address: map[string]int{"a": 1, "b": 2, "c": 3},
		manager: map[string]string{"a": ifupdown, "b": []string{networkd, networkManager}[r.IntN(2)], "c": networkd}}
	if debs, _ := filepath.Glob(filepath.Join(cmp.Or(os.Getenv("TANDEM_PACKAGES"), "none"), "tandem_*_"+runtime.GOARCH+".deb")); len(debs) == 1 {
		o.deb = debs[0]
	}
	for _, h := range []string{"a", "b", "c"} {
		o.installTandem(h)
		o.configureNetwork(h, 0)
	}
	token := joinToken.FindString(o.must("a", "tandem cluster init --address 10.0.0.1"))
	o.must("b", withToken("tandem cluster join --address 10.0.0.2", token))
	o.must("c", withToken("tandem cluster join --address 10.0.0.3 --witness", token))
	o.Run("cp", "-a", "--sparse=always", lab.Guest(t), o.Path("a", "root", "srv", "db"))
	o.must("a", "chmod -R a+rX /srv/db; tandem create db --image /srv/db --disk replicated --ft --start --network tap:db0,bridge=br0 --append tandem.ip="+guestAddress+"/24")

	var ln net.Listener
	if err := o.Inside(lab.World, func() (err error) { ln, err = net.Listen("tcp", "10.0.0.254:8080"); return err }); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	go func() { _ = http.Serve(ln, o.inbox) }()
	o.must("a", "tandem notify add ops --webhook http://10.0.0.254:8080/")
	database := o.DatabaseAt(guestAddress + ":6379")
	_ = database.C.SetDeadline(time.Time{})
	database.C = slowConn{database.C}
	o.client = lab.StartRestful(database, func(int) time.Duration { return 50 * time.Millisecond })
	return o
}

// slowConn is a connection that outlasts an outage.
type slowConn struct{ net.Conn }

func (slowConn) SetDeadline(time.Time) error { return nil }

func (o *systemdLab) installTandem(host string) {
	o.T.Helper()
	if o.deb != "" {
		o.give(host, o.deb)
		o.must(host, "apt-get install ./"+filepath.Base(o.deb))
		return
	}
	o.Run("env", "DESTDIR="+o.Path(host, "root"), "PREFIX=/usr", "../../../packaging/install.sh", lab.Binary(o.T))
	o.must(host, "systemd-sysusers; systemctl daemon-reload")
}

// configureNetwork gives a host its bridge by the recipe in docs/run/network.md. earlier is the address that the bridge has had, or 0.
func (o *systemdLab) configureNetwork(host string, earlier int) {
	o.T.Helper()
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
	o.must(host, before+"\n"+strings.ReplaceAll(bridgeRecipes(o.T)[manager], "10.0.0.1/24", fmt.Sprintf("10.0.0.%d/24", o.address[host])))
	o.Until("the address of "+host, time.Minute, func() bool {
		out, _ := o.on(host, "ip -o address show br0")
		return strings.Contains(out, fmt.Sprintf("10.0.0.%d/24", o.address[host]))
	})
}

// PowerOn boots a host that is off. Its namespace has outlived it, and must forget what a real machine would.
func (o *systemdLab) powerOn(host string) {
	o.T.Helper()
	o.Crash(host)
	_ = exec.Command("ip", "-n", o.NS(host), "link", "delete", "br0").Run() // a shutdown may have done that
	o.boot(host)
}

// script runs a chore's script on a host.
func (o *systemdLab) script(host, script string) {
	o.T.Helper()
	o.must(host, strings.ReplaceAll(script, "SERVICE", serviceOf(host)))
}

func serviceOf(host string) string {
	if host == "c" {
		return "tandem-witness"
	}
	return "tandem-node"
}

// statuses returns what the servers say of the VM, as far as they answer.
func (o *systemdLab) statuses() (list []client.VMInfo) {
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
func (o *systemdLab) isServed() bool {
	o.T.Helper()
	if err := o.client.Failed(); err != nil {
		o.report("the client has failed: %v", err)
	}
	return o.client.Waiting() < time.Second
}

// report ends the test with the status and the events.
func (o *systemdLab) report(format string, args ...any) {
	o.T.Helper()
	for _, host := range []string{"a", "b"} {
		out, _ := o.on(host, "timeout 10 tandem ft status db || true; timeout 10 tandem events db | tail -n 15; journalctl --no-pager -n 25 -u tandem-node")
		o.T.Logf("%s:\n%s", host, out)
	}
	o.T.Fatalf(format, args...)
}

// await is until with a report.
func (o *systemdLab) await(what string, limit time.Duration, ok func() bool) {
	o.T.Helper()
	if !lab.Eventually(limit, time.Second, ok) {
		o.report("%s: not within %v", what, limit)
	}
}

// well waits until both servers say protected and the client is served.
func (o *systemdLab) well() (v client.VMInfo) {
	o.T.Helper()
	_, _ = o.on("a", "timeout 10 tandem ft enable db --no-wait") // as an operator ends the wait for the next backup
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
func (o *systemdLab) try(c chore, role string) bool {
	o.T.Helper()
	if role == lab.AsWitness && !c.witness {
		return false
	}
	v := o.well()
	host := map[string]string{lab.AsPrimary: v.Primary.Node, lab.AsBackup: v.Backup.Node, lab.AsWitness: "c"}[role]
	if c.manager != "" && c.manager != o.manager[host] {
		other := lab.Elsewhere(host, []string{"a", "b"})
		if c.manager != o.manager[other] {
			return false
		}
		o.must("a", "tandem migrate db --to "+v.Backup.Node)
		host = other
		o.well()
	}
	what := fmt.Sprintf("%s on the %s (%s)", c.name, role, host)
	o.T.Logf("=== %s", what)
	o.client.Gap()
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
	o.T.Logf("--- %s: %s; the client waited %v", what, strings.TrimSuffix(v.Status+": "+v.Detail, ": "), o.client.Gap().Round(100*time.Millisecond))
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
func (o *systemdLab) watch(what string, began time.Time) (v client.VMInfo, protected bool) {
	o.T.Helper()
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
func (o *systemdLab) isAlerted() bool {
	all := o.inbox.All()
	return len(all) > 0 && all[len(all)-1].Status != notify.AllClear && len(all[len(all)-1].Open) > 0
}

// killPrimary kills the primary's process, or all processes of its host. The client must carry on before anything is repaired.
func (o *systemdLab) killPrimary(what string, v client.VMInfo) {
	o.T.Helper()
	host, whole := v.Primary.Node, o.rand.IntN(3) == 0
	if pid := o.copy(host); whole {
		o.Crash(host)
		defer o.powerOn(host)
	} else if pid == 0 || syscall.Kill(pid, syscall.SIGKILL) != nil {
		o.report("%s: the status says protected, but %s has no primary", what, host)
	}
	o.T.Logf("the primary on %s is killed (its whole host: %v); failover: %s, %s", host, whole, v.FailoverWorks.Verdict, v.FailoverWorks.Detail)
	o.kills++
	before := o.client.Answers()
	o.await(what+": the status said protected, so the client carries on without the primary", 2*time.Minute, func() bool {
		return o.isServed() && o.client.Answers() > before+20
	})
}
