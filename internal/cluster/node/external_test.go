// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/certs"
	"tandem/internal/base/child"
	"tandem/internal/base/testhook"
	"tandem/internal/cluster"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
)

// Daemons and members of etcd mostly wait for each other: those of all tests do so at once.
func TestMain(m *testing.M) {
	testhook.NoSync = true
	os.Exit(m.Run())
}

// ports finds n free ports in a row.
func ports(t *testing.T, n int) int {
	t.Helper()
	allotted.Lock()
	defer allotted.Unlock()
	for {
		first, err := child.FreePorts(n)
		if err != nil {
			t.Fatal(err)
		}
		if !slices.ContainsFunc(allotted.list, func(g [2]int) bool { return first < g[1] && g[0] < first+n }) {
			allotted.list = append(allotted.list, [2]int{first, first + n})
			return first
		}
	}
}

// allotted are the ports of all tests that run.
var allotted struct {
	sync.Mutex
	list [][2]int
}

// runDaemon runs a node in a folder until the test ends, or stop is called.
func runDaemon(t *testing.T, dir, name string) (c *client.Client, stop func()) {
	t.Helper()
	n, err := New(local.Options{State: filepath.Join(dir, name, "s"), Run: filepath.Join(dir, name, "r"), Memory: 1 << 30, Versions: []uint32{1}, Calm: 5 * time.Second, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	stop = func() {
		cancel()
		if err := <-done; err != nil && !errors.Is(err, etcd.ErrOut) {
			t.Error(err)
		}
		done <- nil
	}
	t.Cleanup(stop)
	c = client.NewClient(filepath.Join(dir, name, "r"))
	recordstest.Eventually(t, "the daemon answers", func() bool { _, err := c.Info(t.Context()); return err == nil })
	return c, stop
}

// Two nodes share an etcd that is not theirs: the first founds the cluster there, the
// second joins by the token and gets all that it needs. A token that is not known, a
// name that is taken and an etcd that holds another cluster are refused. A daemon that
// is started again is a member as before. Without etcd nothing is answered but why.
func TestExternal(t *testing.T) {
	t.Parallel()
	dir, err := os.MkdirTemp("", "tdm")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) }) // after the daemons have stopped, because etcd exits without its files
	pki := filepath.Join(dir, "pki")
	ca, err := certs.NewCA("etcd's own")
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(ca.Save(pki), ca.SaveHost(pki, "etcd", net.IPv4(127, 0, 0, 1))); err != nil {
		t.Fatal(err)
	}
	at := ports(t, 2)
	url := func(i int) string {
		return "https://" + (&net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: at + i}).String()
	}
	file := func(name string) string { return filepath.Join(pki, name) }
	srv, err := etcd.Serve(t.Context(), etcd.ServerConfig{Name: "e", Dir: filepath.Join(dir, "etcd"), Client: url(0), Peer: url(1),
		CA: file("ca.pem"), Cert: file("etcd.pem"), Key: file("etcd.key"), Members: "e=" + url(1), Cluster: "x", Quota: 8 << 20, NoSync: true, Log: file("log")})
	if err != nil {
		t.Fatal(err)
	}
	closed := false
	defer func() {
		if !closed {
			srv.Close()
		}
	}()
	ctx := t.Context()
	init := client.InitRequest{Name: "a", Address: "127.0.0.1", Port: ports(t, 3), Etcd: []string{url(0)}, EtcdCA: file("ca.pem"), EtcdCert: file("etcd.pem"), EtcdKey: file("etcd.key")}
	a, stopA := runDaemon(t, dir, "a")
	token, err := a.Init(ctx, init)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := a.Init(ctx, init); err == nil || !strings.Contains(err.Error(), "already") {
		t.Errorf("a second init: %v", err)
	}
	b, _ := runDaemon(t, dir, "b")
	if _, err := b.Init(ctx, init); err == nil || !strings.Contains(err.Error(), "another tandem cluster") {
		t.Errorf("init on an etcd that is taken: %v", err)
	}
	tok, _ := client.ParseJoinToken(token)
	tok.Secret = "guessed"
	join := client.JoinRequest{Token: tok.String(), Name: "b", Address: "127.0.0.1", Port: ports(t, 3)}
	if err := b.Join(ctx, join); err == nil || !strings.Contains(err.Error(), "token is unknown") {
		t.Errorf("a guessed secret: %v", err)
	}
	join.Token, join.Name = token, "a"
	if err := b.Join(ctx, join); err == nil || !strings.Contains(err.Error(), "already") {
		t.Errorf("a name that is taken: %v", err)
	}
	join.Name = "b"
	if err := b.Join(ctx, join); err != nil {
		t.Fatal(err)
	}
	up := func(c *client.Client, want int) func() bool {
		return func() bool {
			list, err := c.Nodes(ctx)
			n := 0
			for _, h := range list {
				if h.State == "up" {
					n++
				}
			}
			return err == nil && n == want
		}
	}
	recordstest.Eventually(t, "both are up", up(a, 2))
	stopA()
	recordstest.Eventually(t, "one is down", up(b, 1))
	a, _ = runDaemon(t, dir, "a")
	recordstest.Eventually(t, "both are up again", up(b, 2))

	// A new CA makes new certificates for both, the second's by the first, which has its key.
	keys := func() (list []string) { // of a and b
		nodes, err := b.Nodes(ctx)
		for _, h := range nodes {
			list = append(list, h.Certificate.Key)
		}
		if err != nil || len(list) < 2 {
			t.Fatalf("keys %v, %v", list, err)
		}
		return list
	}
	before := keys()
	if err := a.Rotate(ctx); err != nil {
		t.Fatal(err)
	}
	forgotten := func() bool {
		list, err := b.Certificates(ctx)
		return err == nil && !slices.ContainsFunc(list, func(i client.CertificateInfo) bool { return i.Under })
	}
	recordstest.Eventually(t, "the CA before is forgotten", forgotten)
	if now := keys(); now[0] == before[0] || now[1] == before[1] {
		t.Errorf("keys %v became %v", before, now)
	}
	token, err = b.Token(ctx)
	if err != nil {
		t.Fatal(err)
	}
	c, _ := runDaemon(t, dir, "c")
	if err := c.Join(ctx, client.JoinRequest{Token: token, Name: "c", Address: "127.0.0.1", Port: ports(t, 3)}); err != nil {
		t.Errorf("a host does not join by the new CA: %v", err)
	}
	recordstest.Eventually(t, "three are up", up(a, 3))
	before = keys()
	if err := a.Revoke(ctx, "c"); err != nil { // though it is heard
		t.Error(err)
	}
	recordstest.Eventually(t, "the CA before is forgotten again", forgotten)
	if now := keys(); now[0] == before[0] || now[1] == before[1] {
		t.Errorf("keys %v became %v", before, now)
	}

	// What is wanted is shared, and events are kept.
	if err := b.Create(ctx, client.CreateRequest{Name: "vm", FT: true, Spec: client.Spec{Kernel: "/Image", CPUs: 1, Memory: 1 << 28}}); err != nil {
		t.Fatal(err)
	}
	recordstest.Eventually(t, "the VM is planned for", func() bool {
		v, err := a.VM(ctx, "vm")
		return err == nil && v.Status == cluster.NotRunning.String() && v.FT
	})
	if list, err := a.Events(ctx, "vm"); err != nil || len(list) != 2 || list[0].Node != "b" || !strings.Contains(list[1].Text, "has the kernel /Image") {
		t.Errorf("events %v, %v", list, err)
	}
	cpus, memory := 2, int64(1<<29)
	if err := a.ChangeVM(ctx, "vm", client.VMChange{CPUs: &cpus, Memory: &memory}); err != nil {
		t.Error(err)
	}
	if v, err := b.VM(ctx, "vm"); err != nil || v.Spec.CPUs != cpus || v.Spec.Memory != memory || v.Running != nil {
		t.Errorf("with another size: %+v, %v", v, err)
	}
	if cpus = 1000; a.ChangeVM(ctx, "vm", client.VMChange{CPUs: &cpus}) == nil {
		t.Error("a machine of 1000 CPUs")
	}
	backup, err := b.Backup(ctx)
	if err != nil || len(backup.VMs) != 1 {
		t.Fatalf("a backup of %d VMs, %v", len(backup.VMs), err)
	}
	again := client.RestoreRequest{Cluster: backup.Cluster, Start: true, VM: &backup.VMs[0]}
	if err := a.Restore(ctx, again); err == nil || !strings.Contains(err.Error(), "already") {
		t.Errorf("a VM that is there is restored: %v", err)
	}
	remove := func() {
		if err := a.Delete(client.Confirmed(ctx), "vm"); err != nil {
			t.Error(err)
		}
	}
	remove()
	if err := a.Restore(ctx, again); err != nil {
		t.Error(err)
	}
	if v, err := b.VM(ctx, "vm"); err != nil || v.Spec.CPUs != 2 || v.Power || !v.FT {
		t.Errorf("restored: %+v, %v", v, err)
	}
	remove()
	if list, err := b.VMs(ctx); err != nil || len(list) != 0 {
		t.Errorf("VMs %v, %v", list, err)
	}
	fillUp(t, filepath.Join(dir, "b", "s"))
	recordstest.Eventually(t, "it is told that no claim could be entered", func() bool {
		i, err := b.Info(ctx)
		return err == nil && strings.Contains(i.Trouble, "out of space") && strings.Contains(i.Trouble, "alarm disarm")
	})
	closed = true
	srv.Close()
	recordstest.Eventually(t, "the trouble is told", func() bool { i, err := b.Info(ctx); return err == nil && i.Trouble != "" })
	if _, err := b.VMs(ctx); err == nil {
		t.Error("VMs are listed without etcd")
	}
}

