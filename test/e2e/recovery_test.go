// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"tandem/client"
	"tandem/internal/base/tier"
)

// recoveries are faults that take more than one step. Each ends with all machines running.
var recoveries = []struct {
	name  string
	roles []string
	play  func(c *faultLab, what, machine string)
}{
	{"state from an old backup", []string{asPrimary, asBackup, asWitness}, (*faultLab).restoreOldState},
	{"data drive is not mounted", []string{asPrimary, asBackup}, (*faultLab).bootUnmounted},
	{"clock was ahead", []string{asPrimary, asBackup, asWitness}, (*faultLab).postdateCertificate},
	{"another VM with a small MTU", []string{asPrimary}, (*faultLab).addSmallVM},
	{"last server", []string{asPrimary, asBackup}, (*faultLab).leaveLast},
}

// After each of these faults the VM is protected again, and its client has lost neither a write nor its connection.
func TestRecoveries(t *testing.T) {
	tier.Trial(t)
	c := newFaultLab(t, faultLabParts{})
	only := regexp.MustCompile(os.Getenv("TANDEM_FAULT"))
	for _, m := range recoveries {
		for _, role := range m.roles {
			if what := m.name + " on the " + role; only.MatchString(what) {
				machine := roles(c.well())[role]
				c.w.gap()
				m.play(c, what, machine)
				c.well()
				c.served(what)
				t.Logf("%s: the client waited %v", what, c.w.gap().Round(10*time.Millisecond))
			}
		}
	}
	c.finish()
}

// halt ends all processes of a machine at once. Its file systems stay mounted.
func (c *faultLab) halt(machine string) {
	for _, pid := range c.pids(machine) {
		_ = unix.Kill(pid, unix.SIGSTOP) // it may have ended
	}
	c.crash(machine)
	c.must(os.RemoveAll(c.path(machine, "run")))
}

// restoreOldState saves a machine's state without its disks, lets the cluster move on, and puts that state back.
func (c *faultLab) restoreOldState(_, machine string) {
	state, archive := c.path(machine, "state"), c.path("state.tar")
	c.halt(machine)
	c.run("tar", "-C", state, "--exclude", "./disks", "--sparse", "-cf", archive, ".")
	c.startDaemon(machine)
	c.well()
	c.halt(machine)
	c.run("find", state, "-mindepth", "1", "-maxdepth", "1", "!", "-name", "disks", "-exec", "rm", "-r", "{}", "+")
	c.run("tar", "-C", state, "-xf", archive)
	c.startDaemon(machine)
}

func (c *faultLab) bootUnmounted(what, machine string) {
	disks, other := c.path(machine, "state", "disks"), elsewhere(machine, threeMachines[:2])
	c.halt(machine)
	c.until("the drive is unmounted", time.Minute, func() bool { return unix.Unmount(disks, 0) == nil })
	c.startDaemon(machine)
	c.awaitStatus(what, other, "is not mounted")
	c.served(what)
	if written, err := os.ReadDir(c.path(machine, "state", "disks", "db")); len(written) > 0 {
		c.fatalf("%s: the root file system got %v (%v)", what, written, err)
	}
	c.run("mount", "-o", "loop,noinit_itable", c.path(machine+"-disks.ext4"), disks)
}

// postdateCertificate gives a machine the certificate that it would have got while a clock was months ahead.
func (c *faultLab) postdateCertificate(_, machine string) {
	c.halt(machine)
	ca, err := tls.LoadX509KeyPair(c.path("a", "state", "pki", "ca.pem"), c.path("a", "state", "pki", "ca.key"))
	c.must(err)
	file := c.path(machine, "state", "pki", "node.pem")
	own, err := tls.LoadX509KeyPair(file, c.path(machine, "state", "pki", "node.key"))
	c.must(err)
	own.Leaf.NotBefore, own.Leaf.NotAfter = own.Leaf.NotBefore.AddDate(0, 4, 0), own.Leaf.NotAfter.AddDate(0, 4, 0)
	der, err := x509.CreateCertificate(rand.Reader, own.Leaf, ca.Leaf, own.Leaf.PublicKey, ca.PrivateKey)
	c.must(err)
	c.must(os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600))
	c.startDaemon(machine)
	c.until("etcd has all its members again", 2*time.Minute, func() bool {
		info, err := client.NewClient(c.path(machine, "run")).Info(c.t.Context())
		return err == nil && info.Heard == len(threeMachines)
	})
}

// addSmallVM starts a VM with a small MTU beside the database, and has the cluster move one of the two away.
// The database must still get full frames after it has been on both servers.
func (c *faultLab) addSmallVM(what, machine string) {
	c.network = "tap:small0,bridge=br0,mtu=1400"
	c.create("small", guest(c.t), "--host", machine, "--disk", "replicated")
	c.network = lanNetwork
	c.protected("small")
	c.ask("a", "cluster", "rebalance")
	if db, small := c.protected("db"), c.protected("small"); db.Primary.Node == small.Primary.Node {
		c.fatalf("%s: both primaries are on %s after tandem cluster rebalance", what, db.Primary.Node)
	}
	for range 2 {
		c.ask("a", "ft", "test-failover", "db", "--yes")
		c.well()
		c.must(c.echo(8000))
	}
	c.ask("a", "delete", "small", "--delete-disks")
}

// leaveLast takes the witness and then the other server away from a machine.
func (c *faultLab) leaveLast(what, machine string) {
	other := elsewhere(machine, threeMachines[:2])
	c.halt("w")
	c.awaitStatus(what, machine, "witness w is down")
	c.halt(other)
	c.until(what+": the status gives the remedy", time.Minute, func() bool {
		here, err := client.NewClient(c.path(machine, "run")).Here(c.t.Context())
		return err == nil && slices.ContainsFunc(here, func(v client.VMInfo) bool { return !v.Protected && strings.Contains(v.Detail, "tandem cluster dead") })
	})
	c.ask(machine, "cluster", "dead", other, "w", "--yes")
	c.served(what)
	c.startDaemon(other)
	c.startDaemon("w")
}

func (c *faultLab) awaitStatus(what, asked, part string) {
	c.t.Helper()
	c.until(what+": the status says "+part, 2*time.Minute, func() bool { v := c.vm(asked, "db"); return !v.Protected && strings.Contains(v.Detail, part) })
}
