// SPDX-License-Identifier: Apache-2.0

package splitbrain

import (
	"math/rand/v2"
	"testing"
	"time"
)

func alone(name string, h History) PeerState {
	id := uint64(name[0])
	return PeerState{Name: name, History: h, Revision: 9, Member: id, Running: true, Quorum: true, Seats: []Seat{{ID: id, Name: name, Votes: true}}, VMs: []VM{{Name: "db", Wanted: true, Runs: true}}}
}

// Of two servers in different histories, exactly one gives way, and neither starts the VM meanwhile.
func TestExactlyOneGivesWay(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	history := func(by string) History {
		return History{Cluster: []string{"old", "new"}[random.IntN(2)], Origins: []string{"old"}, Decided: time.Unix(random.Int64N(2), 0), Generation: random.Uint64N(2), By: by}
	}
	for range 200 {
		a, b := alone("a", history("a")), alone("b", history("b"))
		onA, onB := Decide(a, []Report{{PeerState: b}}), Decide(b, []Report{{PeerState: a}})
		if (onA.Step == GiveWay) == (onB.Step == GiveWay) || !onA.Holds("db") || !onB.Holds("db") {
			t.Fatalf("%+v against %+v: %+v and %+v", a.History, b.History, onA, onB)
		}
	}
}

// Neither a witness nor the holder of a backup can end a VM. Both can keep one from starting.
func TestWhoIsBelieved(t *testing.T) {
	self, later := alone("a", History{Cluster: "c"}), alone("b", History{Cluster: "c", Generation: 2})
	witness := later
	witness.Witness = true
	for _, r := range []Report{{PeerState: witness}, {PeerState: later, Relation: Stranger}, {PeerState: PeerState{Name: "b"}, Relation: Estranged}} {
		if d := Decide(self, []Report{r}); d.Step != Stay || len(d.End) > 0 || !d.Holds("db") || (d.Split == "") != r.Witness {
			t.Errorf("%+v: %+v", r, d)
		}
	}
	if d := Decide(self, []Report{{PeerState: later, Relation: Stranger}}); d.Holds("other") {
		t.Errorf("a stranger holds a VM that it does not have: %+v", d)
	}
}

// A server succeeds voters that have lost their logs only if every member answers.
func TestLostLogs(t *testing.T) {
	seats := []Seat{{ID: 1, Name: "a", Votes: true}, {ID: 2, Name: "b", Votes: true}, {ID: 3, Name: "w", Votes: true}}
	self := PeerState{Name: "a", Revision: 9, Member: 1, Running: true, Seats: seats}
	blank, witness := Report{PeerState: PeerState{Name: "b", Revision: 5, Seats: seats}}, Report{PeerState: PeerState{Name: "w", Witness: true, Seats: seats}}
	whole := witness
	whole.Member = 3
	for want, cases := range map[Step][][]Report{Continue: {{blank, witness}}, Stay: {{blank}, {witness}, {blank, whole}}} {
		for _, reports := range cases {
			if d := Decide(self, reports); d.Step != want {
				t.Errorf("%+v: step %d", reports, d.Step)
			}
		}
	}
}

// A log that was restored may be that of a member which has been replaced. It counts on a vote that it will never get.
func TestRestoredMemberWasReplaced(t *testing.T) {
	self := PeerState{Name: "b", Revision: 9, Member: 2, Running: true, Seats: []Seat{{ID: 3, Name: "a", Votes: true}, {ID: 2, Name: "b", Votes: true}}}
	restored := PeerState{Name: "a", Revision: 5, Member: 1, Running: true, Seats: []Seat{{ID: 1, Name: "a", Votes: true}, {ID: 2, Name: "b", Votes: true}}}
	if onA, onB := Decide(restored, []Report{{PeerState: self}}), Decide(self, []Report{{PeerState: restored}}); onA.Step != Stay || onB.Step != Continue {
		t.Errorf("a takes step %d, and b step %d", onA.Step, onB.Step)
	}
}

// A restored server needs a quorum to put its fork back. The other server must not use that moment to start the VM from its older disks.
func TestDisksAheadHoldTheirVM(t *testing.T) {
	self := PeerState{Name: "a", Revision: 5, Member: 1, Quorum: true, VMs: []VM{{Name: "db", Wanted: true}, {Name: "web", Wanted: true}}}
	restored := PeerState{Name: "b", Revision: 5, Member: 2, Quorum: true, VMs: []VM{{Name: "db", Wanted: true, Ahead: true}, {Name: "web", Wanted: true}}}
	if d := Decide(self, []Report{{PeerState: restored}}); !d.Holds("db") || d.Holds("web") {
		t.Errorf("a holds %q, and is behind %q", d.Held, d.Behind)
	}
}
