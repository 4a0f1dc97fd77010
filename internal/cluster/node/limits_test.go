// SPDX-License-Identifier: Apache-2.0

package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/api"
	"tandem/internal/cluster/controller"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
)

// wantRefusal checks that an error is one short line that names a limit.
func wantRefusal(t *testing.T, what string, err error, limit int) {
	t.Helper()
	if err == nil || len(err.Error()) > 200 || !strings.Contains(err.Error(), fmt.Sprint("at most ", limit)) {
		t.Errorf("%s: %.300v", what, err)
	}
}

// Every request that gives a VM settings refuses those that are too large. A VM that an earlier release stored with such settings
// can still be changed, restored and cloned.
func TestLargeSettings(t *testing.T) {
	simulate(t, 0, func(*controller.Controller) {}, func(d simulated) {
		ctx, long := d.Context(), strings.Repeat("x", 100_000)
		old := client.VM{Name: "old", Made: time.Now(), Revision: 1, Spec: client.Spec{Kernel: "/kernel", CPUs: 1, Memory: 64 << 20,
			Append: long, Host: long, Labels: []string{long, "ssd", "replicated disks"}, Groups: slices.Repeat([]string{"web"}, 300)}}
		d.must(d.other.CreateVM(ctx, d.load(), registry.ParseVM(old), registry.Secrets{}))
		set := func(field string, value any) error {
			text, _ := json.Marshal(value)
			_, err := d.editor.Change(ctx, "old", client.VMChange{Settings: client.Changes{field: text}})
			return err
		}
		_, err := d.creator.Create(ctx, client.CreateRequest{Name: "new", Spec: old.Spec})
		wantRefusal(d.T, "create", err, vmspec.MaxAppend)
		_, err = d.creator.Clone(ctx, "old", client.CloneRequest{Name: "new", Append: new(long + "y")})
		wantRefusal(d.T, "clone", err, vmspec.MaxAppend)
		_, err = d.editor.Pin(ctx, "old", client.PinRequest{Image: long})
		wantRefusal(d.T, "pin", err, vmspec.MaxValue)
		wantRefusal(d.T, "a label", set("labels", []string{long + "y"}), vmspec.MaxName)
		wantRefusal(d.T, "more groups", set("groups", append(old.Spec.Groups, "db")), vmspec.MaxValues)

		d.must(errors.Join(set("cpus", 2), set("labels", []string{long}), set("groups", old.Spec.Groups[1:]), set("append", "quiet")))

		labels := slices.Repeat([]string{"ssd"}, vmspec.MaxValues)
		d.must(set("labels", labels))
		wantRefusal(d.T, "one more label beside the daemon's own", set("labels", append(labels, "gpu")), vmspec.MaxValues)
		old.Name = "restored"
		_, err = d.creator.Restore(ctx, client.RestoreRequest{VM: &old})
		d.must(err)
		_, err = d.creator.Clone(ctx, "restored", client.CloneRequest{Name: "clone"})
		d.must(err)
	})
}

// A server is refused if its failure domain or its labels are too large, whether it creates a cluster or joins one.
func TestLargeServerSettings(t *testing.T) {
	n, err := New(local.Options{State: t.TempDir(), Run: t.TempDir(), Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	token := client.JoinToken{Join: []string{"127.0.0.1:1"}, Secret: "secret", Fingerprint: strings.Repeat("0", 64)}.String()
	longest := strings.Repeat("x", vmspec.MaxName)
	for _, c := range []struct {
		what, domain string
		labels       []string
		limit        int
	}{
		{"a long domain", longest + "x", nil, vmspec.MaxName},
		{"a long label", "", []string{"ssd", longest + "x"}, vmspec.MaxName},
		{"many labels", "", slices.Repeat([]string{"ssd"}, vmspec.MaxValues+1), vmspec.MaxValues},
		{"many long labels", "", slices.Repeat([]string{longest}, vmspec.MaxValues), vmspec.MaxList},
	} {
		_, err := n.member.Init(t.Context(), client.InitRequest{Name: "a", Address: "127.0.0.1", Domain: c.domain, Labels: c.labels})
		wantRefusal(t, "init with "+c.what, err, c.limit)
		err = n.member.Join(t.Context(), client.JoinRequest{Token: token, Name: "a", Address: "127.0.0.1", Domain: c.domain, Labels: c.labels})
		wantRefusal(t, "join with "+c.what, err, c.limit)
	}
	largest := local.Settings{Name: "a", Address: "127.0.0.1", Port: 1, Domain: longest, Labels: append(slices.Repeat([]string{"ssd"}, vmspec.MaxValues-1), longest)}
	if err := largest.Check(); err != nil {
		t.Error("settings at the limits are refused:", err)
	}
}

// Clients that only keep their connections open lock nobody out of a daemon's listeners: their oldest connection is closed.
func TestIdleClientsGiveWay(t *testing.T) {
	dir, err := os.MkdirTemp("", "tdm")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	port, run := ports(t, 1), filepath.Join(dir, "r")
	metrics := fmt.Sprint("127.0.0.1:", port)
	n, err := New(local.Options{State: filepath.Join(dir, "s"), Run: run, Metrics: metrics, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = n.Run(t.Context()) // the test's end cancels it
	}()
	t.Cleanup(func() { <-done })
	for _, l := range []struct {
		network, address, path string
		limit                  int
	}{{"unix", filepath.Join(run, client.Socket), "/v1/info", api.MaxConnections}, {"tcp", metrics, "/nothing", maxScrapers}} {
		ask := func() (net.Conn, error) {
			c, err := net.Dial(l.network, l.address)
			if err != nil {
				return nil, err
			}
			t.Cleanup(func() { c.Close() })
			_ = c.SetDeadline(time.Now().Add(5 * time.Minute))
			fmt.Fprintf(c, "%s %s HTTP/1.1\r\nHost: localhost\r\n\r\n", http.MethodGet, l.path)
			_, err = c.Read(make([]byte, 1))
			return c, err
		}
		var oldest net.Conn
		recordstest.Eventually(t, "the daemon answers", func() bool { oldest, err = ask(); return err == nil })
		for range l.limit {
			if _, err := ask(); err != nil {
				t.Fatal(l.address, err)
			}
		}
		for err = nil; err == nil; {
			_, err = oldest.Read(make([]byte, 4096))
		}
		if errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%s keeps more than %d connections", l.address, l.limit)
		}
	}
}
