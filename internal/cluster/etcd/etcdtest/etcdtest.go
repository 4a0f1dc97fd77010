// SPDX-License-Identifier: Apache-2.0

// Package etcdtest is an etcd in memory. It uses no socket, so it runs on the fake clock of package synctest.
//
// It has members, quorums, elections and leases, but no raft: a write reaches at once all members that the leader reaches.
// The tests of package etcd run on both this and the real one.
package etcdtest

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"tandem/internal/cluster/controller"
	"tandem/internal/cluster/etcd"
)

// Server is all members, and the faults of their network.
type Server struct {
	Down  atomic.Bool  // requests fail at once
	Deaf  atomic.Bool  // watches deliver nothing
	Drops atomic.Int64 // how many of the next transactions get no answer, because the leader changes
	Scans atomic.Int64 // transactions that have read many prefixes

	Requests atomic.Int64 // all transactions

	LeaseTime time.Duration // replaces the time that a client asks for, unless it is 0

	changed controller.Signal

	mu      sync.Mutex
	members []*member // the last one that was started at each address
	groups  []*group  // the last one is that of the newest generation
	cut     []string  // the hosts that reach no other
	late    func() time.Duration
	lastID  uint64 // of members and leases

	chains   map[string]string  // by path: the certificates as CheckCertificates has read them
	verdicts map[[2]string]bool // by CAs and certificate
}

const (
	onlyHost   = "127.0.0.1"
	onlyMember = "https://" + onlyHost + ":1"
)

// New returns a Server that has one member, and an empty cluster.
func New(t *testing.T) *Server {
	s := &Server{}
	_, err := s.On(t.Context(), onlyHost).Serve(t.Context(), etcd.ServerConfig{Name: "e", Dir: t.TempDir(), Client: onlyMember, Peer: onlyMember, Members: "e=" + onlyMember})
	if err := errors.Join(err, s.Client(t, "founder", "").Found(t.Context())); err != nil {
		t.Fatal(err)
	}
	return s
}

// Client connects a host to the member of New. The path of its guard file may be empty.
func (s *Server) Client(t *testing.T, host, guard string) *etcd.Client {
	c, _ := s.On(t.Context(), onlyHost).Dial(etcd.Config{Endpoints: []string{onlyMember}, Cluster: "test", Node: host, Guard: guard}) // it never fails
	return c
}

// process is the etcd.Provider of one process.
type process struct {
	s    *Server
	life context.Context
	host string
}

// On returns the provider for a process on the host with an IP address. Its members and clients end with life.
func (s *Server) On(life context.Context, host string) etcd.Provider { return process{s, life, host} }

// SetLate sets the delay after which a transaction is applied if it was dropped, or was sent to a member without a leader. By
// default, and for a delay of 0, a dropped transaction is lost, and the other kind waits for a leader.
func (s *Server) SetLate(delay func() time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.late = delay
}

// Cut cuts some hosts off, and connects all others.
func (s *Server) Cut(hosts ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cut = hosts
	s.settle()
}

func (s *Server) reaches(from, to string) bool {
	return from == to || !slices.Contains(s.cut, from) && !slices.Contains(s.cut, to)
}

// await calls try with s.mu held, again after each change, until it returns true.
func (s *Server) await(ctx, life context.Context, try func() bool) error {
	var changed <-chan struct{}
	for ctx.Err() == nil && life.Err() == nil {
		s.mu.Lock()
		done := try()
		if !done && changed == nil {
			var stop func()
			changed, stop = controller.Listen(&s.changed)
			defer stop()
		}
		s.mu.Unlock()
		if done {
			return nil
		}
		select {
		case <-ctx.Done():
		case <-life.Done():
		case <-changed:
		}
	}
	return cmp.Or(ctx.Err(), life.Err())
}

// after calls f later, with s.mu held.
func (s *Server) after(d time.Duration, f func()) *time.Timer {
	return time.AfterFunc(d, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		f()
		s.settle()
	})
}

func (s *Server) newest() *group { return s.groups[len(s.groups)-1] }

// Leader returns the name of the leader, which is empty if there is none.
func (s *Server) Leader() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return cmp.Or(s.newest().leader, &member{}).cfg.Name
}

// Size returns the number of writes so far, and the bytes of all keys and values.
func (s *Server) Size() (revision, size int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, kv := range s.newest().kvs {
		size += int64(len(kv.Key) + len(kv.Value))
	}
	return s.newest().revision, size
}

// Backup returns a function that puts the present keys and leases back.
func (s *Server) Backup() (restore func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	was := s.newest().store
	was.compact()
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.newest().store = was
		s.extendLeases(s.newest())
		s.settle()
	}
}

// Forget compacts all revisions.
func (s *Server) Forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.newest().compact()
	s.settle()
}
