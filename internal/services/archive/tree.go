// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"tandem/internal/core/history"
)

// Several VMs can have one name, in turn or at once: the original, and those that were restored from it. The runs of each are a
// branch of the history. A run continues the previous one of its branch, unless a Rewind says otherwise.
//
//	branch a   run 1 ─────┬──   run 2 ───         the old site got power again
//	branch b              └─► run 3 ──────────    restored on a new cluster

const (
	runsDir      = "runs/"
	runForm      = "%016x-%08x"
	rewindForm   = "rewind-%014d-%08x"
	periodsForm  = "periods-%014d-%08x"
	takeoverForm = "takeover-%014d-%08x"
)

// Branch identifies one VM of one cluster. Runs without a record, as release 0.5.0 wrote them, are on branch 0.
type Branch uint32

// Text returns what people type for the branch.
func (b Branch) Text() string { return fmt.Sprintf("%08x", b) }

// Text returns what people type for the run.
func (r Run) Text() string { return fmt.Sprintf("%016x", r) }

// Author is the VM that writes a branch.
type Author struct {
	Cluster string    `json:"cluster"`
	Hosts   []string  `json:"hosts"`
	Created time.Time `json:"created"` // the VM

	Branch Branch       `json:"-"`
	Run    Run          `json:"-"` // its present or last one
	Runs   map[Run]bool `json:"-"` // that are its own, whatever the archive says
}

// Rewind says that a branch was set to a moment, from which its next run continues.
type Rewind struct {
	Branch Branch         `json:"branch"`
	Run    Run            `json:"run"`
	Time   history.Millis `json:"time"`
}

// As returns the history as an author sees it: the latest moment is that of its own branch, once that has a base.
func (h History) As(own Author) *History { h.own = own; return &h }

// On returns the history in which Find sees only the branch or the run with a Text. An empty choice is all of them.
func (h History) On(choice string) *History { h.choice = choice; return &h }

// Others returns the history in which Find does not see the author's own branch.
func (h History) Others() *History { h.others = true; return &h }

// NoteRewind records that the author's VM was set to a moment at a time.
func (h *History) NoteRewind(ctx context.Context, at history.Millis, m Moment) error {
	return h.putJSON(ctx, runsDir+fmt.Sprintf(rewindForm, at, h.own.Branch), Rewind{m.Branch, m.Base.Run, m.Time})
}

// NotePeriods records the retention of the author's VM at a time. A base records it too, but a VM that is off takes none.
func (h *History) NotePeriods(ctx context.Context, at history.Millis, r Retention) error {
	return h.putJSON(ctx, runsDir+fmt.Sprintf(periodsForm, at, h.own.Branch), r)
}

// Sign records who wrote the author's runs, where the archive does not say so yet.
func (h *History) Sign(ctx context.Context) error {
	t, err := h.readTree(ctx)
	if err != nil {
		return err
	}
	return h.sign(ctx, t)
}

func (h *History) sign(ctx context.Context, t *tree) error {
	for _, b := range append([]BaseName{{Run: h.own.Run}}, t.bases...) {
		if _, signed := t.runs[b.Run]; signed || !h.own.Runs[b.Run] {
			continue
		}
		t.runs[b.Run] = note{runsDir + fmt.Sprintf(runForm, b.Run, h.own.Branch), h.own.Branch, 0, stored{uploaded: Now()}}
		if err := h.putJSON(ctx, t.runs[b.Run].name, h.own); err != nil {
			return err
		}
	}
	return nil
}

// tree is what the listings say about the runs and the bases.
type tree struct {
	own       Author
	runs      map[Run]note
	rewinds   []note     // the oldest first
	periods   []note     // likewise
	takeovers []note     // likewise
	bases     []BaseName // likewise
}

// note is an object in runsDir.
type note struct {
	name   string
	branch Branch
	time   history.Millis // of a rewind, a takeover or a change of the periods
	stored
}

func (h *History) readTree(ctx context.Context) (*tree, error) { return h.readTreeSince(ctx, 0) }

// readTreeSince leaves out the bases before a time. It lists the bases first, because a run is signed before its first one.
func (h *History) readTreeSince(ctx context.Context, since history.Millis) (t *tree, err error) {
	bases, err := h.basesSince(ctx, since)
	if err != nil {
		return nil, err
	}
	t, err = h.readNotes(ctx)
	t.bases = bases
	return t, err
}

// readNotes returns the tree without its bases.
func (h *History) readNotes(ctx context.Context) (*tree, error) {
	t := &tree{own: h.own, runs: map[Run]note{}}
	return t, h.bucket.List(ctx, h.dir+runsDir, "", func(o Object) bool {
		var run Run
		n := note{name: runsDir + o.Name, stored: o.stored()}
		if _, err := fmt.Sscanf(o.Name, rewindForm, &n.time, &n.branch); err == nil && o.Name == fmt.Sprintf(rewindForm, n.time, n.branch) {
			t.rewinds = append(t.rewinds, n)
		} else if _, err := fmt.Sscanf(o.Name, periodsForm, &n.time, &n.branch); err == nil && o.Name == fmt.Sprintf(periodsForm, n.time, n.branch) {
			t.periods = append(t.periods, n)
		} else if _, err := fmt.Sscanf(o.Name, takeoverForm, &n.time, &n.branch); err == nil && o.Name == fmt.Sprintf(takeoverForm, n.time, n.branch) {
			t.takeovers = append(t.takeovers, n)
		} else if _, err := fmt.Sscanf(o.Name, runForm, &run, &n.branch); err == nil && o.Name == fmt.Sprintf(runForm, run, n.branch) {
			if first, has := t.runs[run]; !has || n.uploaded < first.uploaded { // nobody can claim a run afterwards
				t.runs[run] = n
			}
		}
		return true
	})
}

func (t *tree) branchOf(r Run) Branch {
	if t.own.Runs[r] {
		return t.own.Branch
	}
	return t.runs[r].branch
}

func (t *tree) byBranch() map[Branch][]BaseName {
	return groupBy(t.bases, func(b BaseName) Branch { return t.branchOf(b.Run) })
}

func (t *tree) byRun() map[Run][]BaseName {
	return groupBy(t.bases, func(b BaseName) Run { return b.Run })
}

// groupBy keeps the order within each group.
func groupBy[K comparable, T any](list []T, key func(T) K) map[K][]T {
	groups := map[K][]T{}
	for _, x := range list {
		k := key(x)
		groups[k] = append(groups[k], x)
	}
	return groups
}

// sortedBy returns a copy of a list in the order of a time, and otherwise in the order that it has.
func sortedBy[T any](list []T, key func(T) history.Millis) []T {
	return slices.SortedStableFunc(slices.Values(list), func(x, y T) int { return cmp.Compare(key(x), key(y)) })
}
