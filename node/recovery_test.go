// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/etcd"
	"tandem/host/certs"
	"tandem/host/control"
	"tandem/registry"
)

// trio is two servers, a and b, and a witness w, whose daemons can be stopped and started.
type trio struct {
	*testing.T
	dir     string
	port    int
	clients map[string]*Client
	stops   map[string]func()
}

func newTrio(t *testing.T) *trio {
	dir, err := os.MkdirTemp("", "tdm")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	c := &trio{t, dir, ports(t, 3), map[string]*Client{}, map[string]func(){}}
	c.start("a", "b", "w")
	_, err = c.clients["a"].Init(t.Context(), InitRequest{Name: "a", Address: "127.0.0.1", Port: c.port})
	c.must(err)
	c.join("b")
	c.join("w")
	c.whole()
	return c
}

func (c *trio) must(errs ...error) {
	c.Helper()
	if err := errors.Join(errs...); err != nil {
		c.Fatal(err)
	}
}

func (c *trio) state(host string) string { return filepath.Join(c.dir, host, "s") }

func (c *trio) start(hosts ...string) {
	for _, host := range hosts {
		opt := Options{State: c.state(host), Run: filepath.Join(c.dir, host, "r"), Witness: host == "w", Memory: 1 << 30, Versions: []uint32{1}, Calm: time.Hour, Log: slog.New(slog.DiscardHandler)}
		ctx, cancel := context.WithCancel(context.Background())
		done := make(chan struct{})
		go func() {
			defer close(done)
			if err := Serve(ctx, opt); err != nil && ctx.Err() == nil {
				c.Errorf("the daemon on %s: %v", host, err)
			}
		}()
		c.clients[host], c.stops[host] = NewClient(opt.Run), func() { cancel(); <-done }
		c.Cleanup(c.stops[host])
		eventually(c.T, "the daemon answers", func() bool { _, err := c.clients[host].Info(ctx); return err == nil })
	}
}

func (c *trio) join(host string) {
	c.Helper()
	address := fmt.Sprintf("127.0.0.%d", 1+strings.Index("abw", host))
	eventually(c.T, host+" joins", func() bool { // a removal replaces the CA, and with it the tokens
		var token tokenAnswer
		return c.clients["a"].call(c.Context(), "POST", "/cluster/token", nil, &token) == nil &&
			c.clients[host].Join(c.Context(), JoinRequest{Token: token.Token, Name: host, Address: address, Port: c.port}) == nil
	})
}

// whole waits until each of the three hears three voters.
func (c *trio) whole() {
	c.Helper()
	for host, client := range c.clients {
		eventually(c.T, host+" hears three voters", func() bool {
			i, err := client.Info(c.Context())
			return err == nil && i.Voters == 3 && i.Heard == 3 && i.Trouble == ""
		})
	}
}

func (c *trio) create(vm string) {
	c.Helper()
	eventually(c.T, vm+" is created", func() bool {
		_ = c.clients["a"].Create(c.Context(), CreateRequest{Name: vm, Spec: registry.Spec{Kernel: "/Image", CPUs: 1, Memory: 1 << 28}})
		return c.knows("a", vm)
	})
}

func (c *trio) knows(host, vm string) bool {
	_, err := c.clients[host].VM(c.Context(), vm)
	return err == nil
}

// The last server continues once both other machines are confirmed to be off, even if its daemon was
// restarted without a quorum. The others return together, and adopt its state instead of outvoting it.
func TestLastServer(t *testing.T) {
	t.Parallel()
	c, ctx := newTrio(t), t.Context()
	a := c.clients["a"]
	if got, err := a.Continue(ctx, ContinueRequest{Off: []string{"b", "w"}, AcceptRisk: true}); err == nil && !got.Quorum {
		t.Fatalf("a continues alone although the others answer: %+v", got)
	}
	for _, host := range []string{"w", "b", "a"} {
		c.stops[host]()
	}
	c.start("a")
	eventually(t, "a asks for a confirmation", func() bool {
		_, err := a.Continue(ctx, ContinueRequest{Off: []string{"b", "w"}})
		return err != nil && strings.Contains(err.Error(), "--yes")
	})
	if got, err := a.Continue(ctx, ContinueRequest{Off: []string{"w"}, AcceptRisk: true}); err != nil || !slices.Equal(got.Unconfirmed, []string{"b"}) {
		t.Fatalf("with b unconfirmed: %+v, %v", got, err)
	}
	if got, err := a.Continue(ctx, ContinueRequest{Off: []string{"b"}, AcceptRisk: true}); err != nil || got.Quorum || got.Unconfirmed != nil {
		t.Fatalf("with both confirmed: %+v, %v", got, err)
	}
	c.create("later")
	c.start("b", "w")
	c.whole()
	eventually(t, "b and w know what a did alone", func() bool { return c.knows("b", "later") && c.knows("w", "later") })
}

