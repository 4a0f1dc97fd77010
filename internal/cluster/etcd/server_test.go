// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"tandem/client"
)

// A new sparing member that crashes has a write only in its log, and finds it there.
func TestSparingMemberCrashes(t *testing.T) {
	must := func(err error) {
		if t.Helper(); err != nil {
			t.Fatal(err)
		}
	}
	p := serve(t)
	p.srv.Close()
	p.cfg.Dir, p.cfg.Sparing = p.file("sparing"), true
	p.start(t)
	c := found(t, p)
	s, err := c.Load(t.Context())
	must(err)
	must(c.SaveNode(t.Context(), s, client.Node{Name: "newcomer"}))

	crashed := p.file("crashed")
	must(os.CopyFS(crashed, os.DirFS(p.cfg.Dir)))
	db, err := os.ReadFile(filepath.Join(crashed, "member", "snap", "db"))
	if must(err); bytes.Contains(db, []byte("newcomer")) {
		t.Error("the write was committed to the database")
	}
	p.srv.Close()
	p.cfg.Dir = crashed
	p.start(t)
	s, err = p.client(t, "n1").Load(t.Context())
	must(err)
	if _, has := s.Node("newcomer"); !has {
		t.Error("the write is lost")
	}
}

// A new cluster has its version when Serve returns, so a member that joins at once is not refused as incompatible.
func TestNewClusterHasVersion(t *testing.T) {
	t.Parallel()
	for range 5 {
		if member := serve(t).srv.(*Server); member.e.Server.ClusterVersion() == nil {
			t.Fatal("the cluster has no version yet")
		}
	}
}
