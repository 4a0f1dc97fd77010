// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package failover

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
	"tandem/test/lab"
)

// recoveries are faults that take more than one step. Each ends with all machines running.
var recoveries = []struct {
	name  string
	roles []string
	play  func(c *faultLab, what, machine string)
}{
	{"state from an old backup", []string{lab.AsPrimary, lab.AsBackup, lab.AsWitness}, (*faultLab).restoreOldState},
	{"data drive is not mounted", []string{lab.AsPrimary, lab.AsBackup}, (*faultLab).bootUnmounted},
	{"clock was ahead", []string{lab.AsPrimary, lab.AsBackup, lab.AsWitness}, (*faultLab).postdateCertificate},
	{"another VM with a small MTU", []string{lab.AsPrimary}, (*faultLab).addSmallVM},
	{"last server", []string{lab.AsPrimary, lab.AsBackup}, (*faultLab).leaveLast},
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
				c.w.Gap()
				m.play(c, what, machine)
				c.well()
				c.served(what)
				t.Logf("%s: the client waited %v", what, c.w.Gap().Round(10*time.Millisecond))
			}
		}
	}
	c.finish()
}

// halt ends all processes of a machine at once. Its file systems stay mounted.
func (c *faultLab) halt(machine string) {
	for _, pid := range c.PIDs(machine) {
		_ = unix.Kill(pid, unix.SIGSTOP) // it may have ended
	}
	c.Crash(machine)
	c.Must(os.RemoveAll(c.Path(machine, "run")))
}

// restoreOldState saves a machine's state without its disks, lets the cluster move on, and puts that state back.
func (c *faultLab) restoreOldState(_, machine string) {
	state, archive := c.Path(machine, "state"), c.Path("state.tar")
	c.halt(machine)
	c.Run("tar", "-C", state, "--exclude", "./disks", "--sparse", "-cf", archive, ".")
	c.StartDaemon(machine)
	c.well()
	c.halt(machine)
	c.Run("find", state, "-mindepth", "1", "-maxdepth", "1", "!", "-name", "disks", "-exec", "rm", "-r", "{}", "+")
	c.Run("tar", "-C", state, "-xf", archive)
	c.StartDaemon(machine)
}

func (c *faultLab) bootUnmounted(what, machine string) {
	disks, other := c.Path(machine, "state", "disks"), lab.Elsewhere(machine, lab.ThreeMachines[:2])
	c.halt(machine)
	c.Until("the drive is unmounted", time.Minute, func() bool { return unix.Unmount(disks, 0) == nil })
	c.StartDaemon(machine)
	c.awaitStatus(what, other, "is not mounted")
	c.served(what)
	if written, err := os.ReadDir(c.Path(machine, "state", "disks", "db")); len(written) > 0 {
		c.Fatalf("%s: the root file system got %v (%v)", what, written, err)
	}
	c.Run("mount", "-o", "loop,noinit_itable", c.Path(machine+"-disks.ext4"), disks)
}

// postdateCertificate gives a machine the certificate that it would have got while a clock was months ahead.
func (c *faultLab) postdateCertificate(_, machine string) {
	c.halt(machine)
	ca, err := tls.LoadX509KeyPair(c.Path("a", "state", "pki", "ca.pem"), c.Path("a", "state", "pki", "ca.key"))
	c.Must(err)
	file := c.Path(machine, "state", "pki", "node.pem")
	own, err := tls.LoadX509KeyPair(file, c.Path(machine, "state", "pki", "node.key"))
	c.Must(err)
	own.Leaf.NotBefore, own.Leaf.NotAfter = own.Leaf.NotBefore.AddDate(0, 4, 0), own.Leaf.NotAfter.AddDate(0, 4, 0)
	der, err := x509.CreateCertificate(rand.Reader, own.Leaf, ca.Leaf, own.Leaf.PublicKey, ca.PrivateKey)
	c.Must(err)
	c.Must(os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600))
	c.StartDaemon(machine)
	c.Until("etcd has all its members again", 2*time.Minute, func() bool {
		info, err := client.NewClient(c.Path(machine, "run")).Info(c.T.Context())
		return err == nil && info.Heard == len(lab.ThreeMachines)
	})
}

// addSmallVM starts a VM with a small MTU beside the database, and has the cluster move one of the two away.
// The database must still get full frames after it has been on both servers.
func (c *faultLab) addSmallVM(what, machine string) {
	c.Network = "tap:small0,bridge=br0,mtu=1400"
	c.Create("small", lab.Guest(c.T), "--host", machine, "--disk", "replicated")
	c.Network = lab.LANNetwork
	c.Protected("small")
	c.Ask("a", "cluster", "rebalance")
	if db, small := c.Protected("db"), c.Protected("small"); db.Primary.Node == small.Primary.Node {
		c.Fatalf("%s: both primaries are on %s after tandem cluster rebalance", what, db.Primary.Node)
	}
	for range 2 {
		c.Ask("a", "ft", "test-failover", "db", "--yes")
		c.well()
		c.Must(c.echo(8000))
	}
	c.Ask("a", "delete", "small", "--delete-disks", "--yes")
}

// leaveLast takes the witness and then the other server away from a machine.
func (c *faultLab) leaveLast(what, machine string) {
	other := lab.Elsewhere(machine, lab.ThreeMachines[:2])
	c.Ask(machine, "cluster", "set", "--tie-breaker=false") // or a primary might not wait
	c.halt("w")
	c.awaitStatus(what, machine, "witness w is down")
	c.halt(other)
	c.Until(what+": the status gives the remedy", time.Minute, func() bool {
		here, err := client.NewClient(c.Path(machine, "run")).Here(c.T.Context())
		return err == nil && slices.ContainsFunc(here, func(v client.VMInfo) bool { return !v.Protected && strings.Contains(v.Detail, "tandem cluster dead") })
	})
	c.Ask(machine, "cluster", "dead", other, "w", "--yes")
	c.served(what)
	c.AskUntilAccepted(machine, "cluster", "set", "--tie-breaker")
	c.StartDaemon(other)
	c.StartDaemon("w")
}

func (c *faultLab) awaitStatus(what, asked, part string) {
	c.T.Helper()
	c.Until(what+": the status says "+part, 2*time.Minute, func() bool { v := c.VM(asked, "db"); return !v.Protected && strings.Contains(v.Detail, part) })
}
