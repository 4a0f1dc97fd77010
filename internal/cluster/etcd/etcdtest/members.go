// SPDX-License-Identifier: Apache-2.0

package etcdtest

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"tandem/internal/cluster/etcd"
)

const electionTime = 700 * time.Millisecond

// state is what the members of a group agree on. Changes leave a copy of it unchanged.
type state struct {
	store
	roster  []etcd.Member
	removed []uint64
}

// group is the members that share a history. A member that continues alone begins a new one.
type group struct {
	state
	term     uint64
	leader   *member
	election *time.Timer
	expiries map[clientv3.LeaseID]*time.Timer
}

// member is one run of a member. It implements etcd.Embedded.
type member struct {
	process
	cfg   etcd.ServerConfig
	creds credentials
	id    uint64
	group *group
	has   state // the group's state, as far as this member has replicated it
	ended error
}

func (st *state) index(id uint64) int {
	return slices.IndexFunc(st.roster, func(m etcd.Member) bool { return m.ID == id })
}

func (st *state) edit(id uint64, change func(*etcd.Member)) {
	st.roster = slices.Clone(st.roster)
	if st.index(id) >= 0 {
		change(&st.roster[st.index(id)])
	}
}

func (st *state) dismiss(id uint64) {
	st.roster = slices.DeleteFunc(slices.Clone(st.roster), func(m etcd.Member) bool { return m.ID == id })
	st.removed = append(slices.Clip(st.removed), id)
}

func (s *Server) newID() uint64 {
	s.lastID++
	return s.lastID
}

func (s *Server) newGroup(st state, term uint64) *group {
	st.log = slices.Clip(st.log)
	s.groups = append(s.groups, &group{state: st, term: term, expiries: map[clientv3.LeaseID]*time.Timer{}})
	return s.newest()
}

// Serve implements etcd.Provider.
func (p process) Serve(ctx context.Context, cfg etcd.ServerConfig) (etcd.Embedded, error) {
	m := &member{process: p, cfg: cfg, creds: credentialsOf(cfg.CA, cfg.Cert)}
	if err := m.start(); err != nil {
		return nil, err
	}
	context.AfterFunc(p.life, m.Close)
	if cfg.Started != nil {
		cfg.Started(m)
	}
	err := p.s.await(ctx, p.life, func() bool {
		if m.follows() {
			m.group.edit(m.id, func(e *etcd.Member) { e.Name, e.Client = cfg.Name, cfg.Client })
			p.s.settle()
		}
		return m.follows() || m.ended != nil
	})
	if err = cmp.Or(err, m.Failed()); err != nil {
		m.Close()
		return nil, err
	}
	return m, nil
}

// start gives a member the data of its last run, or else a place in a group.
func (m *member) start() error {
	s := m.s
	s.mu.Lock()
	defer s.mu.Unlock()
	last := s.memberAt(m.cfg.Client)
	switch {
	case m.life.Err() != nil:
		return m.life.Err()
	case last != nil && last.runs():
		return syscall.EADDRINUSE
	case etcd.Begun(m.cfg.Dir):
		m.id, m.group, m.has = last.id, last.group, last.has
	case !m.enter():
		return etcd.ErrRoster
	}
	if m.cfg.Alone && !m.has.votes(m.id) {
		panic("etcd can't make a learner its only voter")
	}
	if m.cfg.Alone {
		m.group = s.newGroup(m.has, m.group.term)
		for _, other := range m.has.roster {
			if other.ID != m.id {
				m.group.dismiss(other.ID)
			}
		}
	}
	s.members = append(slices.DeleteFunc(s.members, func(o *member) bool { return o == last }), m)
	s.settle()
	return os.MkdirAll(filepath.Join(m.cfg.Dir, "member", "wal"), 0o700)
}

// enter puts a member without data into the newest group that expects it. A member that is not told to join founds its own group.
func (m *member) enter() bool {
	if len(m.s.groups) == 0 || !m.cfg.Joins && !strings.Contains(m.cfg.Members, ",") {
		g := m.s.newGroup(state{store: store{revision: 1}}, 0)
		for founder := range strings.SplitSeq(m.cfg.Members, ",") {
			_, peer, _ := strings.Cut(founder, "=")
			g.roster = append(g.roster, etcd.Member{ID: m.s.newID(), Peer: peer})
		}
	}
	for _, g := range m.s.groups {
		for _, e := range g.roster {
			if e.Peer == m.cfg.Peer && e.Name == "" {
				m.id, m.group, m.has.roster = e.ID, g, g.roster
			}
		}
	}
	return m.group != nil
}

// BackUpMember returns a function that gives the member at a client URL its present log back, while it is stopped.
func (s *Server) BackUpMember(client string) (restore func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	was := *s.memberAt(client)
	was.ended = etcd.ErrOut
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		old := was
		for _, g := range s.groups { // the newest group that still counts on it can bring it up to date
			if g.index(old.id) >= 0 && (len(g.roster) > 1 || len(old.has.roster) == 1) {
				old.group = g
			}
		}
		// A member that was removed since knows nothing of that, and campaigns among the voters in its own log (raft.campaign).
		if old.group.votesAlone(old.id) || was.group.index(old.id) < 0 && old.has.votesAlone(old.id) {
			old.group = s.newGroup(old.has, old.group.term)
		}
		s.members[slices.Index(s.members, s.memberAt(client))] = &old
	}
}

