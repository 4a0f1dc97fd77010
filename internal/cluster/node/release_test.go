// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/certs"
	"tandem/internal/base/release"
	"tandem/internal/cluster/condition"
	"tandem/internal/cluster/fork/splitbrain"
	"tandem/internal/cluster/judge"
	"tandem/internal/cluster/node/keyring"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
	"tandem/internal/host/control"
)

// stopped is the machine a, whose daemon has not started yet.
type stopped struct {
	*testing.T
	*local.Host
	set *local.Settings
}

func (m stopped) must(errs ...error) {
	m.Helper()
	if err := errors.Join(errs...); err != nil {
		m.Fatal(err)
	}
}

// serve gives the same answer to every request, until the test ends.
func (m stopped) serve(l net.Listener, answer any) {
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { m.must(json.NewEncoder(w).Encode(answer)) }),
		ErrorLog: slog.NewLogLogger(slog.DiscardHandler, 0)}
	go func() { _ = server.Serve(l) }()
	m.Cleanup(func() { server.Close() })
}

// withCopy plays a copy that a daemon before 0.11 has started.
func (m stopped) withCopy(program string) {
	notes := filepath.Join(m.Options.Run, local.NotesDir, "db")
	start, _ := m.System.StartTime(os.Getpid())
	m.must(os.Mkdir(notes, 0o700), os.Mkdir(m.Folder("db"), 0o700))
	l, err := net.Listen("unix", filepath.Join(m.Folder("db"), "control.sock"))
	m.must(err, local.SaveJSON(filepath.Join(notes, "process.json"), map[string]any{"vm": "db", "pid": os.Getpid(), "start": start, "release": release.Of(program)}))
	m.serve(l, control.Status{Program: program})
}

// withServer plays the server b, which names a release in its peer query.
func (m stopped) withServer(n release.Number) {
	theirs := keyring.New(m.Host)
	conf, err := theirs.TLS()
	m.must(err)
	l, err := tls.Listen("tcp", "127.0.0.1:0", conf)
	m.must(err, keyring.New(m.Host).Change(func(s *keyring.State) {
		s.History.Cluster = m.set.Cluster
		s.Machines = []keyring.Machine{{Machine: client.Machine{Name: "b", Join: l.Addr().String(), Key: theirs.Public()}, Cluster: m.set.Cluster}}
	}))
	m.serve(l, map[string]any{"verdict": "known", "standing": splitbrain.PeerState{Release: n}})
}

