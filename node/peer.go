// SPDX-License-Identifier: Apache-2.0

package node

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"time"

	"tandem/api"
	"tandem/cluster"
	"tandem/etcd"
	"tandem/host/control"
	"tandem/registry"
)

// What only the host of a VM's primary can do is done there: any daemon takes the
// request and passes it on to that one, at the port where hosts join, once, and both
// know each other by the cluster's CA.
const peerPath = "/v1/peer/"

// commands are what operators ask of a running VM.
var commands = map[string]func(c *control.Client) error{
	"shutdown":      (*control.Client).Shutdown,
	"reset":         (*control.Client).Reset,
	"test-failover": (*control.Client).TestFailover,
}

// servePeers adds what other daemons ask.
func (n *Node) servePeers(mux *http.ServeMux) {
	known := n.known
	n.serveImages(mux)
	mux.HandleFunc("GET "+peerPath+"trust", known(api.Answer(n.getTrust)))
	mux.HandleFunc("POST "+peerPath+"certificate", known(api.Answer(n.postCertificate)))
	mux.HandleFunc("POST "+peerPath+"vms/{name}/{command}", known(api.Answer(func(r *http.Request) (any, error) {
		return struct{}{}, n.commandHere(r.PathValue("name"), r.PathValue("command"))
	})))
	mux.HandleFunc("POST "+peerPath+"vms/{name}/order/{order}", known(api.Answer(n.followPeer)))
	mux.HandleFunc("GET "+peerPath+"vms/{name}/disk-move", known(api.Answer(n.getDiskMoveHere)))
	mux.HandleFunc("GET "+peerPath+"vms/{name}/snapshots", known(api.Answer(n.getSnapshotsHere)))
	mux.HandleFunc("DELETE "+peerPath+"vms/{name}/snapshots/{snapshot}", known(api.Answer(n.deleteSnapshotHere)))
	n.serveSnapshots(mux)
	mux.HandleFunc("GET "+peerPath+"vms/{name}/console", known(func(w http.ResponseWriter, r *http.Request) {
		n.join(w, r, func() (net.Conn, error) { return n.consoleHere(r) })
	}))
	mux.HandleFunc("GET "+peerPath+"vms/{name}/screen", known(func(w http.ResponseWriter, r *http.Request) {
		n.join(w, r, func() (net.Conn, error) { return n.screenHere(r) })
	}))
	mux.HandleFunc("GET "+peerPath+"vms/{name}/recording", known(func(w http.ResponseWriter, r *http.Request) {
		n.join(w, r, func() (net.Conn, error) { return n.recordingHere(r) })
	}))
	mux.HandleFunc("POST "+peerPath+"vms/{name}/fill", known(api.Answer(n.postFillHere)))
	mux.HandleFunc("POST "+peerPath+"vms/{name}/disk-job", known(api.Answer(n.postDiskJobHere)))
	mux.HandleFunc("POST "+peerPath+"vms/{name}/fetch-disks", known(api.Answer(n.postFetchDisks)))
	mux.HandleFunc("GET "+peerPath+"vms/{name}/disks", known(n.getDiskStream))
	mux.HandleFunc("GET "+peerPath+"samples", known(api.Answer(n.getSamplesHere)))
}

// known lets in hosts of the cluster.
func (n *Node) known(f http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if _, err := n.admitted(r.TLS); err != nil {
			api.Tell(w, err)
			return
		}
		f(w, r)
	}
}

// place is where a request about a running VM goes.
type place struct {
	here bool
	peer registry.Node
}

// findTime is how long a VM is waited for that is about to run: after a change of roles its
// new host says so in a moment.
const findTime = 5 * time.Second

// find looks for the host of a VM's primary.
func (n *Node) find(ctx context.Context, vm string) (p place, s *registry.Snapshot, c *etcd.Client, err error) {
	var in cluster.Instance
	for end := time.Now().Add(findTime); ; {
		if c, s, err = n.look(ctx); err != nil {
			return p, s, c, err
		}
		v, ok := s.VM(vm)
		if !ok {
			return p, s, c, missing("VM", vm)
		}
		in = instanceOf(s, v)
		if in.Primary.State != cluster.Starting || time.Now().After(end) || ctx.Err() != nil {
			break
		}
		time.Sleep(tick)
	}
	if in.Primary.State != cluster.Running {
		return p, s, c, refuse("%s is not running: start it, or wait until it has started; tandem info %s shows its state", vm, vm)
	}
	p.here = in.Primary.Host == n.set.Name
	var known bool
	p.peer, known = s.Node(in.Primary.Host)
	if !known || p.peer.Join == "" {
		return p, s, c, api.Fail(http.StatusServiceUnavailable, fmt.Errorf("%s runs on %s, which is unknown to the cluster", vm, in.Primary.Host))
	}
	return p, s, c, nil
}

