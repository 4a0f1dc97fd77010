// SPDX-License-Identifier: Apache-2.0

// Package emergency tests that an operator gets the service back from any state, on real daemons in simulated machines.
// Two servers, with or without a witness, go through power cuts, maintenance, rotations, restores and recoveries.
//
// The referee keeps its own record of what the operator wants and of every acknowledged write, and checks these rules:
//
//  1. The VM never serves twice, unless the operator has called a machine off that was only cut off.
//  2. It serves without an acknowledged write only after the operator has accepted a loss.
//  3. If a server that is up has a whole disk, two commands from the status get the VM served.
//  4. When all machines are back, there is one cluster and one pair, and each acknowledged write is on its disk or was set aside.
package emergency

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/notify"
	"tandem/internal/cluster/probe"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/control"
	"tandem/internal/host/site"
	"tandem/test/machines"
)

const vmName = "db"

// world implements machines.World.
type world struct {
	*machines.Cluster
	t    *testing.T
	over atomic.Bool

	mayExit atomic.Bool // a daemon is expected to end by itself

	// Each write has a number, which the disk holds afterwards. Writes to stale disks make this a tree.
	before []uint64 // by number: the write before it
	newest uint64   // the last write that was acknowledged
	host   string   // that serves now, if any
	twice  time.Duration

	wanted   bool      // the VM should run
	accepted bool      // the operator has accepted a loss since the machines were last one cluster
	misled   bool      // the operator has called a machine off that may be running
	rejoined time.Time // when machines that were apart last got their network or power back
	lan      bool      // the servers hear each other on a LAN that no cut affects

	backup   client.Backup
	restores map[string]func() // by machine
	messages []string
}

// meetTime is how long two primaries may serve after their servers can reach each other.
const meetTime = 5 * time.Second

func (w *world) Tick() {
	if time.Now().Truncate(machines.Tick).UnixMilli()%1000 == 0 {
		w.Etcd.CheckCertificates()
	}
	serving := slices.DeleteFunc(w.Replicas(), func(r *machines.Replica) bool { return r.VM != vmName || !r.Serves() })
	if w.host = ""; len(serving) > 1 {
		w.twice += machines.Tick
		if apart := !serving[0].Machine.Reaches(serving[1].Machine); !w.misled || !apart && time.Since(w.rejoined) > meetTime {
			w.Failf("rule 1: the VM serves on both servers")
		}
	}
	for _, r := range serving {
		if !w.accepted && !w.follows(r.Guest.Writes, w.newest) {
			w.Failf("rule 2: the VM serves on %s with write %d, which lacks write %d", r.Machine.Name, r.Guest.Writes, w.newest)
		}
		w.before = append(w.before, r.Guest.Writes)
		w.newest, w.host = uint64(len(w.before)-1), r.Machine.Name
		r.Guest.Writes = w.newest
		r.Share()
	}
}

// follows reports whether a disk whose last write is known has an earlier one.
func (w *world) follows(last, earlier uint64) bool {
	for last > earlier {
		last = w.before[last]
	}
	return last == earlier
}

func (w *world) Boot(*machines.Replica)                              {}
func (w *world) Ordered(*machines.Replica, control.Command)          {}
func (w *world) Ask(*machines.Machine, probe.Question) probe.Outcome { return probe.Outcome{} }
func (w *world) HearsLAN(*machines.Machine) bool                     { return true }

func (w *world) Describe(r *machines.Replica, s *control.Status) {
	if partner := w.machine(other(r.Machine.Name)); w.lan && partner.Runs() {
		s.Rehearsal.Taps = []control.TapTests{{Responders: map[string]float64{partner.Name: 0}}}
	}
}

func (w *world) Responds(_ *machines.Machine, name string) bool {
	return w.lan && w.machine(name).Runs()
}

func (w *world) Deliver(m *machines.Machine, message notify.Message) error {
	w.messages = append(w.messages, m.Name+": "+message.Title)
	return nil
}

func (w *world) Logf(format string, args ...any) {
	if !w.over.Load() {
		fmt.Fprintln(w.t.Output(), time.Now().Format("04:05.0"), fmt.Sprintf(format, args...))
	}
}

func (w *world) Failf(format string, args ...any) {
	if w.mayExit.Load() && strings.Contains(format, "has ended by itself") {
		return
	}
	if !w.over.Swap(true) {
		w.t.Errorf("BROKEN: "+format, args...)
	}
}

