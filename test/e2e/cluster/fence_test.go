// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"tandem/internal/base/atomicfile"
	"tandem/internal/base/tier"
	"tandem/test/lab"
)

// The files of OpenIPMI's simulator. Its chassis notes each order, and reports the power as the test has set it.
const (
	bmcAddress = "10.98.0.1"
	bmcConfig  = `name "bmc"
set_working_mc 0x20
startlan 1
addr ` + bmcAddress + ` %d
priv_limit admin
allowed_auths_admin md5
guid 00112233445566778899aabbccddeeff
endlan
chassis_control "sh ./chassis"
user 2 true "fence" "s3cret" admin 10 md5
`
	bmcCommands = "mc_setbmc 0x20\nmc_add 0x20 0 no-device-sdrs 1 1 1 0x9f 1 1\nmc_enable 0x20\n"
	bmcChassis  = `case $1 in get) echo "power:$(cat power)" ;; set) echo >"order-$3" ;; esac`
)

// fencedPair is two servers with a BMC each.
type fencedPair struct {
	*twoVMs
	delay time.Duration        // after which a BMC carries out the order to switch off
	due   map[string]time.Time // of such orders, by server
}

// addBMCs gives each server a simulated BMC on a network of its own.
func (c *fencedPair) addBMCs() {
	c.AddNetwork("bmc", "eth1", 98)
	c.IP("-n", c.NS(lab.World), "addr", "add", bmcAddress+"/24", "dev", "bmc-switch")
	for at, server := range bothServers {
		sim := c.InWorld("ipmi_sim", "-n", "-c", "config", "-f", "commands", "-s", ".")
		sim.Dir = c.Path("bmc-" + server)
		c.Must(os.Mkdir(sim.Dir, 0o700))
		for name, text := range map[string]string{"config": fmt.Sprintf(bmcConfig, 623+at), "commands": bmcCommands, "chassis": bmcChassis, "power": "1"} {
			c.Must(os.WriteFile(filepath.Join(sim.Dir, name), []byte(text), 0o600))
		}
		c.Must(sim.Start())
		c.T.Cleanup(func() { _, _ = sim.Process.Kill(), sim.Wait() })
	}
}

func (c *fencedPair) hasPower(server string) bool {
	return string(lab.Must(os.ReadFile(c.Path("bmc-"+server, "power")))) == "1"
}

func (c *fencedPair) switchPower(server string, on bool) {
	state, change := "1", c.PowerOn
	if !on {
		state, change = "0", func(string) { c.PowerOff(server) }
	}
	if c.hasPower(server) != on {
		change(server)
		c.Must(atomicfile.Write(c.Path("bmc-"+server, "power"), 0o600, []byte(state)))
	}
}

// obey carries out the orders that the BMCs get, until something is done.
func (c *fencedPair) obey(what string, done func() bool) {
	c.T.Helper()
	c.Until(what, 3*time.Minute, func() bool {
		for _, server := range bothServers {
			if os.Remove(c.Path("bmc-"+server, "order-0")) == nil && c.due[server].IsZero() {
				c.due[server] = time.Now().Add(c.delay)
			}
			if at, ordered := c.due[server]; ordered && !time.Now().Before(at) {
				delete(c.due, server)
				c.switchPower(server, false)
			}
			if os.Remove(c.Path("bmc-"+server, "order-1")) == nil {
				c.switchPower(server, true)
			}
		}
		return len(c.due) == 0 && done()
	})
}

func (c *fencedPair) addFenceDevice(server string, port int) {
	tester := lab.OtherServer(server)
	set := []string{"fence", "set", server, "fence_ipmilan", "ip=" + bmcAddress, fmt.Sprint("ipport=", port), "username=fence", "lanplus=1", "cipher=3"}
	c.Ask(tester, "cluster", "evacuate", server, "--force")
	c.Ask(tester, append(set, "password=wrong")...)
	c.Refused(tester, "fence test "+server+" --yes", "user and password")
	c.Ask(tester, append(set, "password=s3cret")...)
	said := make(chan string, 1)
	go func() { out, diag, _ := c.TryOnce(tester, "fence", "test", server, "--yes"); said <- diag + out }()
	c.obey("the test of the device ends", func() bool { return len(said) > 0 })
	if text := <-said; !strings.Contains(text, "The device controls "+server) || strings.Contains(text, "s3cret") {
		c.Fatalf("tandem fence test: %s", text)
	}
	c.Ask(tester, "cluster", "restore", server)
}

// With the real fence_ipmilan, both VMs survive a server that goes off, one that hangs, and a cut cable, without a command.
func TestFenceAgents(t *testing.T) {
	tier.Trial(t)
	t.Run("quick", func(t *testing.T) { loseBothServers(t, 0) })
	t.Run("slow", func(t *testing.T) { loseBothServers(t, 10*time.Second) })
}

func loseBothServers(t *testing.T, delay time.Duration) {
	pair, _ := newPair(t)
	c := &fencedPair{pair, delay, map[string]time.Time{}}
	c.addBMCs()
	for at, server := range bothServers {
		c.addFenceDevice(server, 623+at)
	}
	c.start()
	var found []string
	for _, fault := range []string{"goes off", "hangs", "loses its cable"} {
		for _, server := range bothServers {
			c.strike(server, fault)
			found = append(found, fmt.Sprintf("%s and %s if %s %s", lab.Spell(c.served(lab.OtherServer(server))), lab.Spell(c.served(server)), server, fault))
			c.switchPower(server, true)
			c.spread()
		}
	}
	lab.Report(t, "With BMCs that cut the power after %.0f s, none of %d acknowledged writes was lost. The clients of the surviving and of the lost primary waited %s.",
		delay.Seconds(), c.end(), strings.Join(found, "; "))
}

// strike lets a server fail, and waits until the other one reports that it is off.
func (c *fencedPair) strike(server, fault string) {
	last := lab.OtherServer(server)
	c.Until("both devices are ready", time.Minute, func() bool { return strings.Count(c.Ask("a", "fence", "list"), "ready") == 2 })
	c.T.Log(c.Ask("a", "fence", "list"), c.VM("a", server).Survives)
	time.Sleep(3 * time.Second) // for the first promises
	switch fault {
	case "goes off":
		c.switchPower(server, false)
	case "hangs":
		c.CutPower(server)
	default:
		c.IP("-n", c.NS(lab.World), "link", "set", "v-"+server, "down")
	}
	c.obey("a server is off", func() bool { return !c.hasPower(server) || !c.hasPower(last) })
	news := map[bool]string{true: server + " is off", false: "has switched " + server + " off"}[fault == "goes off"]
	c.obey("the status says: "+news, func() bool {
		if !c.hasPower(last) {
			c.Fatalf("%s %s, and %s was switched off", server, fault, last)
		}
		out, _, _ := c.TryOnce(last, "status")
		return strings.Contains(strings.Join(strings.Fields(out), " "), news)
	})
}
