// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package admin

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/internal/base/tier"
	"tandem/test/lab"
)

// Three empty Debian machines, the package and docs/start/tutorial.md, done word for word: in the
// end a database is protected. Then all that its hosts' systemd may do to it: daemons are
// restarted, upgraded and hang, a host dies, another is shut down, and the
// package goes. A client on one connection writes all the while, and no write is lost.
func TestPackages(t *testing.T) {
	tier.Trial(t)
	folder := tier.Input(t, "TANDEM_PACKAGES")
	debs, _ := filepath.Glob(filepath.Join(folder, "tandem_*_"+runtime.GOARCH+".deb"))
	if len(debs) != 1 {
		t.Fatalf("%s has %d packages for this machine, want one", folder, len(debs))
	}
	m := newMachines(t, os.Getenv("TANDEM_DEBIAN"), "a", "b", "c")
	m.serveMirror()
	for _, h := range []string{"a", "b", "c"} {
		m.give(h, debs[0])
	}
	m.must("a", "apt-get update && apt-get install --yes --no-install-recommends openssh-client && mkdir -p ~/.ssh && ssh-keygen -N '' -t ed25519 -f ~/.ssh/id_ed25519")
	client := m.follow(tutorial(t))
	then := func(what string) {
		t.Helper()
		m.protected()
		t.Logf("%s: the client waited %v", what, client.Gap().Round(time.Millisecond))
	}
	then("the tutorial is done")
	for _, h := range []string{"a", "b"} {
		if out := m.must(h, "tandem doctor --offline"); !strings.Contains(out, guestAddress+" is on the LAN of eth0") {
			t.Errorf("doctor finds fault with the routed card on %s", h)
		}
	}

	before := m.copies()
	if len(before) != 2 {
		t.Fatalf("the VM's copies are %v, want two", before)
	}
	next := newer(t, debs[0])
	for _, h := range []string{"a", "b"} {
		m.ConfinedProcess(h, m.copy(h))
		m.must(h, "systemctl restart tandem-node")
		then("the daemon of " + h + " was restarted")
		m.give(h, next)
		m.must(h, "apt-get install ./"+filepath.Base(next)+" && systemctl restart tandem-node")
		then("the package of " + h + " was upgraded")
		m.hang(h)
		then("the daemon of " + h + " hung")
	}
	if after := m.copies(); !slices.Equal(before, after) {
		t.Errorf("the VM's copies are %v after restarts and upgrades, and were %v", after, before)
	}

	host := m.primary()
	m.Crash(host)
	m.boot(host)
	then("all processes of the primary's host died")

	m.Crash("c")
	m.boot("c")
	then("all processes of the witness died")

	host = m.primary()
	m.must(host, "systemctl poweroff")
	m.Until("the end of "+host, 2*time.Minute, func() bool { return m.init(host) == 0 })
	m.boot(host)
	then("the primary's host was shut down")

	host = m.primary()
	m.must(host, "apt-get purge --yes tandem")
	if pid := m.copy(host); pid != 0 {
		t.Errorf("process %d of a copy is left on %s, without its program", pid, host)
	}
	m.must(host, "test -z \"$(systemctl --all --plain --no-legend list-units 'tandem*')\"; test ! -e /etc/tandem/store; test -e /var/lib/tandem/node.json")
	writes, err := client.End()
	if err != nil {
		m.Fatalf("%v", err)
	}
	t.Logf("%d acknowledged writes, none lost, one connection", writes)
}