func (w *world) must(err error) {
	if err != nil {
		w.Failf("%v", err)
	}
}

func other(server string) string { return map[string]string{"a": "b", "b": "a"}[server] }

func (w *world) machine(name string) *machines.Machine {
	return w.Machines[slices.IndexFunc(w.Machines, func(m *machines.Machine) bool { return m.Name == name })]
}

// simulate makes a cluster whose VM has its primary on a, and calls test.
func simulate(t *testing.T, witness bool, test func(*world)) {
	w := &world{t: t, before: []uint64{0}, wanted: true, restores: map[string]func(){}}
	machines.Run(t, w, func(c *machines.Cluster) {
		w.Cluster = c
		defer w.over.Store(true)
		w.must(errors.Join(c.Add("a", false), c.Add("b", false)))
		if witness {
			w.must(c.Add("w", true))
		}
		w.must(w.machine("a").Ask(func(ctx context.Context, api *client.Client) error {
			return errors.Join(w.create(ctx, api, vmName, true), api.SetNotificationTarget(ctx, client.NotifyTarget{Name: "operator", Webhook: "https://example.org/"}))
		}))
		w.awaitPair()
		test(w)
	})
}

func (w *world) create(ctx context.Context, api *client.Client, name string, ft bool) error {
	image, err := w.Image()
	spec := client.Spec{Image: image, CPUs: 1, Memory: 1 << 28, Network: "none", Disks: []client.Disk{vmspec.Replicated}}
	if ft {
		spec.Host = "a"
	}
	return errors.Join(err, api.Create(ctx, client.CreateRequest{Name: name, FT: ft, Start: true, Spec: spec}))
}

// status is empty if the machine gives no answer.
func (w *world) status(host string) (i client.Info, vm client.VMInfo) {
	if m := w.machine(host); m.Runs() {
		_ = m.Ask(func(ctx context.Context, api *client.Client) (err error) {
			if i, err = api.Info(ctx); err == nil && i.Trouble == "" {
				vm, err = api.VM(ctx, vmName)
			}
			return err
		})
	}
	return i, vm
}

func (w *world) awaitPair() {
	for end := time.Now().Add(7 * time.Minute); !w.over.Load(); w.Sleep(2 * time.Second) {
		i, vm := w.status("a")
		if vm.IsPaired() && w.host != "" {
			break
		}
		if time.Now().After(end) {
			w.Failf("rule 4: the VM stays %s: %s %s; advice: %v", vm.Status, vm.Detail, i.Trouble, i.Advice)
		}
	}
	w.Sleep(10 * time.Second)
}

func (w *world) disks(host string) site.DiskDir {
	return site.DiskDir(w.machine(host).StatePath(local.DisksDir, vmName))
}

// copies returns the last write of a server's copy of the disk, and those of the copies that it has set aside.
func (w *world) copies(host string) (live, aside []uint64) {
	dir := w.disks(host)
	files, _ := dir.List() // it may have none
	for address := range files {
		content, err := os.ReadFile(dir.Resolve(address))
		if w.must(err); len(content) < 8 {
			continue
		}
		if last := binary.BigEndian.Uint64(content); dir.FormerAddress(address) != "" {
			aside = append(aside, last)
		} else {
			live = append(live, last)
		}
	}
	return live, aside
}

func (w *world) hasWholeDisk(host string) bool {
	live, _ := w.copies(host)
	mark, _ := w.disks(host).Mark() // nothing damages it
	return len(live) > 0 && !mark.Copy && !w.disks(host).DistrustedMark().Copy
}

// checkWrites is the second half of rule 4. It returns how many copies are set aside, and how many of those for nothing.
func (w *world) checkWrites() (setAside, needless int) {
	kept := make([]bool, len(w.before))
	keep := func(last uint64) {
		for ; last > 0 && !kept[last]; last = w.before[last] {
			kept[last] = true
		}
	}
	live, _ := w.copies(w.host)
	for _, host := range []string{"a", "b"} {
		_, aside := w.copies(host)
		for _, last := range aside {
			if keep(last); w.follows(live[0], last) {
				needless++
			}
		}
		setAside += len(aside)
	}
	keep(live[0])
	if at := slices.Index(kept[1:], false); at >= 0 {
		w.Failf("rule 4: write %d of %d is on no disk", at+1, len(kept)-1)
	}
	return setAside, needless
}
