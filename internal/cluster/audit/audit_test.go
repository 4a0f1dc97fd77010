// SPDX-License-Identifier: Apache-2.0

package audit

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"tandem/client"
)

func entry(kind client.AuditKind, by string) client.AuditEntry {
	return client.AuditEntry{ID: rand.Text()[:12], Time: time.Now(), Kind: kind, By: by, Request: "DELETE /v1/vms/db", VM: "db", Status: 200}
}

// saved saves a writer's entries, and lists them as the next daemon would.
func saved(t *testing.T, w *Writer, q client.AuditQuery) []client.AuditEntry {
	t.Helper()
	failed := w.Save()
	list, err := NewStore(w.store.dir).List(q, nil)
	if failed != nil || err != nil {
		t.Fatal(failed, err)
	}
	return list
}

// A flood is counted, and hides nobody else.
func TestFlood(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const flood = 5000
		w := NewWriter(NewStore(t.TempDir()))
		for range flood {
			w.Note(entry(client.AuditRefusal, "anonymous"))
			w.Note(entry(client.AuditChange, "token robot"))
		}
		w.Note(entry(client.AuditRefusal, "token bob"))
		time.Sleep(2 * period)
		for by, want := range map[string]int{"robot": flood, "bob": 1, "anonymous": burst + 1} {
			if list := saved(t, w, client.AuditQuery{By: by, Limit: maxLimit}); len(list) != want {
				t.Errorf("%s has %d entries, want %d", by, len(list), want)
			}
		}
		counted := func(e client.AuditEntry) bool { return e.Omitted == flood-burst-1 }
		if !slices.ContainsFunc(saved(t, w, client.AuditQuery{Kind: client.AuditRefusal, Limit: maxLimit}), counted) {
			t.Error("the other refusals were not counted")
		}
	})
}

// Entries displace only older ones of their own kind.
func TestBudgets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := NewWriter(NewStore(t.TempDir()))
		w.store.budgets = map[client.AuditKind]int64{client.AuditChange: blockSize, client.AuditRefusal: 2 * blockSize}
		w.Note(entry(client.AuditChange, "a"))
		for _, by := range "bcde" {
			time.Sleep(200 * 24 * time.Hour)
			w.Note(entry(client.AuditRefusal, string(by)))
		}
		for want, q := range map[string]client.AuditQuery{"ade": {}, "de": {Limit: 2}, "e": {Since: time.Now()}, "d": {Until: time.Now().Add(-1), Limit: 1}, "": {VM: "web"}} {
			got := ""
			for _, e := range saved(t, w, q) {
				got += e.By
			}
			if got != want {
				t.Errorf("%+v lists %q, want %q", q, got, want)
			}
		}
	})
}

// Entries wait for a drive that fails, and an answer replaces the entry without one.
func TestFailingDrive(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "audit")
	w, e := NewWriter(NewStore(dir)), entry(client.AuditChange, "a")
	w.Note(e)
	e.Status = 0
	w.Note(e)
	if os.WriteFile(dir, nil, 0o600) != nil || w.Save() == nil || os.Remove(dir) != nil {
		t.Fatal("the drive did not fail")
	}
	if list := saved(t, w, client.AuditQuery{}); len(list) != 1 || list[0].Status != 200 || len(w.Unsaved()) != 0 {
		t.Errorf("the trail is %+v", list)
	}
}

func TestPiecesOfPeers(t *testing.T) {
	const name Segment = "20270102.150405.change.ABCDEFGHIJ.jsonl"
	st := NewStore(t.TempDir())
	for _, p := range []Piece{{name, 0, []byte("abc")}, {name, 1, []byte("XXde")}, {name, 0, []byte("X")}} {
		if err := st.Add(p); err != nil {
			t.Error(err)
		}
	}
	for _, p := range []Piece{{"../" + name, 0, []byte("X")}, {name, 6, []byte("X")}, {name, -1, make([]byte, 9)}, {name, 5, make([]byte, segmentSize)}} {
		if st.Add(p) == nil {
			t.Errorf("%s at %d was accepted", p.Segment, p.Offset)
		}
	}
	if p, err := st.Read(name, 0); err != nil || string(p.Data) != "abcde" {
		t.Errorf("the segment has %q: %v", p.Data, err)
	}
}
