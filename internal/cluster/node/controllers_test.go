// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"tandem/client"
	"tandem/internal/base/release"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/controller"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/etcd/etcdtest"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/records"
	"tandem/internal/cluster/registry"
)

// simulated is a server whose real controllers run on a fake clock, with an etcd in memory.
type simulated struct {
	*testing.T
	*Node
	server *etcdtest.Server
	other  *etcd.Client
}

// simulate lets adjust change each controller before it starts.
func simulate(t *testing.T, lease time.Duration, adjust func(*controller.Controller), test func(simulated)) {
	synctest.Test(t, func(t *testing.T) {
		n, err := New(local.Options{State: t.TempDir(), Run: t.TempDir(), Memory: 16 << 30, Versions: []uint32{1}, Log: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		server := etcdtest.New(t)
		server.LeaseTime = lease
		d, c := simulated{t, n, server, server.Client(t, "b", "")}, server.Client(t, "a", "")
		d.must(c.SaveNode(t.Context(), d.load(), client.Node{Name: "a", Release: client.Release(release.Current)}))
		n.records.SetSettings(&local.Settings{Name: "a", Address: "127.0.0.1"})
		vms := filepath.Join(n.local.Run, "vms")
		d.must(errors.Join(os.Remove(vms), os.WriteFile(vms, nil, 0o600))) // each start of a copy fails, because no process runs on a fake clock
		n.records.Connect(c)
		n.records.SetVotes(t.Context(), records.Votes{External: true}, nil)
		all := n.newControllers()
		all.rows = slices.DeleteFunc(all.rows, func(c *controller.Controller) bool { return c.Name == "links" }) // its socket would stop the clock
		for _, row := range all.rows {
			adjust(row)
		}
		n.local.Go(func() { n.records.Watch(t.Context(), c) })
		n.local.StartWork(t.Context())
		n.local.Go(func() { all.run(t.Context()) })
		t.Cleanup(n.local.Wait)
		time.Sleep(10*time.Second + time.Millisecond)
		test(d)
		d.checkSharedRecords(c)
	})
}

// checkSharedRecords fails if a reader has changed a record in the view, which all later views would keep.
func (d simulated) checkSharedRecords(c *etcd.Client) {
	shared, _ := c.Latest()
	for _, v := range shared.VMs {
		var stored registry.VM
		if d.must(json.Unmarshal(shared.Stored["/tandem/vms/"+v.Name], &stored)); !reflect.DeepEqual(v, stored) {
			d.Errorf("the view has %+v, and etcd %+v", v, stored)
		}
	}
}

func (d simulated) must(err error) {
	if d.Helper(); err != nil {
		d.Fatal(err)
	}
}

func (d simulated) load() *registry.Snapshot {
	s, err := d.other.Load(d.Context())
	d.must(err)
	return s
}

func (d simulated) isUp() bool { return d.load().Alive["a"].Boot != "" }

func (d simulated) create(name string, on bool) {
	d.must(d.other.CreateVM(d.Context(), d.load(), registry.ParseVM(client.VM{Name: name, Made: time.Now(), Revision: 1, Power: on, Spec: client.Spec{CPUs: 1, Memory: 64 << 20}}), registry.Secrets{}))
}

// An idle daemon writes nothing, and shows a change without waiting for any timer.
func TestDaemonWaitsForChanges(t *testing.T) {
	simulate(t, 0, func(*controller.Controller) {}, func(d simulated) {
		d.create("db", false)
		synctest.Wait()
		if _, shown := d.health.VM("db"); !shown {
			d.Error("the status lacks a new VM")
		}
		time.Sleep(time.Minute)
		before, scans := d.load().Mods, d.server.Scans.Load()
		time.Sleep(5 * time.Minute)
		if scans = d.server.Scans.Load() - scans; scans > 10 {
			d.Errorf("all records were read %d times", scans)
		}
		for key, revision := range d.load().Mods {
			if revision != before[key] && key != "/tandem/storage/a" { // other tests use the same drive
				d.Error(key, "was written")
			}
		}
	})
}

// Controllers that hang hold up neither the status nor the lease. A vital one ends the lease after hangTime.
func TestHangingControllers(t *testing.T) {
	var vitalToo atomic.Bool
	simulate(t, 0, func(c *controller.Controller) {
		pass := c.Pass
		c.Pass = func(ctx context.Context) error {
			err := pass(ctx)
			if !c.Vital && c.Name != "lease" || c.Name == "replicas" && vitalToo.Load() {
				<-ctx.Done()
			}
			return err
		}
	}, func(d simulated) {
		time.Sleep(2 * hangTime)
		vitalToo.Store(true)
		time.Sleep(hangTime - time.Second)
		d.create("db", false)
		synctest.Wait()
		if _, shown := d.health.VM("db"); !shown || !d.isUp() {
			d.Errorf("the new VM is shown: %v; the host is up: %v", shown, d.isUp())
		}
		if time.Sleep(10 * time.Second); d.isUp() {
			d.Error("a host that no longer looks at its replicas counts as up")
		}
	})
}

// A daemon says that it has lost etcd, and is up again soon after etcd is.
func TestDaemonOutlivesEtcd(t *testing.T) {
	simulate(t, 0, func(*controller.Controller) {}, func(d simulated) {
		d.server.Down.Store(true)
		if time.Sleep(time.Second); !d.reporter.DaemonInfo().Conditions.Has(condition.NoQuorum) {
			d.Error("the status goes by a stale view")
		}
		time.Sleep(time.Minute)
		d.server.Down.Store(false)
		if time.Sleep(3 * time.Second); !d.isUp() || d.records.Trouble() != nil {
			d.Error("the host has not returned:", d.records.Trouble())
		}
	})
}

// Nothing grows in the second half of a year. Every three days a VM is made and deleted, another fails to start, a host comes and goes, and
// etcd is down. All periods are stretched, or there would be a billion passes.
func TestYear(t *testing.T) {
	const period = 8 * time.Hour
	simulate(t, period*3/2, func(c *controller.Controller) { c.Every = period }, func(d simulated) {
		d.create("broken", true)
		var half map[string]int64
		for round := range 122 {
			if d.liveThreeDays(round, period); round == 60 {
				half = d.sizes()
			}
		}
		slack := map[string]int64{"heap": 1 << 20, "goroutines": 20, "etcd": 2 << 10, "files": 1 << 10}
		for what, size := range d.sizes() {
			if d.Log(what, half[what], size); size > half[what]+slack[what] {
				d.Errorf("%s: grown from %d to %d", what, half[what], size)
			}
		}
		if events, _ := d.other.Events(d.Context(), "broken"); len(events) == 0 || d.load().States["broken"].Failures < 100 {
			d.Errorf("the daemon has not worked: %d events, and the state %+v", len(events), d.load().States["broken"])
		}
	})
}

func (d simulated) liveThreeDays(round int, period time.Duration) {
	ctx, vm, host := d.Context(), fmt.Sprint("vm", round%7), fmt.Sprint("host", round)
	d.create(vm, true)
	d.must(d.other.SaveNode(ctx, d.load(), client.Node{Name: host}))
	d.must(d.other.Heartbeat(host).Save(ctx, registry.Alive{}))
	time.Sleep(5 * period)
	d.must(d.other.ForgetVM(ctx, d.load(), vm))
	d.must(d.other.SaveTrust(ctx, d.load(), registry.Trust{}, host))
	time.Sleep(period)
	d.server.Down.Store(true)
	time.Sleep(period)
	d.server.Down.Store(false)
	time.Sleep(2 * period)
	d.server.Forget()
}

func (d simulated) sizes() map[string]int64 {
	synctest.Wait()
	runtime.GC()
	runtime.GC() // it empties the pools
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	sizes := map[string]int64{"heap": int64(memory.HeapAlloc), "goroutines": int64(runtime.NumGoroutine())}
	_, sizes["etcd"] = d.server.Size()
	parts, err := d.other.AllDays(d.Context(), "broken")
	d.must(err)
	for _, day := range slices.Concat(parts...) { // they grow for five years: see TestRecordOfOutagesIsKept
		text, _ := json.Marshal(day)
		sizes["etcd"] -= int64(len("/tandem/availability/broken/2000-01-01") + len(text))
	}
	d.must(filepath.Walk(filepath.Dir(d.local.State), func(path string, file fs.FileInfo, err error) error {
		if err == nil {
			sizes["files"] += int64(len(path)) + file.Size()
		}
		return err
	}))
	return sizes
}
