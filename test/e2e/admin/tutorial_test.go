// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package admin

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/internal/base/tier"
	"tandem/test/lab"
)

// step is what the tutorial has the reader type or paste on one host.
type step struct{ host, line string }

// tutorialPassword is what the tutorial writes instead of the reader's password for Redis.
const tutorialPassword = "PASSWORD"

// tutorialStep matches a command after a prompt such as "a,b# ".
var tutorialStep = regexp.MustCompile("(?m)^(?:    )?([abc,]+)# (.*)$")

func tutorial(t *testing.T) (list []step) {
	t.Helper()
	for _, m := range tutorialStep.FindAllStringSubmatch(document(t, "start/tutorial.md"), -1) {
		for host := range strings.SplitSeq(m[1], ",") {
			list = append(list, step{host, m[2]})
		}
	}
	return list
}

func document(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile("../../../docs/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// The tutorial reaches a protected VM in eight steps, counting each machine separately.
func TestTutorialIsShort(t *testing.T) {
	steps := tutorial(t)
	n := 1 + slices.IndexFunc(steps, func(s step) bool { return strings.HasPrefix(s.line, "tandem create") })
	if n == 0 || n > 8 {
		t.Errorf("tandem create is step %d of %q", n, steps)
	}
}

// bridgeIsFine matches doctor's finding. It is a warning where the kernel has br_netfilter built in.
var bridgeIsFine = regexp.MustCompile(`(?m)^(ok|warning) +bridge +br0 is up, with uplink eth0, MTU 1500 and no STP`)

// bridgeRecipes returns the scripts of docs/run/network.md, by the program that manages the network.
func bridgeRecipes(t *testing.T) map[string]string {
	t.Helper()
	all := map[string]string{}
	for _, m := range regexp.MustCompile("(?ms)^#### (\\S+)\n.*?^```sh\n(.*?)^```").FindAllStringSubmatch(document(t, "run/network.md"), -1) {
		all[m[1]] = m[2]
	}
	return all
}

// Each recipe of docs/run/network.md makes a bridge that doctor approves of and that has the host's
// address and route, also after a reboot.
func TestBridgeRecipes(t *testing.T) {
	tier.Long(t)
	system := tier.Input(t, "TANDEM_DEBIAN_NETWORK")
	// The system has all these programs. before leaves the host as one that uses only one of them.
	before := map[string]string{
		"systemd-networkd": `systemctl disable --now NetworkManager`,
		"netplan":          `systemctl disable --now NetworkManager; ip address flush dev eth0; ln -sf true /usr/bin/udevadm`, // a container runs no udev
		"ifupdown":         `systemctl disable --now NetworkManager; ip address flush dev eth0`,
		"NetworkManager": `ip address flush dev eth0; systemctl restart NetworkManager
			nmcli connection add type ethernet con-name old ifname eth0 ipv4.method manual ipv4.addresses 10.0.0.1/24; nmcli connection up old`,
	}
	recipes := bridgeRecipes(t)
	if len(recipes) != len(before) {
		t.Fatalf("%d recipes, want %d", len(recipes), len(before))
	}
	for manager, recipe := range recipes {
		t.Run(manager, func(t *testing.T) {
			m := newMachines(t, system, "a")
			m.give("a", lab.Binary(t))
			works := func() {
				t.Helper()
				var out string
				defer func() { t.Log(out) }()
				m.Until("the bridge", time.Minute, func() bool {
					out, _ = m.on("a", "ip route; ./tandem doctor --offline --bridge br0 | grep bridge")
					return bridgeIsFine.MatchString(out) && strings.Contains(out, "default via 10.0.0.254 dev br0")
				})
				if _, err := m.Dial("10.0.0.1:1"); err == nil || !strings.Contains(err.Error(), "refused") {
					t.Errorf("the host does not answer at its address: %v", err)
				}
			}
			m.must("a", before[manager])
			m.must("a", recipe)
			works()
			m.Crash("a")
			m.IP("-n", m.NS("a"), "link", "delete", "br0")
			m.boot("a")
			works()
		})
	}
}
