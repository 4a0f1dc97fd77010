// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package cluster

import (
	"crypto/tls"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/certs"
	"tandem/internal/base/tier"
	"tandem/internal/host/volume"
	"tandem/test/lab"
)

// shows reports whether etcd on a host lets in who comes from another host with the
// certificate in a folder. In TLS 1.3 a server refuses after the handshake: so something
// is asked.
func shows(l *lab.Lab, pki, from, to string) bool {
	l.T.Helper()
	pair, err := tls.LoadX509KeyPair(filepath.Join(pki, "node.pem"), filepath.Join(pki, "node.key"))
	if err != nil {
		l.T.Fatal(err)
	}
	var raw net.Conn
	l.Until(to+" is reached from "+from, time.Minute, func() bool { // whose network may be back since a moment
		raw, err = l.DialFrom(from, to)
		return err == nil
	})
	defer raw.Close()
	raw.SetDeadline(time.Now().Add(10 * time.Second))
	c := tls.Client(raw, &tls.Config{Certificates: []tls.Certificate{pair}, InsecureSkipVerify: true, NextProtos: []string{"h2"}})
	if c.Handshake() != nil {
		return false
	}
	_, err = c.Read(make([]byte, 1)) // HTTP/2's server speaks first
	return err == nil
}

// worldCertificates makes those of a store and a switch, and of replicas as their clients,
// which have a user of their own.
func worldCertificates(t *testing.T) (dir string) {
	t.Helper()
	dir = t.TempDir()
	ca, err := certs.NewCA("world")
	if err == nil {
		err = ca.SaveStandard(dir, []string{"10.99.0.1"})
	}
	if err == nil {
		err = errors.Join(os.Chmod(filepath.Dir(dir), 0o711), os.Chmod(dir, 0o711))
	}
	if err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("chown", lab.ReplicaUser, filepath.Join(dir, "client-key.pem")).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return dir
}

// A running VM's disk moves to a store with TLS, whose certificates neither of its confined copies was started with. The copy that
// takes over afterwards opens that store too.
func TestMoveToStoreWithTLS(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	img, world := lab.Guest(t), worldCertificates(t)
	key := filepath.Join(world, "client-key.pem")
	if out, err := exec.Command("chown", lab.ReplicaUser+":", key).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	hosts := []string{"n1", "n2", "n3"}
	l := lab.New(t, hosts...)
	l.Must(errors.Join(os.Chown(key, 0, -1), os.Chmod(key, 0o640))) // only its group can read it
	l.TLS = world
	l.MakeCluster(img, hosts...)
	l.Ask("n1", "create", "web", "--image", lab.Guest(t), "--memory", "256M", "--ft", "--start", "--disk", "replicated", "--network", "none")
	protected := func(epoch uint64) (v client.VMInfo) {
		t.Helper()
		l.Until("protected", 3*time.Minute, func() bool { v = l.VM("n1", "web"); return v.Protected && v.Epoch >= epoch })
		return v
	}
	protected(1)
	to := "nbds://10.99.0.1:10809/web?tls-certificates=" + world
	l.Ask("n1", "disk", "move", "web", "0", to, "--yes")
	v := protected(1)
	l.Ask("n1", "ft", "test-failover", "web", "--yes")
	if v = protected(v.Epoch + 1); volume.Parse(v.Spec.Disks[0]).Address() != to {
		t.Errorf("the disk is %s", v.Spec.Disks[0])
	}
}

// A cluster gets a new CA while a protected VM runs: a client notices nothing, a
// certificate of before is worth nothing, and the copies, which run on, can claim and be
// cloned. Store and switch want TLS, with a CA of their own. Then a host is revoked: it is out
// at once. All that time certificates are good for two minutes only, and renewed. For a host
// that was cut off see TestRotation of tandem/node.
func TestCertificates(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	img, world := lab.Guest(t), worldCertificates(t)
	hosts := []string{"n1", "n2", "n3"}
	l := lab.New(t, hosts...)
	l.TLS, l.NodeFlags = world, []string{"--certificate-life=2m"}
	l.MakeCluster(img, hosts...)
	l.Ask("n1", "create", "web", "--image", img, "--memory", "256M", "--ft", "--start", "--host", "n1",
		"--disk", "nbds://10.99.0.1:10809/web?tls-certificates="+world, "--network", "switch:10.99.0.1:7077?tls-certificates="+world, "--timeout", "1s")
	protected := func() (v client.VMInfo) {
		t.Helper()
		l.Until("protected", 3*time.Minute, func() bool { v = l.VM("n1", "web"); return v.Protected })
		return v
	}
	w := lab.StartCalm(l.Database())
	v := protected()
	if events := l.Ask("n1", "events", "web"); strings.Contains(events, "refused") {
		t.Errorf("the first backup, of a cluster that was just made, is not known to its primary:\n%s", events)
	}
	epoch := v.Epoch
	third := "n3"
	for _, h := range []string{"n1", "n2"} {
		if h != v.Primary.Node && h != v.Backup.Node {
			third = h
		}
	}
	stolen := l.Path("stolen")
	if out, err := exec.Command("cp", "-r", l.Path(third, "state", "pki"), stolen).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	etcd := map[string]string{"n1": "10.99.0.11:7370", "n2": "10.99.0.12:7370", "n3": "10.99.0.13:7370"}[v.Primary.Node]
	if !shows(l, stolen, third, etcd) {
		t.Fatalf("%s's certificate is refused while it is good", third)
	}

	begin := time.Now()
	l.Ask(v.Primary.Node, "cluster", "certificates", "rotate")
	t.Logf("the old CA was forgotten %v after the command; the client waited %v", time.Since(begin).Round(time.Second), w.Gap().Round(time.Millisecond))
	if shows(l, stolen, third, etcd) {
		t.Error("a certificate of the CA before is good still")
	}
	if now := l.VM(v.Primary.Node, "web"); now.Epoch != epoch {
		t.Errorf("epoch %d became %d", epoch, now.Epoch)
	}
	protected()
	l.StartFlight(third, "web").Interrupt() // A recorder needs the certificates that the primary has now.

	l.Ask(v.Primary.Node, "ft", "test-failover", "web", "--yes")
	v = protected()
	t.Logf("epoch %d after a failover with new certificates; the client waited %v", v.Epoch, w.Gap().Round(time.Millisecond))

	out := v.Backup.Node
	l.Ask(v.Primary.Node, "cluster", "evacuate", out)
	l.Until("no copy is on "+out, time.Minute, func() bool {
		v = l.VM("n1", "web")
		return v.Protected && v.Backup.Node != out && v.Primary.Node != out
	})
	etcd = map[string]string{"n1": "10.99.0.11:7370", "n2": "10.99.0.12:7370", "n3": "10.99.0.13:7370"}[v.Primary.Node]
	begin = time.Now()
	l.AskUntilAccepted(v.Primary.Node, "cluster", "certificates", "revoke", out) // refused until the dismissed backup has ended
	t.Logf("%s was revoked within %v; the client waited %v", out, time.Since(begin).Round(time.Second), w.Gap().Round(time.Millisecond))
	if shows(l, l.Path(out, "state", "pki"), out, etcd) {
		t.Errorf("%s was revoked, and is let in", out)
	}
	if consoleLine(l, v.Primary.Node, "nodes", out) != "" {
		t.Errorf("%s is of the cluster still", out)
	}
	if acked, err := w.End(); err != nil {
		l.Fatalf("%v", err)
	} else {
		t.Logf("%d writes, none lost, one connection", acked)
	}
}