// A machine whose state is restored from a backup catches up, and so does one that has lost etcd's data.
// A host that was removed says so, and joins again after it has left, with its disks.
func TestRestoredMachine(t *testing.T) {
	t.Parallel()
	c, ctx := newTrio(t), t.Context()
	old := filepath.Join(c.dir, "old")
	c.stops["w"]()
	c.must(os.CopyFS(old, os.DirFS(c.state("w"))))
	c.start("w")
	c.create("later")
	c.whole()
	c.stops["w"]()
	c.must(os.RemoveAll(c.state("w")), os.Rename(old, c.state("w")))
	c.start("w")
	c.whole()

	c.stops["b"]()
	c.must(os.RemoveAll(filepath.Join(c.state("b"), etcdDir)))
	c.start("b")
	c.whole()

	c.stops["b"]()
	eventually(t, "b is removed", func() bool { return c.clients["a"].ForceRemoveNode(ctx, "b", true) == nil })
	kept := filepath.Join(c.state("b"), disksDir, "kept")
	c.must(os.WriteFile(kept, nil, 0o600))
	c.start("b")
	c.must(c.clients["b"].Leave(ctx))
	eventually(t, "b has left", func() bool { i, err := c.clients["b"].Info(ctx); return err == nil && i.Name == "" })
	c.join("b")
	eventually(t, "b knows the VM", func() bool { return c.knows("b", "later") })
	_, err := os.Stat(kept)
	c.must(err)
}

// A copy that waits for a claim is shown as such, whatever its role.
func TestWaitingStatus(t *testing.T) {
	n := &Node{set: &settings{Name: "a"}}
	for st, waits := range map[[2]string]bool{{rolePrimary, "Claiming"}: true, {roleBackup, "Claiming"}: true, {rolePrimary, "Solo"}: false, {roleBackup, "Replaying"}: false} {
		i := n.infoHere(&process{VM: "db", status: control.Status{Role: st[0], State: st[1]}})
		if strings.Contains(i.Detail, "answers nobody") != waits || waits && i.Primary != nil && i.Primary.State == "running" {
			t.Errorf("%v: %q, primary %+v", st, i.Detail, i.Primary)
		}
	}
}

// A VM whose other host may have continued alone is not restarted here on the strength of a claim.
func TestDoubtedHostIsNotFenced(t *testing.T) {
	n := &Node{set: &settings{Name: "b"}, opt: Options{State: t.TempDir()}}
	if err := saveJSON(filepath.Join(n.opt.State, doubtsFile), []string{"a"}); err != nil {
		t.Fatal(err)
	}
	s := &registry.Snapshot{VMs: []registry.VM{{Name: "db"}}, Claims: map[string]registry.Claim{"db": {Epoch: 3, Owner: "P", Node: "a"}}, States: map[string]registry.State{"db": {}}}
	members, doubts := []etcd.Member{{ID: 1, Name: "a"}, {ID: 2, Name: "b"}, {ID: 3, Name: "w"}}, loadDoubts(n.opt.State)
	for _, heard := range []bool{false, true} {
		n.votes.mayBeAlone = n.noteDoubts(&doubts, members, map[uint64]bool{1: heard, 2: true, 3: true})
		if _, o := n.observe(s, time.Now(), nil); o.VMs[0].Fence != heard {
			t.Errorf("a is heard: %v, but a claim fences it: %v", heard, o.VMs[0].Fence)
		}
	}
}

// A certificate that was issued while the clock was ahead is replaced.
func TestCertificateFromTheFuture(t *testing.T) {
	ca, err := certs.NewCA("test")
	if err != nil {
		t.Fatal(err)
	}
	pem, _, err := ca.Issue(certs.Replica)
	if err != nil {
		t.Fatal(err)
	}
	chain, err := certs.Parse(pem)
	if err != nil {
		t.Fatal(err)
	}
	n, is, trust := &Node{}, identity{leaf: chain[0]}, registry.Trust{CA: ca.CertPEM}
	if !n.good(is, trust) {
		t.Error("a valid certificate is replaced")
	}
	if is.leaf.NotBefore = time.Now().AddDate(0, 4, 0); n.good(is, trust) {
		t.Error("a certificate that is not valid yet is kept")
	}
}

