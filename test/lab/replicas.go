// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"tandem/internal/cli/stage"
	"tandem/internal/host/control"
)

// Snapshot has the VM take one, and returns its path.
func (p *Replicas) Snapshot(primary *stage.Copy) (path string) {
	p.T.Helper()
	if _, diag, code := Tandem(p.T, "replica", "ctl", primary.Control(), "snapshot"); code != 0 {
		p.T.Fatalf("exit code %d: %s", code, diag)
	}
	p.Await("a snapshot", func() bool {
		for _, c := range p.Copies {
			if st, err := c.Status(); err == nil && st.Snapshot != nil && st.Snapshot.Name != "" {
				path = filepath.Join(p.S.Snapshots(ReplicasVM), st.Snapshot.Name)
			}
		}
		return path != ""
	})
	return path
}

// Replicas is the copies of a VM that has several backups, under a load that must not notice what happens to them.
type Replicas struct {
	T      *testing.T
	S      *stage.Stage
	Copies []*stage.Copy
	Done   func() int   // pieces of work that were acknowledged
	Failed func() error // why the load has ended
}

// NewReplicas boots a VM. With TANDEM_DISK=replicated each copy has a disk of its own.
func NewReplicas(t *testing.T, o stage.Options) *Replicas {
	o.Tandem, o.Memory, o.VMs = Binary(t), cmp.Or(o.Memory, "384M"), []string{ReplicasVM}
	o.Replicated = o.Replicated || os.Getenv("TANDEM_DISK") == "replicated"
	s, err := stage.New(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	first, err := s.Primary(ReplicasVM)
	if err != nil {
		t.Fatal(err)
	}
	return &Replicas{T: t, S: s, Copies: []*stage.Copy{first}, Failed: func() error { return nil }}
}

func (p *Replicas) Must(err error) {
	p.T.Helper()
	if err != nil {
		p.T.Fatalf("%v%s", err, p.S.Diagnostics())
	}
}

func (p *Replicas) Await(what string, ok func() bool) {
	p.T.Helper()
	done := Eventually(BootTime, 20*time.Millisecond, func() bool {
		p.Must(p.Failed())
		if p.Copies = slices.DeleteFunc(p.Copies, (*stage.Copy).Ended); len(p.Copies) == 0 {
			p.T.Fatalf("%s: no copy is left%s", what, p.S.Diagnostics())
		}
		return ok()
	})
	if !done {
		p.T.Fatalf("%s: not within %v%s", what, BootTime, p.S.Diagnostics())
	}
}

// Settled waits until every copy that is alive is the primary or one of its protected backups.
func (p *Replicas) Settled() (primary *stage.Copy, st control.Status) {
	p.T.Helper()
	p.Await("all copies are the primary or protected", func() bool {
		for _, primary = range p.Copies {
			var err error
			if st, err = primary.Status(); err == nil && st.Role == "primary" && st.Operation == "" && len(st.Backups) == len(p.Copies)-1 {
				return !slices.ContainsFunc(st.Backups, func(f control.Follower) bool { return f.State != "Protected" })
			}
		}
		return false
	})
	return primary, st
}

// Grow adds backups until there are n copies, and returns the primary and its status.
func (p *Replicas) Grow(n int) (*stage.Copy, control.Status) {
	p.T.Helper()
	for {
		primary, st := p.Settled()
		if len(p.Copies) >= n {
			return primary, st
		}
		p.Add(primary)
	}
}

func (p *Replicas) Add(primary *stage.Copy) *stage.Copy {
	c, err := p.S.Additional(primary)
	p.Must(err)
	p.Copies = append(p.Copies, c)
	return c
}

// GoesOn waits until the load has made progress.
func (p *Replicas) GoesOn() {
	p.T.Helper()
	before := p.Done()
	p.Await("the load goes on", func() bool { return p.Done() > before+4 })
}

const ReplicasVM = "db"
