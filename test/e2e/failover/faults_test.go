// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package failover

import (
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"tandem/client"
	"tandem/test/lab"
)

// faultLab is two servers and a witness whose parts can fail one by one. The cluster has a network of its own
// beside the LAN, and each server a drive of its own for replicated disks. A client writes to a protected Redis.
type faultLab struct {
	*lab.Lab
	con *lab.Console
	w   *lab.Writer
}

// faultLabStore serves the VM's second disk. It runs on the witness.
const faultLabStore = "10.98.0.13:10809"

// faultLabParts are what a faultLab may have besides.
type faultLabParts struct {
	store  bool // serves a second disk
	second bool // the cluster has two networks
}

func newFaultLab(t *testing.T, with faultLabParts) *faultLab {
	t.Helper()
	c := &faultLab{Lab: lab.New(t, lab.ThreeMachines...)}
	for _, m := range lab.ThreeMachines {
		if with.second {
			c.Flags[m] = []string{"--second-address", c.AddressOn(m, 97)}
		}
	}
	c.Equip(lab.LANNetwork)
	c.AddNetwork("b", "eth1", 98)
	if with.second {
		c.AddNetwork("s", "eth2", 97)
	}
	for _, m := range lab.ThreeMachines[:2] {
		c.MountDrive(m+"-disks", c.Path(m, "state", "disks"))
	}
	c.Found(98, lab.ThreeMachines...)
	disks := []string{"--service-port", "6379", "--disk", "replicated"}
	if with.store {
		c.MountDrive("store", c.Path("store"))
		c.Start("w", "store", "--listen", faultLabStore, "--dir", c.Path("store"))
		c.Until("the store", time.Minute, func() bool { conn, err := c.DialFrom("a", faultLabStore); return err == nil && conn.Close() == nil })
		disks = append(disks, "--disk", "nbd://"+faultLabStore+"/spare", "--disk-size", "1G")
	}
	c.Create("db", lab.Guest(t), disks...)
	c.con = c.Login("a", "db")
	c.w = lab.StartRestful(c.Durable(), func(int) time.Duration { return 20 * time.Millisecond })
	return c
}

// well waits until the VM is protected, and has been for long enough that no host counts as recovering.
func (c *faultLab) well() (v client.VMInfo) {
	c.T.Helper()
	c.AskUntilAccepted("a", "ft", "enable", "db", "--no-wait") // as an operator ends the wait for the next backup
	for epoch := uint64(0); ; epoch = v.Epoch {
		if v = c.Protected("db"); v.Epoch == epoch {
			return v
		}
		time.Sleep(3 * time.Second)
	}
}

// served waits until the client is answered steadily.
func (c *faultLab) served(what string) {
	c.T.Helper()
	before := c.w.Answers()
	c.Until(what+": the client is answered", 2*time.Minute, func() bool { return c.w.Answers() > before+50 || c.w.Failed() != nil })
	if err := c.w.Failed(); err != nil {
		c.Fatalf("%s: %v", what, err)
	}
}

// components are the parts of the cluster, as a machine sees them.
func (c *faultLab) components(machine string) []client.Component {
	info, err := client.NewClient(c.Path(machine, "run")).Info(c.T.Context())
	c.Must(err)
	return info.Health
}

// diverted reports whether some machine sends traffic over the second network.
func (c *faultLab) diverted() bool {
	return slices.ContainsFunc(lab.ThreeMachines, func(m string) bool {
		routes, err := exec.Command("ip", "-n", c.NS(m), "route", "show", "proto", "116").Output()
		return err != nil || len(routes) > 0
	})
}

// once makes a cure safe to call twice, and calls it at the end of a test that fails.
func (c *faultLab) once(cure func()) func() {
	cure = sync.OnceFunc(cure)
	c.T.Cleanup(cure)
	return cure
}

// port changes a port of a switch, and returns the function that changes it back.
func (c *faultLab) port(name, broken, repaired string) func() {
	set := func(how string) {
		c.IP(append([]string{"-n", c.NS(lab.World), "link", "set", name}, strings.Fields(how)...)...)
	}
	set(broken)
	return c.once(func() { set(repaired) })
}

// cutServers keeps the servers from reaching each other, while both reach the witness.
func (c *faultLab) cutServers(string) func() {
	a, b := c.port("b-a", "type bridge_slave isolated on", "type bridge_slave isolated off"), c.port("b-b", "type bridge_slave isolated on", "type bridge_slave isolated off")
	return func() { a(); b() }
}

// freeze makes a file system take no more writes, without an error. Two faults may freeze the same one.
func (c *faultLab) freeze(dir string) func() {
	_ = exec.Command("fsfreeze", "--freeze", dir).Run()
	return c.once(func() { _ = exec.Command("fsfreeze", "--unfreeze", dir).Run() })
}

// repeat does something again and again, until the function that it returns is called.
func (c *faultLab) repeat(do func()) func() {
	stop, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for {
			do()
			select {
			case <-stop:
				return
			case <-time.After(200 * time.Millisecond):
			}
		}
	}()
	return c.once(func() { close(stop); <-done })
}

func (c *faultLab) stutter(machine string) func() {
	return c.repeat(func() {
		defer c.freeze(c.Path(machine, "state", "disks"))()
		time.Sleep(4 * time.Second)
	})
}

// starve leaves the copy on a machine one percent of a CPU.
func (c *faultLab) starve(machine string) func() {
	cage := newCPULimit(c.T, c.PID(machine, "db"))
	cage.limitIn(0.01, 100*time.Millisecond)
	return c.once(func() { cage.limit(0) })
}

// loseLargePackets lowers the MTU of a machine's port in the cluster's network, while a second client sends
// requests whose log entries need large packets. Each fits into one packet, because Linux passes a longer write
// through a bridge in one piece, whatever the MTU.
func (c *faultLab) loseLargePackets(machine string) func() {
	cure, stop := c.port("b-"+machine, "mtu 1000", "mtu 1500"), c.echoes(1200)
	return func() { cure(); stop() }
}

// echo sends the database so many bytes on a connection of its own, and reads them back.
func (c *faultLab) echo(bytes int) error {
	conn, err := c.Dial(lab.LANGuest + ":6379")
	if err != nil {
		return err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
	_, _ = fmt.Fprintf(conn, "*2\r\n$4\r\nECHO\r\n$%d\r\n%s\r\n", bytes, strings.Repeat("x", bytes)) // the read fails too
	_, err = io.CopyN(io.Discard, conn, int64(bytes))
	return err
}

// echoes repeats echo as a load. It reports nothing: the writer is the client that counts.
func (c *faultLab) echoes(bytes int) (stop func()) { return c.repeat(func() { _ = c.echo(bytes) }) }
