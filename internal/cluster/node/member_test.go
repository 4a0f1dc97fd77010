// SPDX-License-Identifier: Apache-2.0

package node

import (
	"bytes"
	"crypto/tls"
	"encoding/json"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"tandem/client"
	"tandem/internal/base/certs"
	"tandem/internal/base/release"
	"tandem/internal/cluster/etcd"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/cluster/observe"
	"tandem/internal/cluster/registry"
)

// A host was admitted and never came. Two others join all the same, at once, by addresses that
// are not the source of their connections: on the loopback device that is always the first one.
// The first host comes again then, and one with the address of another host is refused.
func TestJoinAtOnce(t *testing.T) {
	dir, err := os.MkdirTemp("", "tdm")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) }) // after the daemons have stopped, because etcd exits without its files
	ctx, port := t.Context(), ports(t, 3)
	a, _ := runDaemon(t, dir, "a")
	token, err := a.Init(ctx, client.InitRequest{Name: "a", Address: "127.0.0.1", Port: port})
	if err != nil {
		t.Fatal(err)
	}
	tok, err := client.ParseJoinToken(token)
	if err != nil {
		t.Fatal(err)
	}
	request, _, err := certs.Request("lost")
	if err != nil {
		t.Fatal(err)
	}
	lost := &local.Settings{Name: "lost", Address: "127.0.0.9", Port: port}
	if err := askToJoin(tok, lost, request); err != nil {
		t.Fatal(err)
	}
	stops := map[string]func(){}
	var joins sync.WaitGroup
	for name, address := range map[string]string{"b": "127.0.0.2", "c": "127.0.0.3"} {
		d, stop := runDaemon(t, dir, name)
		stops[name] = stop
		joins.Go(func() {
			if err := d.Join(ctx, client.JoinRequest{Token: token, Name: name, Address: address, Port: port}); err != nil {
				t.Errorf("%s does not join: %v", name, err)
			}
		})
	}
	joins.Wait()
	voters := func(want int) func() bool {
		return func() bool { i, err := a.Info(ctx); return err == nil && i.Voters == want && i.Heard == want }
	}
	recordstest.Eventually(t, "three vote", voters(3))
	stops["c"]() // its member makes way while it is off, and it comes back
	c := connect(t, filepath.Join(dir, "a", "s"))
	list, err := c.Members(ctx)
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range list {
		if m.Name == "c" {
			recordstest.Eventually(t, "c is out", func() bool { return c.RemoveMember(ctx, m.ID) == nil })
		}
	}
	runDaemon(t, dir, "c")
	recordstest.Eventually(t, "three vote again", voters(3))
	lost.Address = "127.0.0.2"
	if err := askToJoin(tok, lost, request); err == nil || !strings.Contains(err.Error(), "address of node b") {
		t.Errorf("a host in the place of another: %v", err)
	}
	d, _ := runDaemon(t, dir, "lost")
	if err := d.Join(ctx, client.JoinRequest{Token: token, Name: "lost", Address: "127.0.0.9", Port: port}); err != nil {
		t.Errorf("the one that never came does not join: %v", err)
	}
	recordstest.Eventually(t, "three vote still", voters(3))
}

// connect reaches the etcd of a daemon's cluster, by its files.
func connect(t *testing.T, state string) *etcd.Client {
	t.Helper()
	set, err := local.LoadSettings(state)
	if err != nil {
		t.Fatal(err)
	}
	c, err := etcd.Dial(set.EtcdConfig(state))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// A host that died with a copy on it is removed once an operator has vouched that it is off, and
// the copy counts as ended from then on.
func TestRemoveDead(t *testing.T) {
	t.Parallel()
	dir, err := os.MkdirTemp("", "tdm")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) }) // after the daemons have stopped, because etcd exits without its files
	ctx := t.Context()
	a, _ := runDaemon(t, dir, "a")
	if _, err := a.Init(ctx, client.InitRequest{Name: "a", Address: "127.0.0.1", Port: ports(t, 3)}); err != nil {
		t.Fatal(err)
	}
	if err := a.Create(ctx, client.CreateRequest{Name: "vm", FT: true, Spec: client.Spec{Kernel: "/Image", CPUs: 1, Memory: 1 << 28}}); err != nil {
		t.Fatal(err)
	}
	c := connect(t, filepath.Join(dir, "a", "s"))
	s, err := c.Load(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(c.SaveNode(ctx, s, client.Node{Name: "b", Address: "127.0.0.2"}),
		c.SaveCopy(ctx, "vm", "b", registry.Copy{Token: "B", Role: observe.RoleBackup, Epoch: 2, Alive: true})); err != nil {
		t.Fatal(err)
	}
	if err := a.RemoveNode(ctx, "b"); err == nil || !strings.Contains(err.Error(), "tandem cluster dead b") {
		t.Errorf("a host that may still run a copy: %v", err)
	}
	yes := true
	if err := a.ChangeNode(ctx, "b", client.NodeChange{Dead: &yes}); err != nil {
		t.Fatal(err)
	}
	if err := a.RemoveNode(ctx, "b"); err != nil {
		t.Fatal(err)
	}
	if s, err = c.Load(ctx); err != nil {
		t.Fatal(err)
	}
	if _, is := s.Node("b"); is || s.Copies["vm"]["b"].Alive {
		t.Errorf("the host is there: %v; its copy is %+v", is, s.Copies["vm"]["b"])
	}
}

// askToJoin takes only the first step of a join: it has a host admitted.
func askToJoin(tok client.JoinToken, h *local.Settings, request []byte) error {
	return askToJoinWith(release.Current, tok, h, request)
}

func askToJoinWith(n release.Number, tok client.JoinToken, h *local.Settings, request []byte) error {
	body, _ := json.Marshal(map[string]any{"secret": tok.Secret, "name": h.Name, "address": h.Address, "peer": h.PeerURL(), "request": request, "release": n})
	caller := http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	resp, err := caller.Post("https://"+tok.Join[0]+"/v1/join", "application/json", bytes.NewReader(body))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	var answer struct{ Error string }
	if err := json.NewDecoder(resp.Body).Decode(&answer); err != nil || answer.Error == "" {
		return err
	}
	return errors.New(answer.Error)
}
