// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package failover

import (
	"math/rand/v2"
	"net"
	"os"
	"testing"
	"time"

	"tandem/internal/base/tier"
	"tandem/internal/cli/stage"
	"tandem/internal/host/control"
	"tandem/internal/image"
	"tandem/test/lab"
)

// A VM with two backups is moved without a gap, and then loses its primary twice. After the first loss it is
// protected without a clone. A client's one connection loses nothing.
func TestTwoOfThree(t *testing.T) {
	t.Parallel()
	dir, err := lab.ImageDirs[image.DefaultArch()]()
	if err != nil {
		t.Fatal(err)
	}
	img, err := image.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	const port = 6379
	p := lab.NewReplicas(t, stage.Options{Guest: &stage.Guest{Image: img}, Ports: []int{port}, Timeout: 2 * time.Second})
	var db *lab.Redis
	p.Await("the database answers", func() bool { db = lab.Greet(net.Dial("tcp", p.S.Addr(lab.ReplicasVM, port))); return db != nil })
	w := lab.StartRestful(db, func(int) time.Duration { return 2 * time.Millisecond })
	p.Done, p.Failed = w.Answers, w.Failed

	primary, st := p.Grow(4)
	p.Must(control.NewClient(primary.Control()).SwitchTo(st.Backups[2].Owner))
	chosen := p.Copies[3]
	for left := 3; left > 0; left-- {
		p.Await("the old primary has ended", primary.Ended)
		primary, st = p.Settled()
		if len(p.Copies) != left || st.Clones != 0 || left == 3 && primary != chosen {
			t.Fatalf("%s is the primary of %d copies, want %d; it sent %d clones%s", primary.Name, len(p.Copies), left, st.Clones, p.S.Diagnostics())
		}
		p.GoesOn()
		t.Logf("%d copies in epoch %d; the client waited %v at most", left, st.Epoch, w.Gap())
		if left > 1 {
			primary.Kill()
		}
	}
	acked, err := w.End()
	p.Must(err)
	t.Logf("%d acknowledged writes, none lost, one connection", acked)
}

// repeatUnderPostgres repeats a round under PostgreSQL, and then checks every acknowledged commit.
func repeatUnderPostgres(t *testing.T, round func(p *lab.Replicas)) {
	tier.Trial(t)
	g, err := lab.PostgresGuest.Make(t.Context(), lab.Binary(t), image.NewProgress(os.Stderr))
	if err != nil {
		t.Fatal(err)
	}
	p := lab.NewReplicas(t, stage.Options{Guest: g, Ports: []int{lab.PostgresPort}})
	sh, err := p.S.Shell(t.Context(), lab.ReplicasVM)
	p.Must(err)
	defer sh.Close()
	_, err = sh.Run(t.Context(), lab.UntilPostgres)
	p.Must(err)
	b, err := openBank(t.Context(), p.S.Addr(lab.ReplicasVM, lab.PostgresPort), 2)
	p.Must(err)
	p.Done, p.Failed = func() int { return sum(b.done()) }, b.failed
	var waits lab.Spread
	for n := range tier.Rounds(1) {
		round(p)
		p.GoesOn()
		waits = append(waits, b.wait())
		t.Logf("round %d: %d copies are left; a client waited %v at most; %d commits", n, len(p.Copies), waits[n].Round(time.Millisecond), p.Done())
	}
	p.Must(b.end(t.Context(), sh))
	lab.Report(t, "After %d rounds, all %d acknowledged commits were there. A client waited %s.", len(waits), p.Done(), waits.Summary())
}

// Any two of three copies are killed, at once or up to a second apart.
func TestChaosDouble(t *testing.T) {
	repeatUnderPostgres(t, func(p *lab.Replicas) {
		p.Grow(3)
		time.Sleep(rand.N(time.Second))
		order := rand.Perm(len(p.Copies))
		first, second := p.Copies[order[0]], p.Copies[order[1]]
		first.Kill()
		time.Sleep(rand.N(time.Second >> rand.N(12)))
		second.Kill()
		p.Settled()
	})
}

// The primary or the backup of a pair is moved by adding a copy first, and any copy is killed at any moment of that.
func TestChaosMoves(t *testing.T) {
	took := time.Second
	repeatUnderPostgres(t, func(p *lab.Replicas) {
		primary, st := p.Grow(2)
		began, added := time.Now(), p.Add(primary)
		victim, killed := p.Copies[rand.N(len(p.Copies))], make(chan struct{})
		time.AfterFunc(rand.N(took+took/4), func() { victim.Kill(); close(killed) })
		var now control.Status
		p.Await("the new copy is protected", func() bool {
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
		p.Settled()
	})
}
