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
	"tandem/internal/cluster/node/ties"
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

// addBMCs gives each server a simulated BMC on a network of its own.
func (c *twoVMs) addBMCs() {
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

func (c *twoVMs) hasPower(server string) bool {
	return string(lab.Must(os.ReadFile(c.Path("bmc-"+server, "power")))) == "1"
}

func (c *twoVMs) switchPower(server string, on bool) {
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
func (c *twoVMs) obey(what string, done func() bool) {
	c.T.Helper()
	c.Until(what, 3*time.Minute, func() bool {
		for _, server := range bothServers {
			for order, on := range map[string]bool{"order-0": false, "order-1": true} {
				if os.Remove(c.Path("bmc-"+server, order)) == nil {
					c.switchPower(server, on)
				}
			}
		}
		return done()
	})
}

func (c *twoVMs) addFenceDevice(server string, port int) {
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
	c, _ := newPair(t)
	c.addBMCs()
	for at, server := range bothServers {
		c.addFenceDevice(server, 623+at)
	}
	c.start()
	var found []string
	for _, fault := range []string{"goes off", "hangs", "loses its cable"} {
		for _, server := range bothServers {
			c.Until("both devices are ready", time.Minute, func() bool { return strings.Count(c.Ask("a", "fence", "list"), "ready") == 2 })
			time.Sleep(2 * time.Second) // for the first promise
			switch fault {
			case "goes off":
				c.switchPower(server, false)
			case "hangs":
				c.CutPower(server)
			default:
				c.IP("-n", c.NS(lab.World), "link", "set", "v-"+server, "down")
			}
			end := time.Now().Add(ties.PromiseTime)
			c.obey("both turns are over", func() bool { return time.Now().After(end) })
			if c.hasPower(server) || !c.hasPower(lab.OtherServer(server)) {
				c.Fatalf("%s %s, and it is not the only server that is off", server, fault)
			}
			found = append(found, fmt.Sprintf("%s and %s if %s %s", lab.Spell(c.served(lab.OtherServer(server))), lab.Spell(c.served(server)), server, fault))
			c.switchPower(server, true)
			c.spread()
		}
	}
	lab.Report(t, "None of %d acknowledged writes was lost. The clients of the surviving and of the lost primary waited %s.", c.end(), strings.Join(found, "; "))
}
