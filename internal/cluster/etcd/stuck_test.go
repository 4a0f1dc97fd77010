// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"sync"
	"testing"
	"time"
)

// A member that answers and applies nothing is stuck, but not one that is always a little behind, nor any
// member of an etcd to which nobody writes.
func TestStuckMember(t *testing.T) {
	leader, behind, frozen := &hearing{answered: true}, &hearing{answered: true}, &hearing{answered: true}
	h, now := &Hearing{members: map[uint64]*hearing{1: leader, 2: behind, 3: frozen}}, time.Now()
	run := func(writes uint64) map[uint64]bool {
		for range 2 * stuckTime / time.Second {
			behind.applied = leader.committed
			leader.committed += writes
			leader.applied, now = leader.committed, now.Add(time.Second)
			h.findStuck(now)
		}
		return h.Stuck()
	}
	if stuck := run(0); stuck[1] || stuck[2] || stuck[3] {
		t.Errorf("without writes: %v", stuck)
	}
	if stuck := run(1); stuck[1] || stuck[2] || !stuck[3] {
		t.Errorf("with writes: %v", stuck)
	}
	if frozen.applied = leader.committed; run(0)[3] {
		t.Error("a member that has caught up is still stuck")
	}
}

// A drive that hangs in the middle of a commit keeps the database locked. Such a member still counts as one that
// answers, so that it is found to be stuck and is not reported as a host that is off.
func TestMemberWithLockedDatabase(t *testing.T) {
	p := serve(t)
	c := p.client(t, "a")
	members, err := c.Members(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	h, id := c.Hearing(), p.srv.ID()
	defer h.Close()
	askUntil := func(what string, holds func(m *hearing) bool) {
		t.Helper()
		for range 30 {
			if h.Ask(t.Context(), members); holds(h.members[id]) {
				return
			}
		}
		t.Fatalf("%s: %+v", what, h.members[id])
	}
	askUntil("a healthy member has no status", func(m *hearing) bool { return m.hasStatus })
	askUntil("a healthy member serves no reads", func(*hearing) bool { return h.Serving(t.Context())[id] })

	database, ok := p.srv.(*Server).e.Server.Backend().ReadTx().(sync.Locker)
	if !ok {
		t.Fatal("etcd's database can no longer be locked like this")
	}
	database.Lock()
	unlock := sync.OnceFunc(database.Unlock)
	defer unlock()
	askUntil("a locked member does not count as answering", func(m *hearing) bool { return m.answered && !m.hasStatus })
	if h.Serving(t.Context())[id] {
		t.Error("a locked member counts as serving reads")
	}
	h.members[id].owed = h.members[id].applied + 1 // as if the others had committed an entry
	if h.findStuck(time.Now().Add(stuckTime)); !h.Stuck()[id] {
		t.Error("a locked member is not stuck")
	}

	unlock()
	askUntil("the member has not recovered", func(m *hearing) bool { return m.hasStatus && m.up })
}
