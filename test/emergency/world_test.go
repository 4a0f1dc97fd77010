// SPDX-License-Identifier: Apache-2.0

// Package emergency tests that an operator gets the service back from any state, on real daemons in simulated machines.
// Clusters of all shapes go through power cuts, maintenance, rotations, restores and recoveries.
//
// The referee keeps its own record of what the operator wants and of every acknowledged write, and checks these rules:
//
//  1. The VM never serves twice, unless the operator has called a machine off that was only cut off.
//  2. It serves without an acknowledged write only after the operator has accepted a loss.
//  3. If a server that is up has a whole disk, or the disk is a shared one, two commands from the status get the VM served.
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
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
	"tandem/internal/host/nic"
	"tandem/internal/host/site"
	"tandem/internal/host/volume"
	"tandem/test/machines"
	"tandem/test/matrix"
)

const vmName = "db"

// world implements machines.World.
type world struct {
	*machines.Cluster
	machines.PlainLAN
	t     *testing.T
	setup matrix.Setup
	over  atomic.Bool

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

	backup   client.Backup
	restores map[string]func() // by machine
	messages []string
}

// meetTime is how long two primaries may serve after their servers can reach each other.
const meetTime = 5 * time.Second

func (w *world) Tick() {
	w.SendTestFrames(w.Cluster)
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

func (w *world) Boot(*machines.Replica)                     {}
func (w *world) Ordered(*machines.Replica, control.Command) {}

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

func (w *world) servers() (names []string) {
	for _, m := range w.Machines {
		if !m.Witness {
			names = append(names, m.Name)
		}
	}
	return names
}

// plain returns the setup of the scenarios that are about no particular card or disk.
func plain(witness bool) matrix.Setup {
	s := matrix.Setup{Card: nic.KindNone, Disk: volume.KindReplicated, Shape: registry.Pair, Backups: 1}
	if witness {
		s.Shape = registry.Witnessed
	}
	return s
}

// simulate makes a cluster whose VM has its primary on a, and calls test.
func simulate(t *testing.T, s matrix.Setup, test func(*world)) {
	w := &world{t: t, setup: s, before: []uint64{0}, wanted: true, restores: map[string]func(){}}
	machines.Run(t, w, func(c *machines.Cluster) {
		w.Cluster = c
		defer w.over.Store(true)
		w.must(c.Build(s.Shape))
		q := w.NewVM(vmName, "a", s)
		w.must(w.Machine("a").Ask(func(ctx context.Context, api *client.Client) error {
			return errors.Join(api.Create(ctx, q), api.SetNotificationTarget(ctx, client.NotifyTarget{Name: "operator", Webhook: "https://example.org/"}))
		}))
		w.awaitPair()
		test(w)
	})
}

// status is empty if the machine gives no answer.
func (w *world) status(host string) (i client.Info, vm client.VMInfo) {
	if m := w.Machine(host); m.Runs() {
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
		if vm.BackupsReady == w.setup.Backups && (vm.Paired || !vm.FT) && vm.Name != "" && w.host != "" {
			break
		}
		if time.Now().After(end) {
			w.Failf("rule 4: the VM stays %s: %s %s; advice: %v", vm.Status, vm.Detail, i.Trouble, i.Advice)
		}
	}
	w.Sleep(10 * time.Second)
}

func (w *world) disks(host string) site.DiskDir {
	return site.DiskDir(w.Machine(host).StatePath(local.DisksDir, vmName))
}

// copies returns the last write of a server's copy of the disk, and those of the copies that it has set aside.
func (w *world) copies(host string) (live, aside []uint64) {
	if w.setup.Disk != volume.KindReplicated {
		content, err := os.ReadFile(w.ExportFile(vmName))
		w.must(err)
		return []uint64{binary.BigEndian.Uint64(content)}, nil
	}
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
	for _, host := range w.servers() {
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
