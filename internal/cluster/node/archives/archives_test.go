// SPDX-License-Identifier: Apache-2.0

package archives

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/cluster/registry"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/rewind"
	"tandem/internal/services/archive"
)

// site is the records of a cluster with the VM db and the archive offsite.
type site struct {
	*testing.T
	*registry.Snapshot
}

func newSite(t *testing.T, id string, q client.ArchiveRequest) site {
	s := site{t, &registry.Snapshot{Identity: registry.Identity{ID: id}, Nodes: []client.Node{{Name: "a"}, {Name: "b"}}, Archives: map[string]registry.Archive{},
		VMs: []registry.VM{{Name: "db", Made: time.Now(), Spec: vmspec.Parse(client.Spec{Archive: "offsite"})}}, States: map[string]registry.State{"db": {Epoch: 1}}}}
	s.add(q)
	return s
}

func firstSite(t *testing.T) site {
	return newSite(t, "first", client.ArchiveRequest{Name: "offsite", Address: t.TempDir(), AppendOnly: true})
}

// second returns another cluster, which has added the archive as a restore does.
func (s site) second() site {
	return newSite(s.T, "second", client.ArchiveRequest{Address: s.record().Address, Key: s.record().Key})
}

func (s site) record() registry.Archive { return s.Archives["offsite"] }

func (s site) check(err error) {
	if s.Helper(); err != nil {
		s.Fatal(err)
	}
}

func (s site) refused(err error, remedy string) {
	if s.Helper(); err == nil || !strings.Contains(err.Error(), remedy) {
		s.Errorf("the error lacks %q: %v", remedy, err)
	}
}

func (s site) add(q client.ArchiveRequest) {
	r, name, err := prepare(s.Context(), s.Snapshot, q)
	s.check(err)
	s.Archives[name] = r
}

func (s site) source(branch string) source {
	src, err := sourceOf(s.Context(), s.Snapshot, "db", client.Moment{Branch: branch})
	s.check(err)
	return src
}

var thisMinute = time.Now().Truncate(time.Minute)

func minutesAgo(n time.Duration) time.Time { return thisMinute.Add(-n * time.Minute) }

// run archives the present run between two times.
func (s site) run(from, until time.Time) {
	ctx, h := s.Context(), s.source("").History
	log := archive.Segment{From: archive.MillisOf(from), Until: archive.MillisOf(until), Run: authorOf(s.Snapshot, s.VMs[0]).Run, Last: 1}
	b := h.NewBuilder(nil, log.From)
	s.check(cmp.Or(h.Sign(ctx), h.PutSegment(ctx, log, h.SealSegment(log, nil)), b.Replace(ctx, archive.StateImage, strings.NewReader("state"))))
	_, err := b.Commit(ctx, archive.Base{BaseName: archive.BaseName{Time: log.From, Run: log.Run}})
	s.check(err)
}

func (s site) removeFirst(pattern string) {
	names, err := filepath.Glob(filepath.Join(s.record().Address, pattern))
	s.check(cmp.Or(err, os.Remove(names[0])))
}

// Settings stay until they are changed, wrong ones are refused, and a restore learns that the archive is append-only.
func TestSettings(t *testing.T) {
	s := firstSite(t)
	if !s.second().record().AppendOnly {
		t.Error("a new cluster would prune the archive")
	}
	with := func(settings client.ArchiveSettings) client.ArchiveRequest {
		return client.ArchiveRequest{Name: "offsite", Address: s.record().Address, ArchiveSettings: settings}
	}
	s.add(with(client.ArchiveSettings{Interval: new(int64(30))}))
	if s.add(with(client.ArchiveSettings{})); s.record().Interval != 30 || s.second().record().AppendOnly {
		t.Errorf("the interval is %d, or the archive is still append-only", s.record().Interval)
	}
	for remedy, settings := range map[string]client.ArchiveSettings{"1s to 1m": {Interval: new(int64(61))}, "16K": {UploadRate: new(uint64(5))}, "only for S3": {Proxy: new("http://p")}} {
		_, _, err := prepare(t.Context(), s.Snapshot, with(settings))
		s.refused(err, remedy)
	}
	tooLong := with(client.ArchiveSettings{})
	tooLong.SecretKey = string(make([]byte, maxField+1))
	_, _, err := prepare(t.Context(), s.Snapshot, tooLong)
	s.refused(err, "more than 4096 bytes")
	s.Archives["far"] = registry.Archive{Proxy: "http://me:secret@proxy:3128"}
	if shown := *describe(s.Snapshot, "far").Proxy; shown != "http://proxy:3128" {
		t.Errorf("the listing shows %s", shown)
	}
}