// follow runs the tutorial's commands, and returns a client of the protected database.
func (m *machines) follow(steps []step) (client *lab.Writer) {
	m.T.Helper()
	began, token := time.Now(), ""
	var login []string
	for _, s := range steps {
		if strings.Contains(s.line, "tandem ssh") {
			login = []string{"AUTH " + tutorialPassword}
			m.Until("the guest's boot", 10*time.Minute, func() bool { _, err := m.on(s.host, "sleep 5; tandem ssh db redis-cli ping"); return err == nil })
		}
		out := m.must(s.host, withToken(strings.ReplaceAll(s.line, "_amd64", "_"+runtime.GOARCH), token))
		switch {
		case strings.HasPrefix(s.line, "tandem cluster init"):
			token = joinToken.FindString(out)
		case strings.HasPrefix(s.line, "tandem ft status"):
			database := m.DatabaseAt(guestAddress+":6379", login...)
			m.T.Logf("the VM is protected and its database answers %.0f s after the tutorial's first command", time.Since(began).Seconds())
			client = lab.StartCalm(database)
		case s.line == "tandem list" && !strings.Contains(out, guestAddress):
			m.Until("the guest's address in tandem list", time.Minute, func() bool {
				out, _ := m.on(s.host, s.line)
				return strings.Contains(out, guestAddress)
			})
		}
	}
	if client == nil {
		m.T.Fatal("the tutorial does not look whether its VM is protected")
	}
	return client
}

// protected waits until the VM is protected, by the word of hosts that are up.
func (m *machines) protected() {
	m.T.Helper()
	m.Until("protected", 10*time.Minute, func() bool {
		for _, h := range []string{"a", "b"} {
			if _, err := m.on(h, "tandem ft status db"); err != nil {
				return false
			}
		}
		return true
	})
}

// primary is the host that the VM runs on.
func (m *machines) primary() string {
	m.T.Helper()
	out, _ := m.on("a", "tandem ft status db")
	found := regexp.MustCompile(`(?m)^primary +(\S+) `).FindStringSubmatch(out)
	if found == nil {
		m.Fatalf("no primary in\n%s", out)
	}
	return found[1]
}

// copy is the process of a host's copy of the VM, 0 if there is none.
func (m *machines) copy(host string) int {
	for _, pid := range m.PIDs(host) {
		b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
		if bytes.HasPrefix(b, []byte("/usr/bin/tandem\x00replica\x00")) {
			return pid
		}
	}
	return 0
}

func (m *machines) copies() (pids []int) {
	for _, h := range []string{"a", "b"} {
		if pid := m.copy(h); pid != 0 {
			pids = append(pids, pid)
		}
	}
	return pids
}

// hang stops a host's daemon for good: the watchdog ends it, and another is started.
func (m *machines) hang(host string) {
	m.T.Helper()
	m.must(host, `mkdir -p /run/systemd/system/tandem-node.service.d
		printf '[Service]\nWatchdogSec=5\nTimeoutAbortSec=1\n' >/run/systemd/system/tandem-node.service.d/soon.conf
		systemctl daemon-reload; systemctl restart tandem-node
		kill -STOP $(systemctl show -P MainPID tandem-node)`)
	m.Until("another daemon on "+host, 5*time.Minute, func() bool {
		out, _ := m.on(host, "systemctl show -P NRestarts tandem-node; systemctl is-active tandem-node")
		return out == "1\nactive\n"
	})
	m.must(host, "rm /run/systemd/system/tandem-node.service.d/soon.conf; systemctl daemon-reload; systemctl restart tandem-node")
}

// give puts a file into the home of a host's root.
func (m *machines) give(host, file string) {
	m.T.Helper()
	if out, err := exec.Command("cp", file, m.Path(host, "root", "root")).CombinedOutput(); err != nil {
		m.T.Fatalf("%v: %s", err, out)
	}
}

// newer packs a package's files again, as those of a later version.
func newer(t *testing.T, deb string) string {
	t.Helper()
	out := filepath.Join(t.TempDir(), "tandem-next.deb")
	script := `dpkg-deb -R $1 $2.d; sed -i 's/^Version: .*/Version: 99.0/' $2.d/DEBIAN/control; dpkg-deb -Zgzip -z1 --root-owner-group -b $2.d $2`
	if b, err := exec.Command("sh", "-ec", script, "sh", deb, out).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, b)
	}
	return out
}