// fillUp writes to the etcd of a daemon's cluster until it is out of space.
func fillUp(t *testing.T, state string) {
	t.Helper()
	c := connect(t, state)
	var err error
	for tries := 0; (err == nil || records.Silent(err)) && tries < 100; tries++ { // on a busy machine, such a large write can time out
		err = c.AddEvent(t.Context(), "vm", client.Event{Time: time.Now(), Text: strings.Repeat("x", 1<<19)})
	}
	if !errors.Is(err, etcd.ErrFull) {
		t.Fatal(err)
	}
}

// Prometheus gets the numbers of the newest look.
func TestMetrics(t *testing.T) {
	addr := (&net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: ports(t, 1)}).String()
	n, err := New(local.Options{State: t.TempDir(), Run: t.TempDir(), Metrics: addr, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	s := &registry.Snapshot{Claims: map[string]registry.Claim{"web": {Owner: "P", Node: "e"}}, Nodes: []client.Node{{Name: "a"}}, Alive: map[string]registry.Alive{"a": {}}}
	n.records.SetSettings(&local.Settings{Name: "a"})
	n.records.SetVotes(t.Context(), records.Votes{Up: map[string]bool{"a": true, "b": true, "c": true, "d": false}}, nil)
	n.records.SetNewest(s)
	n.health.View.Store(judge.SurveyOf(s, time.Now()).View([]registry.VMInfo{{Name: "web", Protected: true}}, n.health.Voters()))
	fakeCopy(t, n, control.Status{State: control.Protected, LagSeconds: 0.5})
	srv, err := n.serveMetrics(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer n.local.Wait()
	defer srv.Close()
	resp, err := http.Get("http://" + addr + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, _ := io.ReadAll(resp.Body)
	for _, want := range []string{`tandem_protected{vm="web"} 1`, `tandem_execution_lag_seconds{vm="web"} 0.5`, `tandem_host_up{host="a"} 1`,
		"tandem_etcd_voters 4", "tandem_etcd_voters_heard 3", "tandem_cluster_followed 0", `tandem_log_sent_bytes_total{vm="web"} 0`, `tandem_failovers_total{vm="web"} 0`,
		`tandem_output_delay_seconds{vm="web"} 0`, `tandem_state_hash_mismatches_total{vm="web"} 0`} {
		if !strings.Contains(string(b), want+"\n") {
			t.Errorf("no %s in\n%s", want, b)
		}
	}
}

// unstarted returns a daemon that does not run.
func unstarted(t *testing.T) *Node {
	t.Helper()
	n, err := New(local.Options{State: t.TempDir(), Run: t.TempDir(), Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	return n
}