// A host writes no replicated disk while the drive that it had is not mounted, until an operator accepts that.
func TestUnmountedDrive(t *testing.T) {
	n := &Node{opt: Options{State: t.TempDir()}}
	dir := filepath.Join(n.opt.State, disksDir)
	if err := os.Symlink("/proc", dir); err != nil { // another mount, which is only looked at
		t.Fatal(err)
	}
	noteDrive(n.opt.State)
	if err := errors.Join(checkDriveMounted(n.opt.State), os.Remove(dir), os.Mkdir(dir, 0o700)); err != nil {
		t.Fatal(err)
	}
	replicated := registry.Spec{Disks: []registry.Disk{"replicated:0123456789ab"}}
	if err := n.makeDiskDirFor("db", replicated); err == nil || !strings.Contains(err.Error(), "not mounted") {
		t.Errorf("without the drive: %v", err)
	}
	if err := n.makeDiskDirFor("diskless", registry.Spec{}); err != nil {
		t.Error(err)
	}
	_, err := n.postAcceptDrive(nil)
	noteDrive(n.opt.State)
	if err := errors.Join(err, n.makeDiskDirFor("db", replicated)); err != nil {
		t.Errorf("after the operator's word: %v", err)
	}
}

// A new VM adopts the disk of a deleted one, beside a new disk. The image does not overwrite it.
func TestAdoptDisk(t *testing.T) {
	t.Parallel()
	d, ctx := newDisksTest(t), t.Context()
	d.replicatedVM("old", "data")
	disk := d.filled("old").Spec.Disks[0]
	q := CreateRequest{Name: "new", Spec: registry.Spec{Image: d.image("image"), CPUs: 1, Memory: 64 << 20, Disks: []registry.Disk{disk, Replicated}, Sizes: []uint64{0, 2 << 20}}}
	d.refused(d.Create(ctx, q), "belongs to the VM old")
	d.must(d.call(ctx, "DELETE", "/vms/old", nil, nil))
	eventually(t, "old is gone", func() bool { _, err := d.VM(ctx, "old"); return Missing(err) })
	d.must(d.Create(ctx, q))
	v := d.filled("new")
	d.fileHolds(diskFile(d.state, "new", string(v.Spec.Disks[0])), "data")
	if len(v.DiskCopies) != 1 || v.DiskCopies[0].State != DiskCurrent {
		t.Errorf("its copies: %+v", v.DiskCopies)
	}
	eventually(t, "the old name is gone", func() bool { _, err := os.Stat(diskFile(d.state, "old", string(disk))); return err != nil })
}

// The newest whole copy is adopted, and no older one while the newest is out of reach.
func TestNewestLeftover(t *testing.T) {
	const disk = "replicated:0123456789ab"
	copyOf := func(epoch uint64, owner string, incomplete bool) registry.Storage {
		return registry.Storage{VMs: map[string]registry.DiskFiles{"old": {Disks: map[string]registry.DiskFile{disk: {}}, Claims: []registry.Claim{{Epoch: epoch, Owner: owner}}, Incomplete: incomplete}}}
	}
	for name, c := range map[string]struct {
		a, b     registry.Storage
		up, want string
	}{
		"the winner of the claim":   {copyOf(5, "loser", false), copyOf(5, "P", false), "ab", "b"},
		"the later epoch":           {copyOf(2, "P", false), copyOf(3, "P", false), "ab", "b"},
		"the whole copy":            {copyOf(2, "P", false), copyOf(3, "P", true), "ab", "a"},
		"a current copy that is up": {copyOf(5, "P", false), copyOf(5, "P", false), "b", "b"},
		"the newest is down":        {copyOf(2, "P", false), copyOf(5, "P", false), "a", ""},
	} {
		s := &registry.Snapshot{Nodes: []registry.Node{{Name: "a"}, {Name: "b"}}, Alive: map[string]registry.Alive{},
			Claims: map[string]registry.Claim{"old": {Epoch: 5, Owner: "P"}}, Storage: map[string]registry.Storage{"a": c.a, "b": c.b}}
		for _, host := range c.up {
			s.Alive[string(host)] = registry.Alive{}
		}
		if got, err := newestLeftover(s, []string{disk}); got.host != c.want || (err == nil) != (c.want != "") {
			t.Errorf("%s: %q, %v", name, got.host, err)
		}
	}
}

// A bridge or memory that no host has is refused for a VM that is to start, and is a warning otherwise.
func TestCreateForLater(t *testing.T) {
	t.Parallel()
	d, ctx := newDisksTest(t), t.Context()
	d.replicatedVM("first", "root")
	for name, spec := range map[string]registry.Spec{"bridge": {Memory: 64 << 20, Network: "tap:t0,bridge=no-such-br"}, "memory": {Memory: 64 << 30}} {
		spec.Image, spec.CPUs, spec.Disks, spec.Sizes = d.image("root"), 1, []registry.Disk{Replicated}, []uint64{2 << 20}
		d.refused(d.Create(ctx, CreateRequest{Name: name, Spec: spec, Start: true}), name)
		d.must(d.Create(ctx, CreateRequest{Name: name, Spec: spec}))
		d.filled(name)
		events, err := d.Events(ctx, name)
		if !slices.ContainsFunc(events, func(e registry.Event) bool { return e.Kind == Warning && strings.Contains(e.Text, "cannot start yet") }) {
			t.Errorf("%s: no warning in %+v, %v", name, events, err)
		}
	}
}
