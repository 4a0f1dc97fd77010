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

	"tandem/client"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/recordstest"
)

// trio is two servers, a and b, and a witness w, whose daemons can be stopped and started.
type trio struct {
	*testing.T
	dir     string
	port    int
	clients map[string]*client.Client
	stops   map[string]func()
}

func newTrio(t *testing.T) *trio {
	dir, err := os.MkdirTemp("", "tdm")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	c := &trio{t, dir, ports(t, 3), map[string]*client.Client{}, map[string]func(){}}
	c.start("a", "b", "w")
	_, err = c.clients["a"].Init(t.Context(), client.InitRequest{Name: "a", Address: "127.0.0.1", Port: c.port})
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
		opt := local.Options{State: c.state(host), Run: filepath.Join(c.dir, host, "r"), Witness: host == "w", Memory: 1 << 30, Versions: []uint32{1}, Calm: time.Hour, Log: slog.New(slog.DiscardHandler)}
		ctx, cancel := context.WithCancel(context.Background())
		done := make(chan struct{})
		go func() {
			defer close(done)
			if err := Serve(ctx, opt); err != nil && ctx.Err() == nil {
				c.Errorf("the daemon on %s: %v", host, err)
			}
		}()
		c.clients[host], c.stops[host] = client.NewClient(opt.Run), func() { cancel(); <-done }
		c.Cleanup(c.stops[host])
		recordstest.Eventually(c.T, "the daemon answers", func() bool { _, err := c.clients[host].Info(ctx); return err == nil })
	}
}

func (c *trio) join(host string) {
	c.Helper()
	address := fmt.Sprintf("127.0.0.%d", 1+strings.Index("abw", host))
	recordstest.Eventually(c.T, host+" joins", func() bool { // a removal replaces the CA, and with it the tokens
		token, err := c.clients["a"].Token(c.Context())
		return err == nil &&
			c.clients[host].Join(c.Context(), client.JoinRequest{Token: token, Name: host, Address: address, Port: c.port}) == nil
	})
}

// whole waits until each of the three hears three voters.
func (c *trio) whole() {
	c.Helper()
	for host, daemon := range c.clients {
		recordstest.Eventually(c.T, host+" hears three voters", func() bool {
			i, err := daemon.Info(c.Context())
			return err == nil && i.Voters == 3 && i.Heard == 3 && i.Trouble == ""
		})
	}
}

func (c *trio) create(vm string) {
	c.Helper()
	recordstest.Eventually(c.T, vm+" is created", func() bool {
		_ = c.clients["a"].Create(c.Context(), client.CreateRequest{Name: vm, Spec: client.Spec{Kernel: "/Image", CPUs: 1, Memory: 1 << 28}})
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
	if got, err := a.Continue(ctx, client.ContinueRequest{Off: []string{"b", "w"}, AcceptRisk: true}); err == nil && !got.Quorum {
		t.Fatalf("a continues alone although the others answer: %+v", got)
	}
	for _, host := range []string{"w", "b", "a"} {
		c.stops[host]()
	}
	c.start("a")
	recordstest.Eventually(t, "a asks for a confirmation", func() bool {
		_, err := a.Continue(ctx, client.ContinueRequest{Off: []string{"b", "w"}})
		return err != nil && strings.Contains(err.Error(), "--yes")
	})
	if got, err := a.Continue(ctx, client.ContinueRequest{Off: []string{"w"}, AcceptRisk: true}); err != nil || !slices.Equal(got.Unconfirmed, []string{"b"}) {
		t.Fatalf("with b unconfirmed: %+v, %v", got, err)
	}
	if got, err := a.Continue(ctx, client.ContinueRequest{Off: []string{"b"}, AcceptRisk: true}); err != nil || got.Quorum || got.Unconfirmed != nil {
		t.Fatalf("with both confirmed: %+v, %v", got, err)
	}
	c.create("later")
	c.start("b", "w")
	c.whole()
	recordstest.Eventually(t, "b and w know what a did alone", func() bool { return c.knows("b", "later") && c.knows("w", "later") })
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
	c.must(os.RemoveAll(filepath.Join(c.state("b"), local.EtcdDir)))
	c.start("b")
	c.whole()

	c.stops["b"]()
	recordstest.Eventually(t, "b is removed", func() bool { return c.clients["a"].ForceRemoveNode(ctx, "b", true) == nil })
	kept := filepath.Join(c.state("b"), local.DisksDir, "kept")
	c.must(os.WriteFile(kept, nil, 0o600))
	c.start("b")
	c.must(c.clients["b"].Leave(ctx))
	recordstest.Eventually(t, "b has left", func() bool { i, err := c.clients["b"].Info(ctx); return err == nil && i.Name == "" })
	c.join("b")
	recordstest.Eventually(t, "b knows the VM", func() bool { return c.knows("b", "later") })
	_, err := os.Stat(kept)
	c.must(err)
}

// A new VM adopts the disk of a deleted one, beside a new disk. The image does not overwrite it.
func TestAdoptDisk(t *testing.T) {
	t.Parallel()
	d, ctx := newDisksTest(t), t.Context()
	d.replicatedVM("old", "data")
	disk := d.filled("old").Spec.Disks[0]
	q := client.CreateRequest{Name: "new", Spec: client.Spec{Image: d.image("image"), CPUs: 1, Memory: 64 << 20, Disks: []client.Disk{disk, "replicated"}, Sizes: []uint64{0, 2 << 20}}}
	d.refused(d.Create(ctx, q), "belongs to the VM old")
	d.must(d.Delete(client.Confirmed(ctx), "old"))
	recordstest.Eventually(t, "old is gone", func() bool { _, err := d.VM(ctx, "old"); return client.Missing(err) })
	d.must(d.Create(ctx, q))
	v := d.filled("new")
	d.fileHolds(diskFile(d.state, "new", string(v.Spec.Disks[0])), "data")
	if len(v.DiskCopies) != 1 || v.DiskCopies[0].State != client.DiskCurrent {
		t.Errorf("its copies: %+v", v.DiskCopies)
	}
	recordstest.Eventually(t, "the old name is gone", func() bool { _, err := os.Stat(diskFile(d.state, "old", string(disk))); return err != nil })
}

// A bridge or memory that no host has is refused for a VM that is to start, and is a warning otherwise.
func TestCreateForLater(t *testing.T) {
	t.Parallel()
	d, ctx := newDisksTest(t), t.Context()
	d.replicatedVM("first", "root")
	for name, spec := range map[string]client.Spec{"bridge": {Memory: 64 << 20, Network: "tap:t0,bridge=no-such-br"}, "memory": {Memory: 64 << 30}} {
		spec.Image, spec.CPUs, spec.Disks, spec.Sizes = d.image("root"), 1, []client.Disk{"replicated"}, []uint64{2 << 20}
		d.refused(d.Create(ctx, client.CreateRequest{Name: name, Spec: spec, Start: true}), name)
		d.must(d.Create(ctx, client.CreateRequest{Name: name, Spec: spec}))
		d.filled(name)
		events, err := d.Events(ctx, name)
		if !slices.ContainsFunc(events, func(e client.Event) bool {
			return e.Kind == client.Warning && strings.Contains(e.Text, "cannot start yet")
		}) {
			t.Errorf("%s: no warning in %+v, %v", name, events, err)
		}
	}
}