// postCommand does a command at the primary, wherever that is.
func (n *Node) postCommand(command string) func(*http.Request) (any, error) {
	return func(r *http.Request) (any, error) { return struct{}{}, n.commandOf(r, r.PathValue("name"), command) }
}

func (n *Node) commandOf(r *http.Request, vm, command string) error {
	p, s, c, err := n.find(r.Context(), vm)
	if command != "test-failover" && n.aloneWith(vm, err) {
		return n.commandHere(vm, command)
	}
	if err != nil {
		return err
	}
	if command == "test-failover" {
		if err := n.testable(r.Context(), s, vm); err != nil {
			return err
		}
	}
	if p.here {
		err = n.commandHere(vm, command)
	} else {
		by := n.peerClient(p.peer, time.Minute)
		defer by.CloseIdleConnections()
		err = n.askPeer(r.Context(), by, p.peer, "POST", "vms/"+url.PathEscape(vm)+"/"+command, nil, nil)
	}
	if err == nil {
		n.askedFor(r, c, vm, registry.Event{Epoch: s.Claims[vm].Epoch, Cause: command, Text: command})
	}
	return err
}

// testable refuses to kill a primary that would be missed. One that is about to be protected, or is so again in a moment, is
// waited for.
func (n *Node) testable(ctx context.Context, s *registry.Snapshot, vm string) error {
	for end := time.Now().Add(findTime); ; time.Sleep(tick) {
		d, o, err := n.plan(s, time.Now(), nil)
		if err != nil {
			return err
		}
		v, _ := s.VM(vm)
		i := n.info(s, v, d, o)
		if i.Protected {
			return nil
		}
		if i.Status != cluster.IsStarting.String() || time.Now().After(end) || ctx.Err() != nil {
			return refuse("%s is %s: a failover can be tested only while the VM is protected", vm, joined(i.Status, i.Detail))
		}
		if _, s, err = n.look(ctx); err != nil {
			return err
		}
	}
}

// primaryHere is the primary that runs on this host.
func (n *Node) primaryHere(vm string) (*process, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	p := n.procs[vm]
	if p == nil || !p.alive || p.status.Role != rolePrimary {
		return nil, api.Fail(http.StatusServiceUnavailable, fmt.Errorf("the primary of %s has just left this host: try again", vm))
	}
	return p, nil
}

func (n *Node) commandHere(vm, command string) error {
	do := commands[command]
	if do == nil {
		return missing("command", command)
	}
	p, err := n.primaryHere(vm)
	if err != nil {
		return err
	}
	if err := do(p.client); err != nil {
		return api.Fail(http.StatusConflict, err)
	}
	return nil
}

func (n *Node) consoleHere(r *http.Request) (net.Conn, error) {
	p, err := n.primaryHere(r.PathValue("name"))
	if err != nil {
		return nil, err
	}
	conn, err := net.Dial("unix", p.file("control.sock"))
	if err != nil {
		return nil, err
	}
	return control.Upgrade(conn, "/console?"+r.URL.RawQuery)
}

// getConsole joins a client with the console of a VM.
func (n *Node) getConsole(w http.ResponseWriter, r *http.Request) {
	n.join(w, r, func() (net.Conn, error) { return n.openStream(r, "console", n.consoleHere) })
}

// openStream opens the console or the screen of the VM that a request names, on whichever host its primary runs.
func (n *Node) openStream(r *http.Request, stream string, here func(*http.Request) (net.Conn, error)) (net.Conn, error) {
	vm := r.PathValue("name")
	p, _, _, err := n.find(r.Context(), vm)
	switch {
	case n.aloneWith(vm, err):
		return here(r)
	case err != nil:
		return nil, err
	case p.here:
		return here(r)
	}
	conn, err := n.dialPeer(r.Context(), p.peer)
	if err != nil {
		return nil, err
	}
	return control.Upgrade(conn, peerPath+"vms/"+url.PathEscape(vm)+"/"+stream+"?"+r.URL.RawQuery)
}