func (s *Server) memberAt(client string) *member {
	for _, m := range s.members {
		if m.cfg.Client == client {
			return m
		}
	}
	return nil
}

func (m *member) runs() bool { return m != nil && m.ended == nil && m.life.Err() == nil }
func (m *member) hears(o *member) bool {
	return m.runs() && o.runs() && m.s.reaches(m.host, o.host) && (m == o || m.s.handshake(m.creds, o.creds))
}
func (m *member) follows() bool { return m.hears(m.group.leader) }

// asks reports whether a member's messages get to another. It sends them only to the addresses in its own roster.
func (m *member) asks(o *member) bool {
	return m.hears(o) && slices.ContainsFunc(m.has.roster, func(e etcd.Member) bool { return e.Peer == o.cfg.Peer })
}

func (m *member) votes() bool { return m.group.votes(m.id) }

func (st *state) votes(id uint64) bool { return st.index(id) >= 0 && !st.roster[st.index(id)].Learner }

func (st *state) votesAlone(id uint64) bool {
	return st.votes(id) && !slices.ContainsFunc(st.roster, func(e etcd.Member) bool { return e.ID != id && !e.Learner })
}

func (m *member) hasQuorum() bool {
	margin := 0
	for _, e := range m.group.roster {
		switch {
		case e.Learner:
		case slices.ContainsFunc(m.s.members, func(o *member) bool { return o.id == e.ID && o.group == m.group && m.hears(o) }):
			margin++
		default:
			margin--
		}
	}
	return m.votes() && margin > 0
}

// settle updates removals, leaders and the members' states after any change. s.mu is held.
func (s *Server) settle() {
	for _, m := range s.members {
		if slices.ContainsFunc(s.members, func(o *member) bool { return m.asks(o) && o.follows() && slices.Contains(o.group.removed, m.id) }) {
			m.ended = etcd.ErrOut
		}
	}
	for _, g := range s.groups {
		if g.leader != nil && !g.leader.hasQuorum() {
			g.leader = nil
		}
		if g.leader == nil && g.election == nil && s.candidate(g) != nil {
			g.election = s.after(electionTime, func() { g.election = nil; s.lead(g, s.candidate(g)) })
		}
	}
	for _, m := range s.members {
		if m.follows() {
			m.has = m.group.state
		}
	}
	s.changed.Raise()
}

// candidate returns the member that would win an election, or nil.
func (s *Server) candidate(g *group) (best *member) {
	for _, m := range s.members {
		if m.group == g && m.hasQuorum() && (best == nil || m.has.revision > best.has.revision) {
			best = m
		}
	}
	return best
}

func (s *Server) lead(g *group, m *member) {
	g.leader, g.term = m, g.term+1
	s.extendLeases(g)
}

// handOver is called with s.mu held.
func (m *member) handOver(id uint64) error {
	at := slices.IndexFunc(m.s.members, func(o *member) bool { return o.id == id && o.group == m.group && o.hasQuorum() })
	if at < 0 || m.group.leader != m {
		return rpctypes.ErrGRPCBadLeaderTransferee
	}
	m.s.lead(m.group, m.s.members[at])
	m.s.settle()
	return nil
}

func locked[T any](s *Server, f func() T) T {
	s.mu.Lock()
	defer s.mu.Unlock()
	return f()
}

// Listens implements etcd.Provider.
func (p process) Listens(_ context.Context, e etcd.Member) bool {
	return locked(p.s, func() bool { m := p.s.memberAt(e.Client); return m.runs() && p.s.reaches(p.host, m.host) })
}

func (m *member) ID() uint64      { return m.id }
func (m *member) Shrink() error   { return nil } // it has no file
func (m *member) HasLeader() bool { return locked(m.s, m.follows) }
func (m *member) Leads() bool     { return locked(m.s, func() bool { return m.group.leader == m }) }
func (m *member) Failed() error   { return locked(m.s, func() error { return m.ended }) }
func (m *member) Interrupt()      { m.Close() }

func (m *member) Members() []etcd.Member {
	return locked(m.s, func() []etcd.Member { return slices.Clone(m.has.roster) })
}

func (m *member) HandOver(_ context.Context, id uint64) error {
	return locked(m.s, func() error { return m.handOver(id) })
}

func (m *member) Close() {
	m.s.mu.Lock()
	defer m.s.mu.Unlock()
	m.ended = etcd.ErrOut
	m.s.settle()
}

func (m *member) Read(prefix string) (kvs []*mvccpb.KeyValue, revision int64) {
	m.s.mu.Lock()
	defer m.s.mu.Unlock()
	if !m.runs() {
		return nil, 0
	}
	return slices.Clone(m.has.between([]byte(prefix), []byte(clientv3.GetPrefixRangeEnd(prefix)))), m.has.revision
}
