// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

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
)

// faultLab is two servers and a witness whose parts can fail one by one. The cluster has a network of its own
// beside the LAN, and each server a drive of its own for replicated disks. A client writes to a protected Redis.
type faultLab struct {
	*lab
	con *console
	w   *writer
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
	c := &faultLab{lab: newLab(t, threeMachines...)}
	for _, m := range threeMachines {
		if with.second {
			c.flags[m] = []string{"--second-address", c.addressOn(m, 97)}
		}
	}
	c.equip(lanNetwork)
	c.addNetwork("b", "eth1", 98)
	if with.second {
		c.addNetwork("s", "eth2", 97)
	}
	for _, m := range threeMachines[:2] {
		c.mountDrive(m+"-disks", c.path(m, "state", "disks"))
	}
	c.found(98, threeMachines...)
	disks := []string{"--service-port", "6379", "--disk", "replicated"}
	if with.store {
		c.mountDrive("store", c.path("store"))
		c.start("w", "store", "--listen", faultLabStore, "--dir", c.path("store"))
		c.until("the store", time.Minute, func() bool { conn, err := c.dialFrom("a", faultLabStore); return err == nil && conn.Close() == nil })
		disks = append(disks, "--disk", "nbd://"+faultLabStore+"/spare", "--disk-size", "1G")
	}
	c.create("db", guest(t), disks...)
	c.con = c.login("a", "db")
	c.w = startRestful(c.durable(), func(int) time.Duration { return 20 * time.Millisecond })
	return c
}

// well waits until the VM is protected, and has been for long enough that no host counts as recovering.
func (c *faultLab) well() (v client.VMInfo) {
	c.t.Helper()
	c.ask1("a", "ft", "enable", "db") // as an operator ends the wait for the next backup
	for epoch := uint64(0); ; epoch = v.Epoch {
		if v = c.protected("db"); v.Epoch == epoch {
			return v
		}
		time.Sleep(3 * time.Second)
	}
}

// served waits until the client is answered steadily.
func (c *faultLab) served(what string) {
	c.t.Helper()
	before := c.w.answers()
	c.until(what+": the client is answered", 2*time.Minute, func() bool { return c.w.answers() > before+50 || c.w.failed() != nil })
	if err := c.w.failed(); err != nil {
		c.fatalf("%s: %v", what, err)
	}
}

// components are the parts of the cluster, as a machine sees them.
func (c *faultLab) components(machine string) []client.Component {
	info, err := client.NewClient(c.path(machine, "run")).Info(c.t.Context())
	c.must(err)
	return info.Health
}

// diverted reports whether some machine sends traffic over the second network.
func (c *faultLab) diverted() bool {
	return slices.ContainsFunc(threeMachines, func(m string) bool {
		routes, err := exec.Command("ip", "-n", c.ns(m), "route", "show", "proto", "116").Output()
		return err != nil || len(routes) > 0
	})
}

// waiting is how long the writer has had no answer.
func (w *writer) waiting() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return time.Since(w.last)
}

// once makes a cure safe to call twice, and calls it at the end of a test that fails.
func (c *faultLab) once(cure func()) func() {
	cure = sync.OnceFunc(cure)
	c.t.Cleanup(cure)
	return cure
}

// port changes a port of a switch, and returns the function that changes it back.
func (c *faultLab) port(name, broken, repaired string) func() {
	set := func(how string) {
		c.ip(append([]string{"-n", c.ns(labWorld), "link", "set", name}, strings.Fields(how)...)...)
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
		defer c.freeze(c.path(machine, "state", "disks"))()
		time.Sleep(4 * time.Second)
	})
}

// starve leaves the copy on a machine one percent of a CPU.
func (c *faultLab) starve(machine string) func() {
	cage := newCage(c.t, c.pid(machine, "db"))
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
	conn, err := c.dial(lanGuest + ":6379")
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