// Two clusters write branches of their own, and a user is asked or warned before getting the other one's VM.
func TestTwoSites(t *testing.T) {
	old := firstSite(t)
	s, ctx := old.second(), t.Context()
	old.run(minutesAgo(9), minutesAgo(5))
	s.run(minutesAgo(8), minutesAgo(6))
	list, err := s.source("").timeline(ctx, new(archive.Index), authorOf(s.Snapshot, s.VMs[0]))
	if s.check(err); len(list.Branches) != 2 || list.Branches[0].Cluster != "first" || list.Branches[0].Own || !list.Branches[1].Own {
		t.Fatalf("the branches are %+v", list.Branches)
	}
	_, err = s.source("").find(ctx, minutesAgo(7), time.Time{})
	s.refused(err, "--branch "+list.Branches[0].ID)
	_, err = s.source(list.Branches[0].ID).find(ctx, minutesAgo(7), time.Time{})
	s.check(err)
	_, err = s.source("typo").find(ctx, minutesAgo(7), time.Time{})
	s.refused(err, "has no branch")
	for at, warning := range map[time.Time]string{minutesAgo(5): "another VM with this name", {}: "on another branch"} {
		m, err := s.source("").find(ctx, at, time.Time{})
		s.check(err)
		s.refused(errors.New(client.Joined(s.source("").warnings(m)...)), warning)
	}
}

// A rewind in place needs the VM's last run in the archive, or a fresh report of the one that goes on.
func TestPresent(t *testing.T) {
	s, now := firstSite(t), time.Now()
	present := func() error { return checkPresent(t.Context(), s.Snapshot, s.VMs[0], now) }
	s.run(minutesAgo(9), minutesAgo(5))
	s.check(present())
	s.Alive = map[string]registry.Alive{"b": {Archived: map[string]registry.Archived{"db": {Archive: s.record().ID, Waiting: now}}}}
	s.refused(present(), "b has log")
	s.Alive = nil
	s.States["db"] = registry.State{Epoch: 2}
	s.refused(present(), "its last run")

	s.Claims, s.Copies = map[string]registry.Claim{"db": {Node: "a"}}, map[string]map[string]registry.Copy{"db": {"a": {Alive: true}}}
	for r, archived := range map[*registry.Archived]bool{{Last: 1, Saved: now}: true, {Saved: now}: false, {Last: 1, Saved: minutesAgo(1)}: false, {Last: 1, Saved: now, Trouble: "down"}: false} {
		r.Archive, r.Run = s.record().ID, uint64(runOf(s.Snapshot, s.VMs[0], 2))
		s.Alive = map[string]registry.Alive{"a": {Archived: map[string]registry.Archived{"db": *r}}}
		if err := present(); archived != (err == nil) {
			t.Errorf("%+v: %v", r, err)
		}
	}
	s.Alive["a"].Archived["db"] = registry.Archived{Archive: s.record().ID, Trouble: "the base was given up"}
	if err := present(); !errors.Is(err, errNotYet) {
		t.Errorf("a first base that is tried again is not waited for: %v", err)
	}
}

// A review reports an old moment whose replay fails or whose pack is gone. A server that can't read a base is not ready.
func TestReviewAndStandby(t *testing.T) {
	s, ctx := firstSite(t), t.Context()
	s.run(minutesAgo(9), minutesAgo(9))
	src := s.source("")
	review := func(replay error) string {
		lacks, err := src.review(ctx, time.Hour, true, func(archive.Moment) error { return replay })
		s.check(err)
		return lacks
	}
	if good, bad := review(nil), review(archive.NewLoss(rewind.ErrDiverged, 0)); good != "" || !strings.Contains(bad, "differs") {
		t.Errorf("the reviews say %q and %q", good, bad)
	}
	s.check(tryTakeover(ctx, src.History, minutesAgo(9)))
	s.refused(tryTakeover(ctx, src.History, minutesAgo(3)), "is missing")
	s.removeFirst("*/packs/*")
	s.refused(errors.New(review(nil)), "is missing")
	s.removeFirst("config")
	_, err := sourceOf(ctx, s.Snapshot, "db", client.Moment{})
	s.refused(err, "--as-of")
}
