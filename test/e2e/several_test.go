// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package e2e

import (
	"cmp"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"testing"
	"time"

	"tandem/internal/base/child"
	"tandem/internal/base/tier"
	"tandem/internal/cli/stage"
	"tandem/internal/host/control"
	"tandem/internal/image"
)

// troop is the copies of a VM that has several backups, under a load that must not notice what happens to them.
type troop struct {
	t      *testing.T
	s      *stage.Stage
	copies []*stage.Copy
	done   func() int   // pieces of work that were acknowledged
	failed func() error // why the load has ended
}

// newTroop boots a VM. With TANDEM_DISK=replicated each copy has a disk of its own.
func newTroop(t *testing.T, o stage.Options) *troop {
	o.Tandem, o.Memory, o.VMs = binary(t), cmp.Or(o.Memory, "384M"), []string{siegeVM}
	o.Replicated = o.Replicated || os.Getenv("TANDEM_DISK") == "replicated"
	s, err := stage.New(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	first, err := s.Primary(siegeVM)
	if err != nil {
		t.Fatal(err)
	}
	return &troop{t: t, s: s, copies: []*stage.Copy{first}, failed: func() error { return nil }}
}

func (p *troop) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatalf("%v%s", err, p.s.Diagnostics())
	}
}

func (p *troop) await(what string, ok func() bool) {
	p.t.Helper()
	p.must(child.Until(p.t.Context(), bootTime, what, func() bool {
		p.must(p.failed())
		if p.copies = slices.DeleteFunc(p.copies, (*stage.Copy).Ended); len(p.copies) == 0 {
			p.t.Fatalf("%s: no copy is left%s", what, p.s.Diagnostics())
		}
		return ok()
	}))
}

// settled waits until every copy that is alive is the primary or one of its protected backups.
func (p *troop) settled() (primary *stage.Copy, st control.Status) {
	p.t.Helper()
	p.await("all copies are the primary or protected", func() bool {
		for _, primary = range p.copies {
			var err error
			if st, err = primary.Status(); err == nil && st.Role == "primary" && st.Operation == "" && len(st.Backups) == len(p.copies)-1 {
				return !slices.ContainsFunc(st.Backups, func(f control.Follower) bool { return f.State != "Protected" })
			}
		}
		return false
	})
	return primary, st
}

// grow adds backups until there are n copies, and returns the primary and its status.
func (p *troop) grow(n int) (*stage.Copy, control.Status) {
	p.t.Helper()
	for {
		primary, st := p.settled()
		if len(p.copies) >= n {
			return primary, st
		}
		p.add(primary)
	}
}

func (p *troop) add(primary *stage.Copy) *stage.Copy {
	c, err := p.s.Additional(primary)
	p.must(err)
	p.copies = append(p.copies, c)
	return c
}

// goesOn waits until the load has made progress.
func (p *troop) goesOn() {
	p.t.Helper()
	before := p.done()
	p.await("the load goes on", func() bool { return p.done() > before+4 })
}

// A VM with two backups is moved without a gap, and then loses its primary twice. After the first loss it is
// protected without a clone. A client's one connection loses nothing.
func TestTwoOfThree(t *testing.T) {
	t.Parallel()
	dir, err := imageDirs[image.DefaultArch()]()
	if err != nil {
		t.Fatal(err)
	}
	img, err := image.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	const port = 6379
	p := newTroop(t, stage.Options{Guest: &stage.Guest{Image: img}, Ports: []int{port}, Timeout: 2 * time.Second})
	var db *redis
	p.await("the database answers", func() bool { db = greet(net.Dial("tcp", p.s.Addr(siegeVM, port))); return db != nil })
	w := startRestful(db, func(int) time.Duration { return 2 * time.Millisecond })
	p.done, p.failed = w.answers, w.failed

	primary, st := p.grow(4)
	p.must(control.NewClient(primary.Control()).SwitchTo(st.Backups[2].Owner))
	chosen := p.copies[3]
	for left := 3; left > 0; left-- {
		p.await("the old primary has ended", primary.Ended)
		primary, st = p.settled()
		if len(p.copies) != left || st.Clones != 0 || left == 3 && primary != chosen {
			t.Fatalf("%s is the primary of %d copies, want %d; it sent %d clones%s", primary.Name, len(p.copies), left, st.Clones, p.s.Diagnostics())
		}
		p.goesOn()
		t.Logf("%d copies in epoch %d; the client waited %v at most", left, st.Epoch, w.gap())
		if left > 1 {
			primary.Kill()
		}
	}
	acked, err := w.end()
	p.must(err)
	t.Logf("%d acknowledged writes, none lost, one connection", acked)
}

