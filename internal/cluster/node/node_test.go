// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"encoding/json"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/cluster/vmspec"
)

// A daemon answers before it is in a cluster, says what to do, and takes no rubbish.
func TestLonely(t *testing.T) {
	dir, err := os.MkdirTemp("", "tdm")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) }) // after the daemons have stopped, because etcd exits without its files
	n, err := New(local.Options{State: filepath.Join(dir, "s"), Run: filepath.Join(dir, "r"), Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- n.Run(ctx) }()
	c := client.NewClient(filepath.Join(dir, "r"))
	for end := time.Now().Add(20 * time.Second); ; time.Sleep(10 * time.Millisecond) {
		if _, err = c.Info(ctx); err == nil || time.Now().After(end) {
			break
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.VMs(ctx); err == nil || !strings.Contains(err.Error(), "cluster init") {
		t.Error(err)
	}
	for _, q := range []client.InitRequest{{}, {Name: "a b", Address: "10.0.0.1"}, {Name: "a", Address: "host"}, {Name: "a", Address: "0.0.0.0"},
		{Name: "a", Address: "10.0.0.1", Port: 70000}, {Name: "a", Address: "10.0.0.1", Etcd: []string{"http://10.0.0.1:2379"}}} {
		if _, err := c.Init(ctx, q); err == nil {
			t.Errorf("%+v is taken", q)
		}
	}
	if err := c.Join(ctx, client.JoinRequest{Token: "x", Name: "a", Address: "10.0.0.1"}); err == nil || !strings.Contains(err.Error(), "token") {
		t.Error(err)
	}
	if left, _ := os.ReadDir(filepath.Join(dir, "s")); len(slices.DeleteFunc(left, func(e os.DirEntry) bool { return e.Name() == "audit" })) != 8 { // folders of replicas, the lock, the release
		t.Errorf("refused requests left %v", left)
	}
	stop()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// A daemon that is started while the one before it still ends waits for that, and for
// its ports, instead of giving up.
func TestSuccessor(t *testing.T) {
	dir, err := os.MkdirTemp("", "tdm")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) }) // after the daemons have stopped, because etcd exits without its files
	addr := (&net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: ports(t, 1)}).String()
	opt := local.Options{State: filepath.Join(dir, "s"), Run: filepath.Join(dir, "r"), Metrics: addr, Log: slog.New(slog.DiscardHandler)}
	old, err := New(opt)
	if err != nil {
		t.Fatal(err)
	}
	release, err := old.local.Alone(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	port, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	n, err := New(opt)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	c := client.NewClient(opt.Run)
	if _, err := c.Info(ctx); err == nil {
		t.Error("two daemons answer for one folder")
	}
	release()
	recordstest.Eventually(t, "the new one answers", func() bool { _, err := c.Info(ctx); return err == nil })
	port.Close()
	recordstest.Eventually(t, "its metrics too", func() bool {
		c, err := net.Dial("tcp", addr)
		if err == nil {
			c.Close()
		}
		return err == nil
	})
	if err := given(t, opt); err == nil || !strings.Contains(err.Error(), "stop it first") {
		t.Errorf("another daemon: %v", err)
	}
	stop()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// given is what a daemon says whose patience with the one before it is over.
func given(t *testing.T, opt local.Options) error {
	t.Helper()
	n, err := New(opt)
	if err != nil {
		t.Fatal(err)
	}
	over, cancel := context.WithCancel(t.Context())
	cancel()
	release, err := n.local.Alone(over)
	if err == nil {
		release()
	}
	return err
}

// The record of a VM has all of its settings, and a bad one is refused.
func TestSettingsAreStored(t *testing.T) {
	t.Parallel()
	d, ctx := newDisksTest(t), t.Context()
	want := client.Spec{CPUs: 1, Memory: 64 << 20, Kernel: "/boot/Image", Network: "none", MMU: "sv39", CloneRate: 1 << 20}
	if err := d.Create(ctx, client.CreateRequest{Name: "web", Spec: want}); err != nil {
		t.Fatal(err)
	}
	change := func(name, value string) error {
		return d.ChangeVM(ctx, "web", client.VMChange{Settings: client.Changes{name: json.RawMessage(value)}})
	}
	if err := change("host_mmu", "false"); err != nil {
		t.Fatal(err)
	}
	want.HostMMU, want.OnCrash = new(bool), vmspec.OnCrashReset // the second is the default of a new VM
	if err := change("code_cache", "1"); err == nil || !strings.Contains(err.Error(), "--code-cache 1: choose") {
		t.Errorf("a cache of one byte: %v", err)
	}
	v, err := d.VM(ctx, "web")
	if err != nil || !reflect.DeepEqual(v.Spec, want) {
		t.Errorf("the record has %+v, %v; want %+v", v.Spec, err, want)
	}
}
