// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package admin

import (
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

	"tandem/internal/base/sandbox"
	"tandem/internal/base/tier"
	"tandem/test/lab"
)

// example returns the code block of docs/run/automation.md that has a text.
func example(t *testing.T, text string) string {
	t.Helper()
	for _, block := range regexp.MustCompile("(?ms)^```\\w+\n(.*?)^```").FindAllStringSubmatch(document(t, "run/automation.md"), -1) {
		if strings.Contains(block[1], text) {
			return block[1]
		}
	}
	t.Fatalf("docs/run/automation.md has no example with %q", text)
	return ""
}

// shellOn runs a script in the world's namespace, in a directory.
func shellOn(l *lab.Lab, dir, script string, env ...string) (string, error) {
	cmd := exec.CommandContext(l.T.Context(), "ip", "netns", "exec", l.NS(lab.World), "sh", "-ec", script)
	cmd.Dir, cmd.Env = dir, append([]string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir, "LC_ALL=C.UTF-8"}, env...)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// controller is Ansible's machine beside three empty Debian hosts. It has the inventory of the manual.
type controller struct {
	*machines
	dir string
}

func newController(t *testing.T) controller {
	t.Helper()
	tier.Trial(t)
	system := tier.Input(t, "TANDEM_DEBIAN_SSH")
	c := controller{newMachines(t, system, "a", "b", "c"), t.TempDir()}
	c.serveMirror()
	serveDHCP(c.Lab)
	playbooks, err := filepath.Abs("../../../ansible")
	if err != nil {
		t.Fatal(err)
	}
	c.run(`ssh-keygen -q -t ed25519 -N '' -f key; ln -s "$PLAYBOOKS" ansible; printf %s "$INVENTORY" >inventory.ini`,
		"PLAYBOOKS="+playbooks, "INVENTORY="+example(t, "[tandem_servers]"))
	for _, h := range []string{"a", "b", "c"} {
		c.give(h, filepath.Join(c.dir, "key.pub"))
		c.must(h, "mkdir -p .ssh; mv key.pub .ssh/authorized_keys")
		c.IP("-n", c.NS(h), "route", "add", "default", "via", "10.0.0.254")
	}
	return c
}

func (c controller) run(script string, env ...string) string {
	c.T.Helper()
	out, err := shellOn(c.Lab, c.dir, script, env...)
	if err != nil {
		c.Fatalf("%s: %v\n%s", script, err, out)
	}
	return out
}

// play runs the manual's command for a playbook with the package in a directory, and reports whether it changed anything.
func (c controller) play(playbook, packages, more string) (changed bool) {
	c.T.Helper()
	here := strings.NewReplacer("_amd64", "_"+runtime.GOARCH, installedPlaybooks, "ansible", "realpath ", "realpath dist/")
	command := here.Replace(strings.TrimSpace(example(c.T, playbook))) + " " + more
	began := time.Now()
	out := c.run(`ln -sfn "$PACKAGES" dist; `+command, "PACKAGES="+packages, "ANSIBLE_PIPELINING=1",
		"ANSIBLE_SSH_COMMON_ARGS=-F /dev/null -i key -o UserKnownHostsFile=known -o StrictHostKeyChecking=accept-new", "ANSIBLE_SSH_CONTROL_PATH_DIR="+c.Path("ssh"))
	_, recap, found := strings.Cut(out, "PLAY RECAP")
	if !found {
		c.Fatalf("%s has no recap:\n%s", command, out)
	}
	c.T.Logf("%.0f s: %s%s", time.Since(began).Seconds(), command, recap)
	return regexp.MustCompile(`changed=[1-9]`).MatchString(recap)
}

func (c controller) changesNothing(playbook, packages string) {
	c.T.Helper()
	if c.play(playbook, packages, "") {
		c.T.Errorf("another run of %s changes something", playbook)
	}
}

// The role takes empty hosts to a cluster, with a bridge by systemd-networkd on a and by ifupdown on b, and a second run
// changes nothing. The bridges come back after a reboot, and new flags restart the daemons.
func TestAnsibleCluster(t *testing.T) {
	c, packages := newController(t), os.Getenv("TANDEM_PACKAGES")
	c.must("b", `apt-get update -qq; apt-get install -y -qq ifupdown >/dev/null
		printf '%s\n' 'auto eth0' 'iface eth0 inet static' '  address 10.0.0.2/24' '  gateway 10.0.0.254' >>/etc/network/interfaces
		ip address flush dev eth0; ifup eth0`)
	c.play("cluster.yml", packages, "")
	c.changesNothing("cluster.yml", packages)
	c.must("b", "test -e /etc/network/interfaces.d/br0; ! ifquery eth0")
	c.run("test -s ca.pem")
	for _, h := range []string{"a", "b"} {
		c.Crash(h)
		c.IP("-n", c.NS(h), "link", "delete", "br0")
		c.boot(h)
		c.Until("the bridge of "+h, time.Minute, func() bool {
			out, _ := c.on(h, "ip route; tandem doctor --offline --bridge br0 | grep bridge")
			return bridgeIsFine.MatchString(out) && strings.Contains(out, "default via 10.0.0.254 dev br0")
		})
	}
	c.play("cluster.yml", packages, `-e '{"tandem_server_flags": ["--memory", "1G"]}'`)
	if out := c.must("c", "tandem nodes --format json"); strings.Count(out, `"memory": 1073741824`) != 2 || strings.Count(out, `"etcd": "voter"`) != 3 {
		t.Error("the cluster does not have three voters, and two servers with the new flags")
	}
}

