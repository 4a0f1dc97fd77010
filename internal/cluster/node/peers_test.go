// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"tandem/client"
	"tandem/internal/base/certs"
	"tandem/internal/cluster/etcd/etcdtest"
	"tandem/internal/cluster/node/local"
	"tandem/internal/cluster/node/peers"
	"tandem/internal/cluster/node/recordstest"
	"tandem/internal/cluster/observe"
	"tandem/internal/host/control"
)

// fakeCopy is the control socket of a primary that echoes its console.
func fakeCopy(t *testing.T, n *Node, status control.Status) (resets func() int) {
	t.Helper()
	dir, notes := n.local.Folder("web"), filepath.Join(n.local.Run, local.NotesDir, "web")
	start, _ := n.local.System.StartTime(os.Getpid())
	process := map[string]any{"vm": "web", "token": "P", "pid": os.Getpid(), "start": start}
	if err := errors.Join(os.Mkdir(dir, 0o700), os.Mkdir(notes, 0o700), local.SaveJSON(filepath.Join(notes, "process.json"), process)); err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("unix", filepath.Join(dir, "control.sock"))
	if err != nil {
		t.Fatal(err)
	}
	asked := make(chan bool, 10)
	mux := http.NewServeMux()
	mux.HandleFunc("GET /status", func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(status) })
	mux.HandleFunc("POST /reset", func(w http.ResponseWriter, r *http.Request) { asked <- true; w.WriteHeader(http.StatusAccepted) })
	mux.HandleFunc("POST /test-failover", func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(http.StatusConflict)
		fmt.Fprint(w, `{"error": "the VM has no backup"}`)
	})
	mux.HandleFunc("GET /console", func(w http.ResponseWriter, r *http.Request) {
		conn, err := control.Hijack(w)
		if err == nil {
			_, _ = io.Copy(conn, conn)
			conn.Close()
		}
	})
	srv := &http.Server{Handler: mux}
	go func() { _ = srv.Serve(ln) }()
	t.Cleanup(func() { srv.Close() })
	n.table.TakeOver()
	n.table.Poll()
	return func() int { return len(asked) }
}

// What only the host of a primary can do it does for other hosts of the cluster, and for
// nobody else.
func TestPeers(t *testing.T) {
	newNode := func(ca *certs.CA, port int) *Node {
		n := unstarted(t)
		n.records.SetSettings(&local.Settings{Name: "n", Address: "127.0.0.1", Port: port})
		if err := errors.Join(ca.Save(filepath.Join(n.local.State, local.PKIDir)),
			ca.SaveHost(filepath.Join(n.local.State, local.PKIDir), local.HostPair, net.IPv4(127, 0, 0, 1))); err != nil {
			t.Fatal(err)
		}
		return n
	}
	ours, err := certs.NewCA("ours")
	if err != nil {
		t.Fatal(err)
	}
	theirs, err := certs.NewCA("theirs")
	if err != nil {
		t.Fatal(err)
	}
	port := ports(t, 3)
	n, other, removed, stranger := newNode(ours, port), newNode(ours, port), newNode(ours, port), newNode(theirs, port)
	is, err := other.peers.Identity()
	if err != nil {
		t.Fatal(err)
	}
	store := etcdtest.New(t).Client(t, "n", "")
	look, err := store.Load(t.Context())
	if err == nil {
		err = store.SaveNode(t.Context(), look, client.Node{Name: "other", Certificate: client.Certificate{Key: certs.KeyID(is.Leaf)}})
	}
	if err != nil {
		t.Fatal(err)
	}
	n.records.Connect(store)
	resets := fakeCopy(t, n, control.Status{Role: observe.RolePrimary})
	ctx, stop := context.WithCancel(t.Context())
	n.admitter.ServeJoins(ctx, n.records.Settings().JoinAddr(), n.member.ServeMachines)
	defer n.local.Wait()
	defer stop()
	peer := client.Node{Name: "n", Address: "127.0.0.1", Join: n.records.Settings().JoinAddr()}
	recordstest.Eventually(t, "the port", func() bool {
		c, err := other.peers.DialPeer(ctx, peer)
		if err == nil {
			c.Close()
		}
		return err == nil
	})

	ask := func(n *Node, path string) error {
		return n.peers.AskPeer(ctx, peer, time.Minute, "POST", path, nil, nil)
	}
	if err := ask(other, "vms/web/reset"); err != nil || resets() != 1 {
		t.Errorf("reset: %v, %d times", err, resets())
	}
	if err := ask(other, "vms/web/test-failover"); err == nil || !strings.Contains(err.Error(), "no backup") {
		t.Errorf("a refusal: %v", err)
	}
	if err := ask(other, "vms/db/reset"); err == nil || !strings.Contains(err.Error(), "try again") {
		t.Errorf("a VM that is not here: %v", err)
	}
	if err := ask(other, "vms/web/kill"); err == nil || !strings.Contains(err.Error(), "no command") {
		t.Errorf("an unknown command: %v", err)
	}
	if err := ask(stranger, "vms/web/reset"); err == nil {
		t.Error("a host of another cluster is obeyed")
	}
	if err := ask(removed, "vms/web/reset"); err == nil || !strings.Contains(err.Error(), "only hosts of the cluster") {
		t.Errorf("a host without a record, which has a good certificate: %v", err)
	}
	conn, err := other.peers.DialPeer(ctx, peer)
	if err == nil {
		conn, err = client.Upgrade(conn, peers.PeerPath+"vms/web/console")
	}
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprint(conn, "echo")
	b := make([]byte, 4)
	if _, err := io.ReadFull(conn, b); err != nil || string(b) != "echo" {
		t.Errorf("the console: %q, %v", b, err)
	}
}

// Without a certificate nothing is done, whoever asks.
func TestUnknownPeer(t *testing.T) {
	ca, err := certs.NewCA("ours")
	if err != nil {
		t.Fatal(err)
	}
	n := unstarted(t)
	n.records.SetSettings(&local.Settings{Name: "n", Address: "127.0.0.1", Port: ports(t, 3)})
	pki := filepath.Join(n.local.State, local.PKIDir)
	if err := errors.Join(ca.Save(pki), ca.SaveHost(pki, local.HostPair, net.IPv4(127, 0, 0, 1))); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	n.records.Connect(etcdtest.New(t).Client(t, "n", ""))
	n.admitter.ServeJoins(ctx, n.records.Settings().JoinAddr(), n.member.ServeMachines)
	defer n.local.Wait()
	defer stop()
	conf := &tls.Config{InsecureSkipVerify: true}
	caller := http.Client{Transport: &http.Transport{TLSClientConfig: conf}}
	defer caller.CloseIdleConnections()
	recordstest.Eventually(t, "an answer", func() bool {
		resp, err := caller.Post("https://"+n.records.Settings().JoinAddr()+peers.PeerPath+"vms/web/reset", "", nil)
		if err != nil {
			return false
		}
		resp.Body.Close()
		if resp.StatusCode != http.StatusForbidden {
			t.Errorf("status %d", resp.StatusCode)
		}
		return true
	})
}