// join joins a request's connection with another one, for as long as who asks may be
// there. A browser's is a WebSocket.
func (n *Node) join(w http.ResponseWriter, r *http.Request, open func() (net.Conn, error)) {
	if !api.IsSocket(r) && r.Header.Get("Upgrade") != control.ConsoleProtocol {
		api.Tell(w, api.Failf(http.StatusUpgradeRequired, "a console or screen requires a connection upgrade to websocket or %s", control.ConsoleProtocol))
		return
	}
	ctx, cancel := api.While(r)
	defer cancel()
	far, err := open()
	if err != nil {
		api.Tell(w, err)
		return
	}
	var near io.ReadWriteCloser
	if api.IsSocket(r) {
		near, err = api.Socket(w, r)
	} else {
		near, err = control.Hijack(w)
	}
	if err != nil {
		far.Close()
		return
	}
	defer context.AfterFunc(ctx, func() { far.Close() })()
	control.Splice(near, far)
}

// peerTLS is how daemons know each other.
func (n *Node) peerTLS(address string) (*tls.Config, error) {
	pair, err := tls.LoadX509KeyPair(n.pki(hostPair+".pem"), n.pki(hostPair+".key")) // one that has expired proves the key, too
	if err != nil {
		return nil, err
	}
	b, err := os.ReadFile(n.pki("ca.pem"))
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(b)
	return &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{pair}, RootCAs: pool, ServerName: address}, nil
}

const (
	peerTime  = 5 * time.Second // that another daemon may take for the first word
	maxAnswer = 16 << 20        // bytes of its answer
)

func (n *Node) dialPeer(ctx context.Context, peer registry.Node) (net.Conn, error) {
	conf, err := n.peerTLS(peer.Address)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, peerTime)
	defer cancel()
	conn, err := (&tls.Dialer{Config: conf}).DialContext(ctx, "tcp", peer.Join)
	if err != nil {
		return nil, fmt.Errorf("the daemon of %s does not answer: %w", peer.Name, err)
	}
	return conn, nil
}

// peerClient asks other daemons.
func (n *Node) peerClient(peer registry.Node, timeout time.Duration) *http.Client {
	return &http.Client{Timeout: timeout, Transport: &http.Transport{IdleConnTimeout: peerTime,
		DialTLSContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return n.dialPeer(ctx, peer) }}}
}

// askPeer asks another daemon, once.
func (n *Node) askPeer(ctx context.Context, by *http.Client, peer registry.Node, method, path string, in, out any) error {
	var body io.Reader
	if in != nil {
		b, err := json.Marshal(in)
		if err != nil {
			return err
		}
		body = bytes.NewReader(b)
	}
	req, err := http.NewRequestWithContext(ctx, method, "https://"+peer.Join+peerPath+path, body)
	if err != nil {
		return err
	}
	resp, err := by.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return api.Problem(resp)
	}
	if out == nil {
		return nil
	}
	return json.NewDecoder(io.LimitReader(resp.Body, maxAnswer)).Decode(out)
}

// peersOf are where the other hosts of a look serve each other.
func peersOf(s *registry.Snapshot, me string) (list []string) {
	for _, h := range s.Nodes {
		if h.Join != "" && h.Name != me {
			list = append(list, h.Join)
		}
	}
	return list
}

// askAny asks other daemons, all at once, and returns the first answer that fits.
func askAny[T any](ctx context.Context, n *Node, peers []string, method, path string, in any, fits func(T) bool) (T, error) {
	type answer struct {
		v   T
		err error
	}
	ctx, cancel := context.WithTimeout(ctx, peerTime)
	defer cancel()
	answers := make(chan answer, len(peers))
	for _, at := range peers {
		go func() {
			var a answer
			host, _, _ := net.SplitHostPort(at)
			peer := registry.Node{Name: at, Address: host, Join: at}
			by := n.peerClient(peer, peerTime)
			defer by.CloseIdleConnections()
			a.err = n.askPeer(ctx, by, peer, method, path, in, &a.v)
			answers <- a
		}()
	}
	errs := []error{errors.New("no other host could handle the request")}
	for range peers {
		a := <-answers
		if a.err == nil && fits(a.v) {
			return a.v, nil
		}
		errs = append(errs, a.err)
	}
	var none T
	return none, errors.Join(errs...)
}