// The upgrade from the last release replaces all daemons and copies, and keeps a client's connection. Halfway through,
// hosts of both versions refuse a token that is limited to other VMs.
func TestAnsibleUpgrade(t *testing.T) {
	c, packages := newController(t), os.Getenv("TANDEM_PACKAGES")
	c.play("cluster.yml", os.Getenv("TANDEM_RELEASE_PACKAGES"), "")
	client := c.follow([]step{ // the tutorial may use flags that the last release lacks
		{host: "a", line: "tandem image build db --packages redis-server --size 2G"},
		{host: "a", line: "tandem create db --image db --disk replicated --ft --start --network tap:db0,bridge=br0"},
		{host: "a", line: "tandem ft status db --wait 5m"},
	})
	c.must("a", "echo "+checkPassword+" | tandem secret set db "+checkPasswordName)
	before := c.copies()

	c.Until("the password's record has reached the witness", time.Minute, func() bool { return c.witnessHas(checkPasswordName) })
	c.play("upgrade.yml", packages, "--limit a")
	token := strings.TrimSpace(c.must("a", "tandem cluster token create --role admin --vm 'plant-*'"))
	const ask = `curl -s --cacert ca.pem -H "Authorization: Bearer $TOKEN" -w %{http_code} -o /dev/null https://$HOST:7380/v1/vms/db`
	later := strings.TrimSpace(c.must("a", "tandem cluster token create --role view"))
	c.Until("b knows of the tokens", time.Minute, func() bool { return c.run(ask, "TOKEN="+later, "HOST=10.0.0.2") == "200" })
	for _, host := range []string{"10.0.0.1", "10.0.0.2"} {
		if status := c.run(ask, "TOKEN="+token, "HOST="+host); status != "403" {
			t.Errorf("%s answers a token for other VMs with %s, want 403", host, status)
		}
	}
	if now := c.copies(); !slices.Equal(now, before) {
		t.Errorf("the copies were replaced before all daemons were new: %v, and earlier %v", now, before)
	}

	c.play("upgrade.yml", packages, "")
	c.must("a", "tandem ft status db")
	for _, h := range []string{"a", "b", "c"} {
		c.must(h, `for p in /proc/[0-9]*; do if [ "$(cat $p/comm)" = tandem ]; then test $p/exe -ef /usr/bin/tandem; fi; done`)
	}
	if now := c.copies(); len(now) != 2 || slices.ContainsFunc(now, func(pid int) bool { return slices.Contains(before, pid) }) {
		t.Errorf("the copies are %v, and were %v", now, before)
	}
	c.changesNothing("upgrade.yml", packages)
	c.checkIsolation()
	writes, err := client.End()
	if err != nil {
		c.Fatalf("%v", err)
	}
	lab.Report(t, "Through a rolling upgrade from the last release, a client kept its connection, and lost none of %d acknowledged writes.", writes)
}

// The name is never encrypted, so it shows that a search of the witness's files would find the password.
const checkPasswordName, checkPassword = "login-of-the-check", "correct-horse-4711-battery"

func (c controller) witnessHas(text string) bool {
	return strings.Contains(c.must("c", "grep -Rqs "+text+" /var/lib/tandem* && echo found || true"), "found")
}

// checkIsolation checks that an upgraded cluster has what a new one has: a user ID for each VM, and no plain secret on the witness.
func (c controller) checkIsolation() {
	for _, pid := range c.copies() {
		status := lab.Must(os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)))
		_, ids, _ := strings.Cut(string(status), "\nUid:")
		var uid uint32
		if lab.Must(fmt.Sscan(ids, &uid)); !sandbox.IsPrivateID(uid) {
			c.T.Errorf("a copy runs as the user %d", uid)
		}
	}
	c.must("a", "tandem cluster certificates rotate") // the changelog asks for it
	c.Until("the witness has the password's name, but not the password", 3*time.Minute, func() bool {
		return c.witnessHas(checkPasswordName) && !c.witnessHas(checkPassword)
	})
	c.must("a", "tandem ft status db --wait 5m; tandem ft test-failover db --yes")
}