// besiegeTroop repeats a round under PostgreSQL, and then checks every acknowledged commit.
func besiegeTroop(t *testing.T, round func(p *troop)) {
	tier.Trial(t)
	g, err := postgresGuest.Make(t.Context(), binary(t), image.NewProgress(os.Stderr))
	if err != nil {
		t.Fatal(err)
	}
	p := newTroop(t, stage.Options{Guest: g, Ports: []int{postgresPort}})
	sh, err := p.s.Shell(t.Context(), siegeVM)
	p.must(err)
	defer sh.Close()
	_, err = sh.Run(t.Context(), untilPostgres)
	p.must(err)
	b, err := openBank(t.Context(), p.s.Addr(siegeVM, postgresPort), 2)
	p.must(err)
	p.done, p.failed = func() int { return sum(b.done()) }, b.failed
	var waits spread
	for n := range tier.Rounds(1) {
		round(p)
		p.goesOn()
		waits = append(waits, b.wait())
		t.Logf("round %d: %d copies are left; a client waited %v at most; %d commits", n, len(p.copies), waits[n].Round(time.Millisecond), p.done())
	}
	p.must(b.end(t.Context(), sh))
	report(t, "After %d rounds, all %d acknowledged commits were there. A client waited %s.", len(waits), p.done(), waits.summary())
}

// Any two of three copies are killed, at once or up to a second apart.
func TestChaosDouble(t *testing.T) {
	besiegeTroop(t, func(p *troop) {
		p.grow(3)
		time.Sleep(rand.N(time.Second))
		order := rand.Perm(len(p.copies))
		first, second := p.copies[order[0]], p.copies[order[1]]
		first.Kill()
		time.Sleep(rand.N(time.Second >> rand.N(12)))
		second.Kill()
		p.settled()
	})
}

// The primary or the backup of a pair is moved by adding a copy first, and any copy is killed at any moment of that.
func TestChaosMoves(t *testing.T) {
	took := time.Second
	besiegeTroop(t, func(p *troop) {
		primary, st := p.grow(2)
		began, added := time.Now(), p.add(primary)
		victim, killed := p.copies[rand.N(len(p.copies))], make(chan struct{})
		time.AfterFunc(rand.N(took+took/4), func() { victim.Kill(); close(killed) })
		var now control.Status
		p.await("the new copy is protected", func() bool {
			now, _ = primary.Status()
			return victim.Ended() || len(now.Backups) > len(st.Backups) && now.Backups[len(st.Backups)].State == "Protected"
		})
		if c := control.NewClient(primary.Control()); !victim.Ended() {
			took = time.Since(began)
			finish, owner := c.DetachBackup, now.Backups[0].Owner
			if rand.N(2) == 0 {
				finish, owner = c.SwitchTo, now.Backups[len(st.Backups)].Owner
			}
			if err := finish(owner); err != nil {
				t.Logf("the move was interrupted: %v", err)
			}
		}
		<-killed
		if st, err := added.Status(); victim == primary && (err != nil || st.State == "" || st.State == "Receiving") {
			added.Kill() // it would dial the dead primary for ever
		}
		p.settled()
	})
}
