// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/release"
	"tandem/internal/cluster/registry"
	"tandem/internal/core/history"
	"tandem/internal/services/archive"
)

// addBase gives a history a newer base, whose disk begins with a text.
func (b *rewindBed) addBase(h *archive.History, run archive.Run, text string) {
	_, s := b.Load()
	src, err := sourceOf(b.Admin, s, "db", client.Moment{Archive: "near", Branch: archive.Run(1).Text()})
	b.Must(err)
	m, err := src.find(b.Admin, time.Time{}, time.Time{})
	b.Must(err)
	time.Sleep(20 * time.Millisecond)
	at := archive.Now()
	builder := h.NewBuilder(m.Base, at)
	b.Must(builder.Apply(b.Admin, archive.DiskImage(0), []archive.Change{{End: 1, Data: append([]byte(text), make([]byte, history.BlockSize-len(text))...)}}))
	_, err = builder.Commit(b.Admin, archive.Base{BaseName: archive.BaseName{Time: at, Run: run, Last: 5}, Definition: m.Base.Definition})
	b.Must(err)
}

func (b *rewindBed) history() *archive.History {
	_, s := b.Load()
	src, err := sourceOf(b.Admin, s, "db", client.Moment{Archive: "near"})
	b.Must(err)
	return src.History
}

// currentBed has a server of this release that is up.
func currentBed(t *testing.T) *rewindBed {
	b := newRewindBed(t)
	c, s := b.Load()
	b.Must(c.SaveNode(t.Context(), s, client.Node{Name: "a", Release: client.Release(release.Current)}))
	beat := c.Heartbeat("a")
	b.Must(beat.Save(t.Context(), registry.Alive{}))
	go func() {
		for t.Context().Err() == nil {
			_ = beat.Renew(t.Context()) // the test fails if the server looks down
			time.Sleep(500 * time.Millisecond)
		}
	}()
	return b
}

// restoreAll carries out a restore. If it is to ask for something, it must be refused without a yes.
func (b *rewindBed) restoreAll(t *testing.T, asks string) {
	t.Helper()
	plan, err := b.rw.RewindGroup(b.Admin, client.GroupRequest{All: true})
	if asks != "" {
		if err == nil || !strings.Contains(err.Error(), asks) {
			t.Fatalf("without a yes: %v", err)
		}
		plan, err = b.rw.RewindGroup(b.Admin, client.GroupRequest{All: true, Yes: true, DiscardPresent: true})
	}
	b.Must(err)
	var task client.Task
	for !task.Over() {
		time.Sleep(20 * time.Millisecond)
		task, err = b.Runner.Get(b.Admin, plan.Task)
		b.Must(err)
	}
	if task.State != client.TaskDone {
		t.Fatal(task.Error)
	}
}

func (b *rewindBed) restoreOnce() {
	b.Finish(client.TaskRewind, b.rewind(client.RewindRequest{As: "db"}))
	_, err := b.Records.Change(b.Admin, "db", func(v *registry.VM) { v.Spec.DeletionProtection = false })
	b.Must(err)
}

// A VM that was restored in advance does not start with its old disks once the archive has more.
func TestRestoreBringsStagedVMUpToDate(t *testing.T) {
	b := currentBed(t)
	b.restoreOnce()
	if plan, err := b.rw.PlanGroup(b.Admin, client.GroupRequest{All: true}); err != nil || plan.VMs[0].Action != client.PlanContinue || len(plan.Conflicts) > 0 {
		t.Fatalf("%+v: %v", plan, err)
	}
	b.addBase(b.history().As(archive.Author{}), 1, "later")
	succession := NewSuccession(b.rw.Local, b.Records)
	b.Must(succession.look(b.Admin, "db"))
	if _, s := b.Load(); s.VMs[0].Succession.Replaced == nil {
		t.Error("it could start without a yes")
	}
	b.restoreAll(t, "")
	b.Must(succession.look(b.Admin, "db"))
	if _, s := b.Load(); s.VMs[0].Succession.Replaced != nil {
		t.Error("it still counts as outdated")
	}
	b.has("db", "later")
}

// The work of a drill replaces that of production only when that is off, and with a yes.
func TestTakeBackSparesProduction(t *testing.T) {
	b := currentBed(t)
	b.restoreOnce()
	power := func(on bool) {
		_, err := b.Records.Change(b.Admin, "db", func(v *registry.VM) { v.Power, v.Asked, v.Succession.Staged = on, v.Revision+1, nil })
		b.Must(err)
	}
	power(true)
	time.Sleep(1100 * time.Millisecond) // a directory's times may have whole seconds
	drill := b.history().As(archive.Author{Branch: 7, Cluster: "drill", Run: 7, Runs: map[archive.Run]bool{7: true}})
	_, err := drill.NoteTakeover(b.Admin, archive.Now())
	b.Must(err, drill.Sign(b.Admin))
	b.addBase(drill, 7, "drill")
	if plan, err := b.rw.PlanGroup(b.Admin, client.GroupRequest{All: true, Yes: true}); err != nil || plan.VMs[0].Action != client.PlanKeep {
		t.Fatalf("%+v: %v", plan, err)
	}
	_, s := b.Load()
	v, _ := s.VM("db")
	own := authorOf(s, v)
	own.Run, own.Runs = 8, map[archive.Run]bool{8: true}
	b.Must(b.history().As(own).Sign(b.Admin))
	b.addBase(b.history().As(own), 8, "production")
	power(false)
	b.restoreAll(t, "that work would be taken back")
	b.has("db", "drill")
}