// A daemon starts beside the neighbouring releases. Otherwise it says which release to install, and ends before its etcd starts.
func TestReleasesAtStart(t *testing.T) {
	const tooNew = release.Current + 2
	stored := func(n release.Number) func(stopped) {
		return func(m stopped) { m.must(local.SaveJSON(filepath.Join(m.State, releaseFile), n)) }
	}
	for name, c := range map[string]struct {
		prepare func(stopped)
		refused release.Number
		peer    string // in the refusal, if there is one
	}{
		"an old directory":        {prepare: stored(3)},
		"the next one's":          {prepare: stored(release.Current + 1)},
		"a directory too new":     {stored(tooNew), tooNew, "the state directory"},
		"the previous one's copy": {prepare: func(m stopped) { m.withCopy(release.Oldest.String() + ".0 (6a821f5)") }},
		"a copy too old":          {func(m stopped) { m.withCopy("0.9.0") }, 9, "the running copy of db"},
		"a copy without version":  {func(m stopped) { m.withCopy("") }, 0, "the running copy of db"},
		"the previous one":        {prepare: func(m stopped) { m.withServer(release.Oldest) }},
		"a server of 0.10":        {func(m stopped) { m.withServer(0) }, 0, "b"},
		"a server too new":        {func(m stopped) { m.withServer(tooNew) }, tooNew, "b"},
		"an old server's return":  {prepare: func(m stopped) { stored(release.Current)(m); m.withServer(0) }},
	} {
		t.Run(name, func(t *testing.T) {
			dir, err := os.MkdirTemp("", "tdm") // the path of a socket must be short
			t.Cleanup(func() { os.RemoveAll(dir) })
			n, unmade := New(local.Options{State: filepath.Join(dir, "s"), Run: filepath.Join(dir, "r"), Log: slog.New(slog.DiscardHandler)})
			m := stopped{T: t, set: &local.Settings{Name: "a", Address: "127.0.0.1", Port: 1, Cluster: "ours", Embedded: true}}
			m.must(err, unmade)
			m.Host = n.local
			c.prepare(m)
			m.must(m.set.Save(m.State))
			path := filepath.Join(m.State, releaseFile)
			before, _ := os.ReadFile(path)
			if c.peer == "" {
				n.records.SetSettings(m.set)
				was, err := n.checkOwnReleases()
				m.must(err, n.member.Load(), n.checkPeerReleases(t.Context(), was))
				if now, _ := n.checkOwnReleases(); now != max(was, release.Current) {
					t.Errorf("the directory had release %v, and now has %v", was, now)
				}
				return
			}
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			err = n.Run(ctx)
			if found, is := errors.AsType[*release.Mismatch](err); !is || found.Release != c.refused || !strings.HasPrefix(found.Peer, c.peer) {
				t.Errorf("the daemon ends with %v", err)
			}
			after, _ := os.ReadFile(path)
			if _, err := os.Stat(filepath.Join(m.State, local.EtcdDir)); err == nil || string(after) != string(before) {
				t.Errorf("it has started etcd, or changed the release from %q to %q", before, after)
			}
		})
	}
}

// A machine that is more than one release away can't join.
func TestJoinWithWrongRelease(t *testing.T) {
	dir, err := os.MkdirTemp("", "tdm")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	port := ports(t, 3)
	a, _ := runDaemon(t, dir, "a")
	token, err := a.Init(t.Context(), client.InitRequest{Name: "a", Address: "127.0.0.1", Port: port})
	tok, badToken := client.ParseJoinToken(token)
	request, _, badRequest := certs.Request("b")
	if err := errors.Join(err, badToken, badRequest); err != nil {
		t.Fatal(err)
	}
	for _, n := range []release.Number{0, release.Oldest - 1, release.Current + 2, release.Oldest} {
		err := askToJoinWith(n, tok, &local.Settings{Name: "b", Address: "127.0.0.2", Port: port}, request)
		if fmt.Sprint(err) != fmt.Sprint(release.Check("b", n)) {
			t.Errorf("release %v: %v", n, err)
		}
	}
}

// A server that is up with a wrong release is a condition, and gets no new copies. Its heartbeat counts before its record, and
// the record of a machine that is off says nothing.
func TestWrongReleaseTurnsUp(t *testing.T) {
	const previous = client.Release(release.Oldest)
	for name, c := range map[string]struct {
		recorded client.Release
		alive    *registry.Alive
		wrong    bool
	}{
		"too old":                  {previous - 1, &registry.Alive{}, true},
		"the previous":             {previous, &registry.Alive{}, false},
		"just upgraded":            {previous - 1, &registry.Alive{Release: release.Current}, false},
		"too new":                  {previous, &registry.Alive{Release: release.Current + 2}, true},
		"too old, and is off":      {previous - 1, nil, false},
		"the previous, and is off": {previous, nil, false},
	} {
		b := client.Node{Name: "b", Release: c.recorded}
		s := &registry.Snapshot{Nodes: []client.Node{{Name: "a", Release: previous}, b}, Alive: map[string]registry.Alive{"a": {}}}
		if c.alive != nil {
			s.Alive["b"] = *c.alive
		}
		warns := judge.SurveyOf(s, time.Now()).View(nil, nil).Conditions.Has(condition.WrongRelease)
		if avoided := observe.HostOf(s, b, observe.HostSeen{}).Unsupported; warns != c.wrong || avoided != c.wrong {
			t.Errorf("%s: it is a condition: %v; it gets no new copies: %v", name, warns, avoided)
		}
	}
}
